// How an object refers to others. No I/O.

import { groupKind, matchesSelector, podSelector } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { isObject, member, textAt } from "../lib/json";

export interface Reference {
  /** `GROUP/KIND`. */
  kind: string;
  namespace: string | undefined;
  name: string;
}

export interface Link {
  from: Reference;
  to: Reference;
  relation: "owns" | "selects" | "leads to" | "uses";
}

const GATEWAY = "gateway.networking.k8s.io";
const RBAC = "rbac.authorization.k8s.io";
const CLUSTER_KINDS = [
  "/Node",
  "/PersistentVolume",
  "storage.k8s.io/StorageClass",
  `${GATEWAY}/GatewayClass`,
  `${RBAC}/ClusterRole`,
];

/**
 * Where an object names another one, and that one's kind. A path may pass through lists. It ends at a name, or at an object with
 * a name, which may also say its own kind and namespace. With "is reached from", the link points to the object that has the path.
 */
type Rule = [path: string, kind: string, relation: "uses" | "leads to" | "is reached from"];

const CONTAINER_RULES = ["spec.containers", "spec.initContainers"].flatMap((containers): Rule[] => [
  [`${containers}.envFrom.configMapRef`, "/ConfigMap", "uses"],
  [`${containers}.envFrom.secretRef`, "/Secret", "uses"],
  [`${containers}.env.valueFrom.configMapKeyRef`, "/ConfigMap", "uses"],
  [`${containers}.env.valueFrom.secretKeyRef`, "/Secret", "uses"],
]);

const ROUTE_RULES: Rule[] = [
  ["spec.parentRefs", `${GATEWAY}/Gateway`, "is reached from"],
  ["spec.rules.backendRefs", "/Service", "leads to"],
];

const BINDING_RULES: Rule[] = [
  ["roleRef", `${RBAC}/Role`, "uses"],
  ["subjects", "/ServiceAccount", "uses"],
];

const RULES: Record<string, Rule[]> = {
  "/Pod": [
    ...CONTAINER_RULES,
    ["spec.nodeName", "/Node", "uses"],
    ["spec.serviceAccountName", "/ServiceAccount", "uses"],
    ["spec.imagePullSecrets", "/Secret", "uses"],
    ["spec.volumes.configMap", "/ConfigMap", "uses"],
    ["spec.volumes.secret.secretName", "/Secret", "uses"],
    ["spec.volumes.projected.sources.configMap", "/ConfigMap", "uses"],
    ["spec.volumes.projected.sources.secret", "/Secret", "uses"],
    ["spec.volumes.persistentVolumeClaim.claimName", "/PersistentVolumeClaim", "uses"],
  ],
  "/PersistentVolumeClaim": [
    ["spec.volumeName", "/PersistentVolume", "uses"],
    ["spec.storageClassName", "storage.k8s.io/StorageClass", "uses"],
  ],
  "/PersistentVolume": [["spec.claimRef", "/PersistentVolumeClaim", "is reached from"]],
  "networking.k8s.io/Ingress": [
    ["spec.rules.http.paths.backend.service", "/Service", "leads to"],
    ["spec.defaultBackend.service", "/Service", "leads to"],
    ["spec.tls.secretName", "/Secret", "uses"],
  ],
  "autoscaling/HorizontalPodAutoscaler": [["spec.scaleTargetRef", "apps/Deployment", "leads to"]],
  [`${GATEWAY}/Gateway`]: [
    ["spec.gatewayClassName", `${GATEWAY}/GatewayClass`, "uses"],
    ["spec.listeners.tls.certificateRefs", "/Secret", "uses"],
  ],
  [`${GATEWAY}/HTTPRoute`]: ROUTE_RULES,
  [`${GATEWAY}/GRPCRoute`]: ROUTE_RULES,
  [`${GATEWAY}/TLSRoute`]: ROUTE_RULES,
  [`${RBAC}/RoleBinding`]: BINDING_RULES,
  [`${RBAC}/ClusterRoleBinding`]: BINDING_RULES,
};

/** Owners have links to their pods already. */
const SELECTING_KINDS = ["Service", "PodDisruptionBudget", "NetworkPolicy"];

function reference(kind: string, namespace: string | undefined, name: string): Reference {
  return { kind, namespace: CLUSTER_KINDS.includes(kind) ? undefined : namespace, name };
}

export function referenceTo(object: KubeObject): Reference {
  return reference(groupKind(object), object.metadata.namespace, object.metadata.name);
}

function valuesAt(object: unknown, path: string): unknown[] {
  return path
    .split(".")
    .reduce<unknown[]>((values, key) => values.flatMap((value) => (isObject(value) ? (member(value, key) ?? []) : [])), [object]);
}

function readReference(value: unknown, defaultKind: string, namespace: string | undefined): Reference | null {
  const name = typeof value === "string" ? value : textAt(value, "name");
  const [defaultGroup, kindName] = defaultKind.split("/");
  const apiVersion = textAt(value, "apiVersion");
  const kind = textAt(value, "kind") ?? kindName ?? "";
  const group = textAt(value, "group") ?? textAt(value, "apiGroup") ?? defaultGroup;
  const fullKind = apiVersion ? groupKind({ apiVersion, kind }) : `${group}/${kind}`;
  // Every pod has the cluster's certificate, which says nothing about it.
  return name && name !== "kube-root-ca.crt" ? reference(fullKind, textAt(value, "namespace") ?? namespace, name) : null;
}

export function linksOf(object: KubeObject, pods: KubeObject[]): Link[] {
  const self = referenceTo(object);
  const { namespace, ownerReferences = [] } = object.metadata;
  const links = ownerReferences.map(
    (owner): Link => ({ from: reference(groupKind(owner), namespace, owner.name), to: self, relation: "owns" }),
  );
  for (const [path, kind, relation] of RULES[self.kind] ?? []) {
    for (const other of valuesAt(object, path).flatMap((value) => readReference(value, kind, namespace) ?? [])) {
      links.push(
        relation === "is reached from" ? { from: other, to: self, relation: "leads to" } : { from: self, to: other, relation },
      );
    }
  }
  const selector = SELECTING_KINDS.includes(object.kind) ? podSelector(object) : null;
  for (const pod of selector ? pods : []) {
    if (selector && pod.metadata.namespace === namespace && matchesSelector(selector, pod.metadata.labels)) {
      links.push({ from: self, to: referenceTo(pod), relation: "selects" });
    }
  }
  return links;
}
