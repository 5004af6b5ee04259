// Requests and limits come from a master's report, and usage from the metrics API.

import { useMemo } from "react";
import { useCan, useMayList } from "../access/rights";
import { usePoll } from "../api/poll";
import { request } from "../api/request";
import { collectionPath, NODES, PODS, type Resource } from "../api/resources";
import type { List, Loaded } from "../api/types";
import { useReport } from "../cluster/reports";
import { ZONES } from "../drills/drill";
import { keyOf } from "../live/forms";
import { type Metrics, NODE_METRICS, POD_METRICS } from "../metrics/usage";
import { type Allocation, addUsage, type Resources, type Usage, usageBy } from "./load";

const CAPACITY_INTERVAL_MS = 5000;
/** Each request makes a master ask the nodes. */
const USAGE_INTERVAL_MS = 15_000;

export interface NodeCapacity extends Allocation {
  name: string;
  zone: string;
}

export interface ZoneCapacity extends Allocation {
  name: string;
  objectName: string | null;
  /** Negative for a resource that the other zones would lack. */
  spareIfLost: Resources;
}

interface CapacityReport {
  nodes: NodeCapacity[];
  zones: ZoneCapacity[];
  namespaces: (Allocation & { name: string })[];
}

export interface PodResources {
  namespace: string;
  name: string;
  requests: Record<string, string>;
  limits: Record<string, string>;
}

export type WithUsage<T> = T & { usage: Usage | undefined };

/** By name. */
export interface ClusterCapacity {
  nodes: Map<string, WithUsage<NodeCapacity>>;
  zones: Map<string, WithUsage<ZoneCapacity>>;
}

/** `undefined` without the permission, or while there are no measurements. */
function useMetrics(resource: Resource, namespace: string | undefined, isEnabled: boolean): Metrics[] | undefined {
  const path = collectionPath(resource, namespace);
  const mayList = useCan({ verb: "list", resource, namespace }) === true;
  const load = (signal: AbortSignal): Promise<List<Metrics>> => request(path, { signal });
  const list = usePoll({ key: ["usage", path], load, intervalMs: USAGE_INTERVAL_MS, isEnabled: isEnabled && mayList });
  return list.data?.items ?? undefined;
}

function useCapacityReport(isEnabled: boolean): CapacityReport | undefined {
  const mayList = useMayList(undefined);
  const isAllowed = mayList !== undefined && [NODES, PODS, ZONES].every(mayList);
  return useReport<CapacityReport>("capacity", CAPACITY_INTERVAL_MS, isEnabled && isAllowed).data;
}

export function useClusterCapacity(isEnabled = true): ClusterCapacity | undefined {
  const report = useCapacityReport(isEnabled);
  const metrics = useMetrics(NODE_METRICS, undefined, isEnabled);
  return useMemo(() => {
    if (!report) {
      return undefined;
    }
    const byNode = usageBy(metrics ?? [], ({ metadata }) => metadata.name);
    const byZone = new Map<string, Usage>();
    for (const { name, zone } of report.nodes) {
      const usage = byNode.get(name);
      if (usage) {
        byZone.set(zone, addUsage(byZone.get(zone), usage));
      }
    }
    return {
      nodes: new Map(report.nodes.map((node) => [node.name, { ...node, usage: byNode.get(node.name) }])),
      zones: new Map(report.zones.map((zone) => [zone.name, { ...zone, usage: byZone.get(zone.name) }])),
    };
  }, [report, metrics]);
}

/** By name. A namespace without running pods is missing. */
export function useNamespaceCapacities(isEnabled: boolean): Map<string, WithUsage<Allocation>> | undefined {
  const report = useCapacityReport(isEnabled);
  const metrics = useMetrics(POD_METRICS, undefined, isEnabled);
  return useMemo(() => {
    const usage = usageBy(metrics ?? [], ({ metadata }) => metadata.namespace ?? "");
    return report && new Map(report.namespaces.map((entry) => [entry.name, { ...entry, usage: usage.get(entry.name) }]));
  }, [report, metrics]);
}

/** Needs permissions only in that namespace. */
export function useNamespaceCapacity(namespace: string): WithUsage<Allocation> | undefined {
  const mayList = useCan({ verb: "list", resource: PODS, namespace }) === true;
  const report = useReport<Allocation>(
    `capacity/namespaces/${encodeURIComponent(namespace)}`,
    CAPACITY_INTERVAL_MS,
    mayList,
  ).data;
  const metrics = useMetrics(POD_METRICS, namespace, true);
  const usage = useMemo(() => usageBy(metrics ?? [], () => namespace).get(namespace), [metrics, namespace]);
  return report && { ...report, usage };
}

/** By `NAMESPACE/NAME`. */
export function usePodUsage(namespace: string | undefined, isEnabled: boolean): Map<string, Usage> | undefined {
  const metrics = useMetrics(POD_METRICS, namespace, isEnabled);
  return useMemo(() => metrics && usageBy(metrics, keyOf), [metrics]);
}

export function usePodResources(node: string): Loaded<PodResources[]> {
  return useReport(`capacity/nodes/${encodeURIComponent(node)}`, CAPACITY_INTERVAL_MS);
}
