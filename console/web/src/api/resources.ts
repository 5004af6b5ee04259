// Resources, and the paths at which the API serves them.

import type { ConfigMap, ControllerRevision, Event, KubeObject, Node, Pod, ReplicaSet, Secret } from "./types";

export interface Resource<T extends KubeObject = KubeObject> {
  group: string;
  version: string;
  plural: string;
  kind: string;
  isNamespaced: boolean;
  /** Never set. It gives lists of this resource their type. */
  readonly objectType?: T;
}

export function defineResource<T extends KubeObject>(
  apiVersion: string,
  plural: string,
  kind: string,
  scope: "Namespaced" | "Cluster",
): Resource<T> {
  const version = apiVersion.split("/").at(-1) ?? "";
  return { group: groupOf(apiVersion), version, plural, kind, isNamespaced: scope === "Namespaced" };
}

export const PODS = defineResource<Pod>("v1", "pods", "Pod", "Namespaced");
export const NODES = defineResource<Node>("v1", "nodes", "Node", "Cluster");
export const NAMESPACES = defineResource("v1", "namespaces", "Namespace", "Cluster");
export const EVENTS = defineResource<Event>("v1", "events", "Event", "Namespaced");
export const SERVICES = defineResource("v1", "services", "Service", "Namespaced");
export const SECRETS = defineResource<Secret>("v1", "secrets", "Secret", "Namespaced");
export const CONFIG_MAPS = defineResource<ConfigMap>("v1", "configmaps", "ConfigMap", "Namespaced");
export const CLAIMS = defineResource("v1", "persistentvolumeclaims", "PersistentVolumeClaim", "Namespaced");
export const VOLUMES = defineResource("v1", "persistentvolumes", "PersistentVolume", "Cluster");
export const REPLICATION_CONTROLLERS = defineResource("v1", "replicationcontrollers", "ReplicationController", "Namespaced");
export const DEPLOYMENTS = defineResource("apps/v1", "deployments", "Deployment", "Namespaced");
export const STATEFUL_SETS = defineResource("apps/v1", "statefulsets", "StatefulSet", "Namespaced");
export const DAEMON_SETS = defineResource("apps/v1", "daemonsets", "DaemonSet", "Namespaced");
export const REPLICA_SETS = defineResource<ReplicaSet>("apps/v1", "replicasets", "ReplicaSet", "Namespaced");
export const REVISIONS = defineResource<ControllerRevision>("apps/v1", "controllerrevisions", "ControllerRevision", "Namespaced");
export const JOBS = defineResource("batch/v1", "jobs", "Job", "Namespaced");
export const CRON_JOBS = defineResource("batch/v1", "cronjobs", "CronJob", "Namespaced");

export function groupOf(apiVersion: string): string {
  return apiVersion.includes("/") ? (apiVersion.split("/")[0] ?? "") : "";
}

export function apiVersionOf(resource: Resource): string {
  return resource.group ? `${resource.group}/${resource.version}` : resource.version;
}

/** The name by which `kubectl` and the console's addresses know it, such as `deployments.apps`. */
export function resourceId(resource: Resource): string {
  return resource.group ? `${resource.plural}.${resource.group}` : resource.plural;
}

/** Such as `NetworkPolicies`: the plural, with the capitals of the kind. */
export function pluralTitle({ kind, plural }: Resource): string {
  const letters = [...plural];
  const firstDifference = letters.findIndex((letter, index) => letter !== kind[index]?.toLowerCase());
  const shared = firstDifference < 0 ? letters.length : firstDifference;
  return kind.slice(0, shared) + plural.slice(shared);
}

export function isKind<T extends KubeObject>(object: KubeObject, resource: Resource<T>): object is T {
  return object.kind === resource.kind && groupOf(object.apiVersion) === resource.group;
}

export function groupVersionPath(resource: Resource): string {
  return `/${resource.group ? "apis" : "api"}/${apiVersionOf(resource)}`;
}

/** Without a namespace, it is the path for all namespaces. */
export function collectionPath(resource: Resource, namespace?: string): string {
  const scope = resource.isNamespaced && namespace ? `/namespaces/${encodeURIComponent(namespace)}` : "";
  return `${groupVersionPath(resource)}${scope}/${resource.plural}`;
}

export function objectPath(resource: Resource, { namespace, name }: { namespace?: string; name: string }): string {
  return `${collectionPath(resource, namespace)}/${encodeURIComponent(name)}`;
}

export type Query = Record<string, string | number | boolean | undefined>;

/** Leaves out parameters that are undefined or empty. */
export function withQuery(path: string, query: Query): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const text = given.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join("&");
  return text ? `${path}?${text}` : path;
}
