// What the masters report at /console/api, beyond the Kubernetes API.

import { usePoll } from "../api/poll";
import { request } from "../api/request";
import type { Loaded } from "../api/types";

const LIVE_INTERVAL_MS = 1000;
const SLOW_INTERVAL_MS = 5000;
const OVERVIEW_INTERVAL_MS = 2000;
const RIGHTS_INTERVAL_MS = 60_000;
const SHORT_ID_CHARACTERS = 8;
const TIME_LIMIT_MS = 8000;

export type ZoneState = "Healthy" | "Degraded" | "Unreachable" | "Lost" | "Recovering";
export type PodState = "ready" | "notReady" | "terminating";
/** The failing pods are among those that are not ready. */
export type PodCounts = Record<PodState | "failing", number>;

export interface MapPod {
  namespace: string;
  name: string;
  state: PodState;
  /** Whether a container has crashed, or cannot start. */
  failing: boolean;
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

export interface OverviewZone {
  name: string;
  state: ZoneState;
  nodes: number;
  readyNodes: number;
  isEvacuated: boolean;
}

export interface Overview {
  id: string;
  name: string | null;
  /** Empty for a user who may not list the zones. */
  zones: OverviewZone[];
}

export function useReport<T>(name: string, intervalMs: number, isEnabled = true): Loaded<T> {
  const load = (signal: AbortSignal): Promise<T> => request(`/console/api/${name}`, { signal, timeLimitMs: TIME_LIMIT_MS });
  return usePoll({ key: ["report", name], load, intervalMs, isEnabled });
}

export function useOverview(): Loaded<Overview> {
  return useReport("overview", OVERVIEW_INTERVAL_MS);
}

/** A cluster that nobody has named goes by the start of its ID. */
export function useClusterName(): string | undefined {
  const overview = useOverview().data;
  return overview && (overview.name ?? `Cluster ${overview.id.slice(0, SHORT_ID_CHARACTERS)}`);
}

export function useClusterMap(): Loaded<ClusterMap> {
  return useReport("map", LIVE_INTERVAL_MS);
}

export function useRisks(): Loaded<ZoneRisks[]> {
  return useReport("risks", SLOW_INTERVAL_MS);
}

export function useRaftGroup(intervalMs = LIVE_INTERVAL_MS): Loaded<RaftGroup> {
  return useReport("raft", intervalMs);
}

export function useIncident(intervalMs = 2 * LIVE_INTERVAL_MS): Loaded<Incident | null> {
  return useReport("incident", intervalMs);
}

export function useMaySeeRaft(): boolean {
  return useRaftGroup(RIGHTS_INTERVAL_MS).data !== undefined;
}

export function zoneTitle(name: string | null): string {
  return name || "No zone";
}
