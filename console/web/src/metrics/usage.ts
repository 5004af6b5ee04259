// CPU and memory from metrics.k8s.io. No I/O.

import { defineResource, isKind, NODES, PODS } from "../api/resources";
import { fieldEquals } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { parseQuantity } from "../lib/quantity";
import type { Source } from "../live/LiveList";
import type { Sample } from "../plot/samples";
import type { Mark } from "../plot/UPlotChart";
import { containersOf } from "../pods/containers";
import { podsOf } from "../pods/podsOf";

export const POD_METRICS = defineResource("metrics.k8s.io/v1beta1", "pods", "PodMetrics", "Namespaced");
export const NODE_METRICS = defineResource("metrics.k8s.io/v1beta1", "nodes", "NodeMetrics", "Cluster");
/** More lines cannot be told apart. */
const MAX_LINES = 7;

type Usage = Partial<Record<"cpu" | "memory", string>>;

export interface Metrics {
  metadata: { name: string; namespace?: string };
  timestamp: string;
  usage?: Usage;
  containers?: { name: string; usage: Usage }[];
}

export interface UsageSource extends Source {
  /** What each line of the plots stands for. */
  line: "container" | "object";
}

export function usageSource(object: KubeObject): UsageSource | null {
  const { namespace, name } = object.metadata;
  const fieldSelector = fieldEquals("metadata.name", name);
  const pods = podsOf(object);
  if (isKind(object, NODES)) {
    return { resource: NODE_METRICS, fieldSelector, line: "object" };
  }
  if (isKind(object, PODS)) {
    return { resource: POD_METRICS, namespace, fieldSelector, line: "container" };
  }
  return pods && { resource: POD_METRICS, namespace, labelSelector: pods.labelSelector, line: "object" };
}

/** What the usage is compared with: a node's allocatable amount, or the request and the limit of each of a pod's containers. */
export function marksOf(object: KubeObject, quantity: keyof Usage): Mark[] {
  const amounts: [label: string, amount: string | undefined][] = [];
  if (isKind(object, NODES)) {
    amounts.push(["allocatable", object.status?.allocatable?.[quantity]]);
  } else if (isKind(object, PODS)) {
    for (const { name, spec, status } of containersOf(object)) {
      if (status?.state?.running) {
        amounts.push(
          [`request of ${name}`, spec.resources?.requests?.[quantity]],
          [`limit of ${name}`, spec.resources?.limits?.[quantity]],
        );
      }
    }
  }
  return amounts.map(([label, amount]) => ({ label, value: parseQuantity(amount ?? "") ?? 0 })).filter(({ value }) => value > 0);
}

export function toSample(items: Metrics[], line: UsageSource["line"], quantity: keyof Usage): Sample | undefined {
  const values = new Map<string, number>();
  for (const { metadata, usage, containers } of items) {
    for (const part of usage ? [{ name: metadata.name, usage }] : (containers ?? [])) {
      const ofObject = items.length > MAX_LINES ? "All pods" : metadata.name;
      const label = line === "container" ? part.name : ofObject;
      values.set(label, (values.get(label) ?? 0) + (parseQuantity(part.usage[quantity] ?? "") ?? 0));
    }
  }
  const time = items.reduce((newest, { timestamp }) => Math.max(newest, Date.parse(timestamp) / 1000), 0);
  return values.size > 0 ? { time, values } : undefined;
}
