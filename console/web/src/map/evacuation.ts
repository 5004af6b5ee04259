// When a zone may be evacuated. The rules are those of `trireme zones evacuate`. No I/O.

import { defineResource } from "../api/resources";
import type { KubeObject } from "../api/types";
import { isZoneDown } from "../cluster/outage";
import type { MapZone } from "../cluster/reports";

export interface Evacuation extends KubeObject {
  spec: { zone: string; cause?: "Manual" | "BadLinks"; until?: string };
}

export const EVACUATIONS = defineResource<Evacuation>("trireme.io/v1alpha1", "evacuations", "Evacuation", "Cluster");
/** The schema allows only this name, so two zones can never be evacuated at once. */
export const EVACUATION_NAME = "current";

/** Returns why the zone must not be evacuated now, if there is a reason. */
export function whyNotEvacuate(name: string, zones: MapZone[], stored: Evacuation | null, now: number): string | undefined {
  const others = zones.filter((zone) => zone.name && zone.name !== name);
  const down = others.find(({ state }) => isZoneDown(state));
  if (down) {
    return `${down.name} is down, so its traffic needs the other zones. Evacuate ${name} after it has returned.`;
  }
  if (!others.some(({ nodes }) => nodes.some(({ ready }) => ready))) {
    return `No other zone has a ready node that could take the traffic of ${name}.`;
  }
  const isActive = stored && Date.parse(stored.spec.until ?? "") > now;
  if (isActive && stored.spec.zone !== name) {
    return `${stored.spec.zone} is evacuated, and only one zone can be. End that evacuation first.`;
  }
  return undefined;
}
