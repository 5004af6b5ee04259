import { expect, test } from "vitest";
import type { MapZone } from "../cluster/reports";
import { type Evacuation, whyNotEvacuate } from "./evacuation";

const NOW = Date.parse("2030-01-01T12:00:00Z");

function zone(name: string, state: string, ready: boolean): MapZone {
  return { name, state, nodes: [{ ready }] } as MapZone;
}

function evacuation(name: string, hour: number): Evacuation {
  return { spec: { zone: name, until: `2030-01-01T${hour}:00:00Z` } } as Evacuation;
}

test.each([
  [zone("b", "Healthy", true), null, undefined],
  [zone("b", "Lost", false), null, "b is down"],
  [zone("b", "Degraded", false), null, "No other zone"],
  [zone("", "Healthy", true), null, "No other zone"],
  [zone("b", "Healthy", true), evacuation("b", 13), "b is evacuated"],
  [zone("b", "Healthy", true), evacuation("b", 11), undefined],
  [zone("b", "Healthy", true), evacuation("a", 13), undefined],
])("beside %j and with %j, the refusal is %s", (other, stored, refusal) => {
  const reason = whyNotEvacuate("a", [zone("a", "Healthy", true), other], stored, NOW);
  expect(reason?.slice(0, refusal?.length)).toBe(refusal);
});
