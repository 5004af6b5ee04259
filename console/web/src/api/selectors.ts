// Label selectors, and the pods that belong to an object.

import type { LabelSelector } from "kubernetes-types/meta/v1";
import { isObject, member, valueAt } from "../lib/json";
import { groupOf } from "./resources";
import type { KubeObject } from "./types";

/** Where each kind has the selector of its pods, by `GROUP/KIND`. */
const SELECTOR_PATHS: Record<string, string> = {
  "apps/Deployment": "spec.selector",
  "apps/ReplicaSet": "spec.selector",
  "apps/StatefulSet": "spec.selector",
  "apps/DaemonSet": "spec.selector",
  "batch/Job": "spec.selector",
  "policy/PodDisruptionBudget": "spec.selector",
  "networking.k8s.io/NetworkPolicy": "spec.podSelector",
};

/** These have a plain map of labels, and select nothing if it is empty. */
const KINDS_WITH_LABEL_MAP = ["/Service", "/ReplicationController"];

export function groupKind(object: { apiVersion: string; kind: string }): string {
  return `${groupOf(object.apiVersion)}/${object.kind}`;
}

/** Whether objects of this kind can select pods. */
export function selectsPods({ group, kind }: { group: string; kind: string }): boolean {
  return `${group}/${kind}` in SELECTOR_PATHS || KINDS_WITH_LABEL_MAP.includes(`${group}/${kind}`);
}

export function podSelector(object: KubeObject): LabelSelector | null {
  if (KINDS_WITH_LABEL_MAP.includes(groupKind(object))) {
    const labels = valueAt(object, "spec.selector");
    return isObject(labels) && Object.keys(labels).length > 0 ? { matchLabels: labels as Record<string, string> } : null;
  }
  const path = SELECTOR_PATHS[groupKind(object)];
  const selector = path && valueAt(object, path);
  return isObject(selector) ? selector : null;
}

/** The form for the parameter `labelSelector`. */
export function selectorText(selector: LabelSelector): string {
  const labels = Object.entries(selector.matchLabels ?? {}).map(([key, value]) => `${key}=${value}`);
  const expressions = (selector.matchExpressions ?? []).map(({ key, operator, values = [] }) => {
    if (operator === "In" || operator === "NotIn") {
      return `${key} ${operator.toLowerCase()} (${values.join(",")})`;
    }
    return operator === "Exists" ? key : `!${key}`;
  });
  return [...labels, ...expressions].join(",");
}

export function matchesSelector(selector: LabelSelector, labels: Record<string, string> | undefined): boolean {
  const hasLabels = Object.entries(selector.matchLabels ?? {}).every(([key, value]) => member(labels, key) === value);
  const meetsExpressions = (selector.matchExpressions ?? []).every(({ key, operator, values = [] }) => {
    const value = member(labels, key);
    if (operator === "In" || operator === "NotIn") {
      return (value !== undefined && values.includes(value)) === (operator === "In");
    }
    return (value !== undefined) === (operator === "Exists");
  });
  return hasLabels && meetsExpressions;
}

/** Selects by a field. The value may contain any characters. */
export function fieldEquals(field: string, value: string): string {
  return `${field}=${value.replaceAll(/[\\,=]/g, "\\$&")}`;
}
