// Selectors may overlap, so a workload's pods are only those of the selected ones that it controls.

import { useMemo } from "react";
import { useCan } from "../access/rights";
import { REPLICA_SETS } from "../api/resources";
import { groupKind } from "../api/selectors";
import type { KubeObject, Loaded, Pod } from "../api/types";
import { useObjects, useTable } from "../live/hooks";
import { workloadHealth } from "../workloads/health";
import { podsOf } from "./podsOf";

/** Takes the UID of a pod's controller. */
export type OwnerFilter = (ownerUid: string | undefined) => boolean;

/** A Deployment controls its pods through ReplicaSets. The result is `undefined` until those are known. */
export function useOwnerFilter(object: KubeObject | undefined): OwnerFilter | undefined {
  const { namespace, uid } = object?.metadata ?? {};
  const isWorkload = object !== undefined && workloadHealth(object) !== undefined;
  const isDeployment = object !== undefined && groupKind(object) === "apps/Deployment";
  const mayListReplicaSets = useCan({ verb: "list", resource: REPLICA_SETS, namespace });
  const source =
    isDeployment && mayListReplicaSets
      ? { resource: REPLICA_SETS, namespace, labelSelector: podsOf(object)?.labelSelector }
      : null;
  const replicaSets = useTable(source).data?.items;
  return useMemo((): OwnerFilter | undefined => {
    // A Service or a node has all the pods that it selects. Without the ReplicaSets, that is the best guess for a Deployment too.
    if (!isWorkload || (isDeployment && mayListReplicaSets === false)) {
      return () => true;
    }
    if (!isDeployment) {
      return (ownerUid) => ownerUid === uid;
    }
    const own = replicaSets && new Set(replicaSets.filter((row) => row.ownerUid === uid).map(({ metadata }) => metadata.uid));
    return own && ((ownerUid) => own.has(ownerUid));
  }, [isWorkload, isDeployment, mayListReplicaSets, replicaSets, uid]);
}

/** Loads nothing without an object. */
export function useOwnPods(object: KubeObject | undefined): Loaded<Pod[]> {
  const isOwn = useOwnerFilter(object);
  const { data, error } = useObjects(object ? podsOf(object) : null);
  const controllerUid = ({ metadata }: Pod): string | undefined =>
    metadata.ownerReferences?.find((owner) => owner.controller)?.uid;
  return { data: isOwn && data?.filter((pod) => isOwn(controllerUid(pod))), error };
}
