// What deleting an object means for stored data. No I/O.

import { CLAIMS, groupOf, isKind, NAMESPACES, type Resource, STATEFUL_SETS, VOLUMES } from "../api/resources";
import type { KubeObject } from "../api/types";
import { textAt } from "../lib/json";

/** By API group and kind, for the kinds whose warning is always the same. */
const FIXED_WARNINGS = new Map([
  [
    "apiextensions.k8s.io/CustomResourceDefinition",
    "All objects of this kind are deleted too, with the claims and the data that they own.",
  ],
  ["snapshot.storage.k8s.io/VolumeSnapshot", "The snapshot's data is deleted too, unless its deletion policy is Retain."],
  ["snapshot.storage.k8s.io/VolumeSnapshotContent", "The snapshot's data is deleted too, unless its deletion policy is Retain."],
  ["trireme.io/MachineGroup", "Its machines are drained and destroyed, with their disks. A machine with a claimed volume stays."],
  [
    "trireme.io/Placement",
    "Its copies in the member clusters are deleted, unless they have data or the Placement has keepCopies.",
  ],
]);

function reclaimPolicy(volume: KubeObject): string | undefined {
  return textAt(volume, "spec.persistentVolumeReclaimPolicy");
}

function claimWarning(claim: KubeObject, volume: KubeObject | null | undefined): string {
  const volumeName = textAt(claim, "spec.volumeName");
  if (!volumeName) {
    return "The claim has no volume yet, so it has no data.";
  }
  if (!volume) {
    return `All data in its volume ${volumeName} is deleted too, unless the volume's reclaim policy is Retain.`;
  }
  return reclaimPolicy(volume) === "Retain"
    ? `Its volume ${volumeName} and the data stay, because the reclaim policy is Retain. A new claim does not bind to the volume automatically.`
    : `All data in its volume ${volumeName} is deleted too, because the reclaim policy is ${reclaimPolicy(volume)}.`;
}

function volumeWarning(volume: KubeObject): string {
  return reclaimPolicy(volume) === "Retain"
    ? "The data stays on its storage, because the reclaim policy is Retain, but the cluster no longer knows where it is."
    : `All data in the volume is deleted once its claim is gone, because the reclaim policy is ${reclaimPolicy(volume)}.`;
}

/** Returns nothing if no data depends on the object. `volume` is that of a claim, if the user may read it. */
export function dataWarning(object: KubeObject, volume?: KubeObject | null): string | undefined {
  const is = (resource: Resource): boolean => isKind(object, resource);
  if (is(CLAIMS)) {
    return claimWarning(object, volume);
  }
  if (is(VOLUMES)) {
    return volumeWarning(object);
  }
  if (is(NAMESPACES)) {
    return "All its claims are deleted too, and so is the data in their volumes, unless a volume's reclaim policy is Retain.";
  }
  if (is(STATEFUL_SETS) && textAt(object, "spec.persistentVolumeClaimRetentionPolicy.whenDeleted") === "Delete") {
    return "The claims of its pods are deleted too, and so is their data, unless a volume's reclaim policy is Retain.";
  }
  return FIXED_WARNINGS.get(`${groupOf(object.apiVersion)}/${object.kind}`);
}
