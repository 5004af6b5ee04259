// The columns for requests, limits and usage, which the server's tables do not have.

import { useMemo } from "react";
import { NAMESPACES, NODES, PODS, type Resource, resourceId } from "../api/resources";
import { ZONES } from "../drills/drill";
import { newColumn, type ShownColumn } from "../lists/rows";
import { keyOf, type Row } from "../live/forms";
import { Status } from "../ui/Status";
import { type ClusterCapacity, useClusterCapacity, useNamespaceCapacities, usePodUsage, type WithUsage } from "./hooks";
import {
  type Allocation,
  describeLoad,
  describeSpare,
  formatAmount,
  type Load,
  loadOf,
  RESOURCE_NAMES,
  RESOURCE_TITLES,
  type Usage,
} from "./load";
import { Meter } from "./Meter";

const METER_CHARACTERS = 19;
const COUNT_CHARACTERS = 9;
const CPU_CHARACTERS = 6;

function meterColumns(find: (row: Row) => WithUsage<Allocation> | undefined): ShownColumn[] {
  return RESOURCE_NAMES.map((resource) => {
    const loadIn = (row: Row): Load | undefined => {
      const allocation = find(row);
      return allocation && loadOf(resource, allocation, allocation.usage);
    };
    return {
      ...newColumn(RESOURCE_TITLES[resource], (row) => {
        const load = loadIn(row);
        return load ? describeLoad(load).requests : "";
      }),
      width: resource === "pods" ? COUNT_CHARACTERS : METER_CHARACTERS,
      sortValue: (row) => (loadIn(row)?.requested ?? 0) / (loadIn(row)?.allocatable || 1),
      render: (row) => {
        const load = loadIn(row);
        return load ? <Meter load={load} /> : "–";
      },
    };
  });
}

function nodeColumns(capacity: ClusterCapacity | undefined): ShownColumn[] {
  const zone = newColumn("Zone", ({ metadata }) => metadata.labels?.["topology.kubernetes.io/zone"] ?? "");
  return capacity ? [zone, ...meterColumns((row) => capacity.nodes.get(row.metadata.name))] : [zone];
}

function zoneColumns({ zones }: ClusterCapacity): ShownColumn[] {
  const find = (row: Row) => [...zones.values()].find(({ objectName }) => objectName === row.metadata.name);
  const spare: ShownColumn = {
    ...newColumn("If it is lost", (row) => {
      const zone = find(row);
      return zone ? describeSpare(zone.spareIfLost).text : "";
    }),
    render: (row) => {
      const zone = find(row);
      return zone && <Status {...describeSpare(zone.spareIfLost)} />;
    },
  };
  // The server's table counts the pods already.
  return [...meterColumns(find).filter(({ name }) => name !== RESOURCE_TITLES.pods), spare];
}

function usageColumns(usage: Map<string, Usage> | undefined): ShownColumn[] {
  return (["cpuMillis", "memoryBytes"] as const).map((resource) => ({
    ...newColumn(RESOURCE_TITLES[resource], (row) => {
      const used = usage?.get(keyOf(row))?.[resource];
      return used === undefined ? "" : formatAmount(resource, used);
    }),
    description: "What the pod uses now.",
    width: resource === "cpuMillis" ? CPU_CHARACTERS : COUNT_CHARACTERS,
    sortValue: (row) => usage?.get(keyOf(row))?.[resource] ?? -1,
  }));
}

/** There are none for most kinds. */
export function useCapacityColumns(resource: Resource, namespace: string | undefined, place: "list" | "section"): ShownColumn[] {
  const id = resourceId(resource);
  const isNodes = id === resourceId(NODES);
  const isZones = id === resourceId(ZONES);
  const isNamespaces = id === resourceId(NAMESPACES);
  // The few pods on a node are no reason to ask for the usage of all pods in the cluster.
  const isPods = id === resourceId(PODS) && (place === "list" || Boolean(namespace));
  const cluster = useClusterCapacity(isNodes || isZones);
  const namespaces = useNamespaceCapacities(isNamespaces);
  const usage = usePodUsage(namespace, isPods);
  return useMemo(() => {
    if (isNodes) {
      return nodeColumns(cluster);
    }
    if (isZones && cluster) {
      return zoneColumns(cluster);
    }
    if (isNamespaces && namespaces) {
      return meterColumns((row) => namespaces.get(row.metadata.name));
    }
    return isPods ? usageColumns(usage) : [];
  }, [isNodes, isZones, isNamespaces, isPods, cluster, namespaces, usage]);
}
