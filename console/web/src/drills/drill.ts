// The kind Drill, and its report. No I/O.

import { defineResource } from "../api/resources";
import type { KubeObject } from "../api/types";
import { runsOf } from "../lib/runs";

/** How often the observer connects to each Service. */
export const CALLS_PER_SECOND = 10;

export interface DrillSpec {
  zone: string;
  duration: string;
  dryRun?: boolean;
  stop?: boolean;
  abortAfterFailingSeconds?: number;
  services?: string[];
}

export interface DrillStatus {
  phase?: "Pending" | "Refused" | "Checked" | "Running" | "Ending" | "Completed" | "Stopped" | "Aborted";
  message?: string;
  startedAt?: string;
  endedAtSecond?: number;
  observer?: string;
  targets?: { service: string }[];
  observedSeconds?: number;
  /** In all other observed seconds, every call succeeded. */
  failures?: { second: number; failed: number; targets?: number[] }[];
}

export interface Drill extends KubeObject {
  spec: DrillSpec;
  status?: DrillStatus;
}

export const DRILLS = defineResource<Drill>("trireme.io/v1alpha1", "drills", "Drill", "Cluster");
export const ZONES = defineResource("trireme.io/v1alpha1", "zones", "Zone", "Cluster");

export function phaseOf(drill: Drill): string {
  return drill.status?.phase ?? "Pending";
}

export function isCutting(drill: Drill): boolean {
  return phaseOf(drill) === "Running" && !drill.spec.stop;
}

export function describeClients({ observer, targets = [] }: DrillStatus): string {
  if (targets.length === 0) {
    return "No Service has an endpoint in the zone, so there is nothing to call.";
  }
  const services = targets.map(({ service }) => service).join(", ");
  return `The client is ${observer}, with ${CALLS_PER_SECOND} connections a second to each of: ${services}.`;
}

export function failedCallsBySecond({ observedSeconds = 0, failures = [] }: DrillStatus): number[] {
  const failed = new Map(failures.map((failure) => [failure.second, failure.failed]));
  return Array.from({ length: observedSeconds }, (_, second) => failed.get(second) ?? 0);
}

export interface Stretch {
  /** Such as `2` or `3-59`. */
  seconds: string;
  isCut: boolean;
  failed: number;
  services: string[];
}

/** One for each second in which calls failed, and one for each stretch in which none did. */
export function stretchesOf(status: DrillStatus): Stretch[] {
  const isCut = (second: number): boolean => second < (status.endedAtSecond ?? Infinity);
  const groups = failedCallsBySecond(status).map((failed, second) => (failed > 0 ? second : isCut(second)));
  return runsOf(groups).map(({ start, length }) => {
    const failure = status.failures?.find(({ second }) => second === start);
    return {
      seconds: length === 1 ? `${start}` : `${start}-${start + length - 1}`,
      isCut: isCut(start),
      failed: failure?.failed ?? 0,
      services: (failure?.targets ?? []).flatMap((position) => status.targets?.[position]?.service ?? []),
    };
  });
}
