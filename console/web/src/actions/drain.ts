// Which pods a drain evicts, by the rules of `kubectl drain --ignore-daemonsets`. No I/O.

import type { Pod } from "../api/types";

export interface DrainPlan {
  evicted: Pod[];
  /** Those of DaemonSets, and static pods. */
  staying: Pod[];
  /** Evicted pods that nothing will replace. */
  unmanaged: Pod[];
  /** Evicted pods that lose the data in an `emptyDir`. */
  withLocalData: Pod[];
}

function controllerKind(pod: Pod): string | undefined {
  return pod.metadata.ownerReferences?.find((owner) => owner.controller)?.kind;
}

function isFinished(pod: Pod): boolean {
  return pod.status?.phase === "Succeeded" || pod.status?.phase === "Failed";
}

function stays(pod: Pod): boolean {
  const isStatic = pod.metadata.annotations?.["kubernetes.io/config.mirror"] !== undefined;
  return isStatic || (controllerKind(pod) === "DaemonSet" && !isFinished(pod));
}

export function planDrain(pods: Pod[]): DrainPlan {
  const evicted = pods.filter((pod) => !stays(pod));
  const running = evicted.filter((pod) => !isFinished(pod));
  return {
    evicted,
    staying: pods.filter(stays),
    unmanaged: running.filter((pod) => !controllerKind(pod)),
    withLocalData: running.filter((pod) => pod.spec?.volumes?.some((volume) => volume.emptyDir)),
  };
}
