// Objects as the API server returns them.

import type * as apps from "kubernetes-types/apps/v1";
import type * as core from "kubernetes-types/core/v1";
import type { ObjectMeta } from "kubernetes-types/meta/v1";

export type Metadata = ObjectMeta & { name: string };

export interface KubeObject {
  apiVersion: string;
  kind: string;
  metadata: Metadata;
}

export type Pod = core.Pod & KubeObject;
export type Node = core.Node & KubeObject;
export type Event = core.Event & KubeObject;
export type Secret = core.Secret & KubeObject;
export type ConfigMap = core.ConfigMap & KubeObject;
export type ReplicaSet = apps.ReplicaSet & KubeObject;
export type ControllerRevision = apps.ControllerRevision & KubeObject;

export interface List<T> {
  metadata: { resourceVersion?: string; continue?: string; remainingItemCount?: number };
  items: T[] | null;
}

/** What a page knows about something that it loads. After a passing failure, it has both the last data and the error. */
export interface Loaded<T> {
  data: T | undefined;
  error: Error | undefined;
}
