import { findOutage, type Outage } from "./outage";
import { useOverview, useRaftGroup } from "./reports";

/** Every open page asks, and the master then asks all others. */
const RAFT_INTERVAL_MS = 5000;

/** Knows only what the user may see: the zones, the masters, or neither. */
export function useOutage(): { outage: Outage | undefined; maySeeIncident: boolean } {
  const zones = useOverview().data?.zones ?? [];
  const raft = useRaftGroup(RAFT_INTERVAL_MS).data;
  return { outage: findOutage(zones, raft), maySeeIncident: raft !== undefined };
}
