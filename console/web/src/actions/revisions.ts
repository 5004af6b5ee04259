// The revisions of a workload, and the patch that goes back to one, as `kubectl rollout undo` does. No I/O.

import { JSON_PATCH, STRATEGIC_PATCH } from "../api/request";
import { isKind, REPLICA_SETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { listAt, textAt, valueAt } from "../lib/json";

export interface Revision {
  number: number;
  created: string | undefined;
  images: string[];
  cause: string | undefined;
  patch: unknown;
  patchType: string;
}

function imagesOf(template: unknown): string[] {
  return listAt(template, "spec.containers").flatMap((container) => textAt(container, "image") ?? []);
}

/** A Deployment keeps its revisions as ReplicaSets, the other workloads as ControllerRevisions. */
function toRevision(stored: KubeObject): Revision {
  const { creationTimestamp: created, annotations } = stored.metadata;
  const cause = annotations?.["kubernetes.io/change-cause"];
  if (isKind(stored, REPLICA_SETS)) {
    const template = structuredClone(stored.spec?.template);
    delete template?.metadata?.labels?.["pod-template-hash"];
    const patch = [{ op: "replace", path: "/spec/template", value: template }];
    const number = Number(annotations?.["deployment.kubernetes.io/revision"] ?? 0);
    return { number, created, cause, images: imagesOf(template), patch, patchType: JSON_PATCH };
  }
  const images = imagesOf(valueAt(stored, "data.spec.template"));
  return {
    number: Number(valueAt(stored, "revision")),
    created,
    cause,
    images,
    patch: valueAt(stored, "data"),
    patchType: STRATEGIC_PATCH,
  };
}

/** Newest first. The first one is the current one. */
export function revisionsOf(workload: KubeObject, stored: KubeObject[]): Revision[] {
  const own = stored.filter(({ metadata }) => metadata.ownerReferences?.some(({ uid }) => uid === workload.metadata.uid));
  return own.map(toRevision).sort((left, right) => right.number - left.number);
}
