// What is wrong with the cluster as a whole, in one line. No I/O.

import { counted } from "../lib/format";
import type { OverviewZone, RaftGroup, ZoneState } from "./reports";

export interface Outage {
  text: string;
  severity: "danger" | "warning";
}

export function isZoneDown(state: ZoneState | null): boolean {
  return state === "Lost" || state === "Unreachable";
}

function zoneTrouble({ name, state, nodes, readyNodes, isEvacuated }: OverviewZone): string[] {
  const parts: string[] = [];
  const unready = nodes - readyNodes;
  if (isZoneDown(state)) {
    parts.push(name ? `${name} is ${state.toLowerCase()}` : `the nodes without a zone are ${state.toLowerCase()}`);
  } else if (state === "Degraded" && unready > 0) {
    parts.push(`${counted(unready, "node")}${name && ` in ${name}`} ${unready === 1 ? "is" : "are"} not ready`);
  }
  if (isEvacuated) {
    parts.push(`${name} is evacuated`);
  }
  return parts;
}

export function findOutage(zones: OverviewZone[], raft: RaftGroup | undefined): Outage | undefined {
  const silent = raft?.members.filter(({ answers }) => !answers) ?? [];
  const parts = [...zones.flatMap(zoneTrouble), ...silent.map(({ name }) => `${name} is not responding`)];
  if (parts.length === 0) {
    return undefined;
  }
  const isDown = silent.length > 0 || zones.some(({ state }) => isZoneDown(state));
  const list = new Intl.ListFormat("en-GB").format(parts);
  return { text: `${isDown ? "Outage" : "Warning"}: ${list}.`, severity: isDown ? "danger" : "warning" };
}
