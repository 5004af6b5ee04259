// What the masters report at /console/api, beyond the Kubernetes API.

import { usePoll } from "../api/poll";
import { request } from "../api/request";
import type { Loaded } from "../api/types";

const LIVE_INTERVAL_MS = 1000;
const SLOW_INTERVAL_MS = 5000;
const RIGHTS_INTERVAL_MS = 60_000;
const TIME_LIMIT_MS = 8000;

export type ZoneState = "Healthy" | "Degraded" | "Unreachable" | "Lost" | "Recovering";
export type PodState = "ready" | "notReady" | "terminating";
export type PodCounts = Record<PodState, number>;

export interface MapPod {
  namespace: string;
  name: string;
  state: PodState;
}

export interface MapNode {
  name: string;
  ready: boolean;
  cordoned: boolean;
  counts: PodCounts;
  /** Only in small clusters. */
  pods?: MapPod[];
}

/** What probes measure on the way to another zone and back. */
export interface ZoneLink {
  zone: string;
  lossPercent: number;
  roundTripMillis: number;
}

export interface MapZone {
  /** Empty for the nodes without a zone. */
  name: string;
  state: ZoneState | null;
  since: string | null;
  masters: string[];
  /** Why traffic avoids the zone, if it does. */
  evacuation: string | null;
  links: ZoneLink[];
  nodes: MapNode[];
}

export interface ClusterMap {
  zones: MapZone[];
  unscheduled: number;
}

export interface Risk {
  kind: "Quorum" | "AllReplicas" | "Volume" | "SpreadRule" | "NoRoom";
  /** `masters`, or `NAMESPACE/KIND/NAME`. */
  subject: string;
  message: string;
}

export interface ZoneRisks {
  zone: string;
  risks: Risk[];
  slowFailover?: string | null;
}

export interface Member {
  name: string;
  zone: string | null;
  voter: boolean;
  answers: boolean;
  role: string | null;
  applied: number | null;
  lag: number | null;
  syncMeanSeconds: number | null;
  syncP99Seconds: number | null;
  sizeBytes: number | null;
  problem: string | null;
}

export interface RaftGroup {
  leader: string | null;
  term: number;
  members: Member[];
}

export interface ZoneSecond {
  name: string;
  state: ZoneState;
  nodes: number;
  readyNodes: number;
  pods: number;
}

export interface IncidentSecond {
  time: string;
  leader: string | null;
  term: number;
  /** The entries of the log that were applied in this second. */
  entries: number;
  zones: ZoneSecond[];
}

export interface Incident {
  observer: string;
  began: string;
  isOver: boolean;
  seconds: IncidentSecond[];
}

function useReport<T>(name: string, intervalMs: number): Loaded<T> {
  const load = (signal: AbortSignal): Promise<T> => request(`/console/api/${name}`, { signal, timeLimitMs: TIME_LIMIT_MS });
  return usePoll({ key: ["report", name], load, intervalMs });
}

export function useClusterMap(): Loaded<ClusterMap> {
  return useReport("map", LIVE_INTERVAL_MS);
}

export function useRisks(): Loaded<ZoneRisks[]> {
  return useReport("risks", SLOW_INTERVAL_MS);
}

export function useRaftGroup(): Loaded<RaftGroup> {
  return useReport("raft", LIVE_INTERVAL_MS);
}

export function useIncident(): Loaded<Incident | null> {
  return useReport("incident", 2 * LIVE_INTERVAL_MS);
}

export function useMaySeeRaft(): boolean {
  const load = async (signal: AbortSignal): Promise<boolean> => Boolean(await request("/console/api/raft", { signal }));
  return usePoll({ key: ["may see raft"], load, intervalMs: RIGHTS_INTERVAL_MS }).data ?? false;
}

export function zoneTitle(name: string | null): string {
  return name || "No zone";
}
