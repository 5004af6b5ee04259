// The revisions of a workload, and the patch that goes back to one, as `kubectl rollout undo` does. No I/O.

import { JSON_PATCH, STRATEGIC_PATCH } from "../api/request";
import { DAEMON_SETS, DEPLOYMENTS, isKind, REPLICA_SETS, REVISIONS, STATEFUL_SETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { listAt, textAt, valueAt } from "../lib/json";
import type { Source } from "../live/LiveList";
import { podsOf } from "../pods/podsOf";
import { ownedBy } from "./owners";

export interface Revision {
  number: number;
  /** The ReplicaSet or ControllerRevision. A rollback reuses the object, and gives it a new number. */
  name: string;
  /** The numbers that the same template had before, as far as they are recorded. */
  formerNumbers: number[];
  created: string | undefined;
  template: unknown;
  images: string[];
  cause: string | undefined;
  patch: unknown;
  patchType: string;
}

function imagesOf(template: unknown): string[] {
  return listAt(template, "spec.containers").flatMap((container) => textAt(container, "image") ?? []);
}

/** A Deployment keeps its revisions as ReplicaSets, a StatefulSet or DaemonSet as ControllerRevisions. Other kinds keep none. */
export function revisionsSource(workload: KubeObject): Source | null {
  if (![DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].some((resource) => isKind(workload, resource))) {
    return null;
  }
  const resource = workload.kind === DEPLOYMENTS.kind ? REPLICA_SETS : REVISIONS;
  return { resource, namespace: workload.metadata.namespace, labelSelector: podsOf(workload)?.labelSelector };
}

function toRevision(stored: KubeObject): Revision {
  const { name, creationTimestamp: created, annotations } = stored.metadata;
  const common = { name, created, cause: annotations?.["kubernetes.io/change-cause"] };
  if (isKind(stored, REPLICA_SETS)) {
    const template = structuredClone(stored.spec?.template);
    delete template?.metadata?.labels?.["pod-template-hash"];
    return {
      ...common,
      number: Number(annotations?.["deployment.kubernetes.io/revision"] ?? 0),
      formerNumbers: annotations?.["deployment.kubernetes.io/revision-history"]?.split(",").map(Number) ?? [],
      template,
      images: imagesOf(template),
      patch: [{ op: "replace", path: "/spec/template", value: template }],
      patchType: JSON_PATCH,
    };
  }
  const template = valueAt(stored, "data.spec.template");
  return {
    ...common,
    number: Number(valueAt(stored, "revision")),
    formerNumbers: [],
    template,
    images: imagesOf(template),
    patch: valueAt(stored, "data"),
    patchType: STRATEGIC_PATCH,
  };
}

/** Newest first. The first one is the current one. */
export function revisionsOf(workload: KubeObject, stored: KubeObject[]): Revision[] {
  return ownedBy(workload, stored)
    .map(toRevision)
    .sort((left, right) => right.number - left.number);
}
