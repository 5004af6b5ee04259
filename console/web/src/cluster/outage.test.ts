import { expect, test } from "vitest";
import { findOutage } from "./outage";
import type { OverviewZone, RaftGroup } from "./reports";

const HEALTHY: OverviewZone = { name: "a", state: "Healthy", nodes: 2, readyNodes: 2, isEvacuated: false };

test.each([
  [HEALTHY, true, undefined],
  [{ ...HEALTHY, state: "Recovering" }, true, undefined],
  [{ ...HEALTHY, state: "Degraded", readyNodes: 1 }, true, "Warning: 1 node in a is not ready."],
  [{ ...HEALTHY, name: "", state: "Unreachable" }, true, "Outage: the nodes without a zone are unreachable."],
  [{ ...HEALTHY, state: "Lost", readyNodes: 0 }, false, "Outage: a is lost and m1 is not responding."],
  [HEALTHY, false, "Outage: m1 is not responding."],
])("the zone %j, with a master that responds (%s)", (zone, answers, text) => {
  expect(findOutage([zone as OverviewZone], { members: [{ name: "m1", answers }] } as RaftGroup)?.text).toBe(text);
});
