// Sums over the map, and how much of it fits on a screen. No I/O.

import type { MapNode, PodCounts } from "../cluster/reports";

const MAX_NAMED_PODS = 45;
const MAX_NODE_BOXES = 36;

export interface Totals extends PodCounts {
  nodes: number;
  readyNodes: number;
  pods: number;
}

export function totalsOf(nodes: MapNode[]): Totals {
  const totals = { nodes: nodes.length, readyNodes: 0, pods: 0, ready: 0, notReady: 0, terminating: 0, failing: 0 };
  for (const { ready, counts } of nodes) {
    totals.readyNodes += Number(ready);
    totals.ready += counts.ready;
    totals.notReady += counts.notReady;
    totals.terminating += counts.terminating;
    totals.failing += counts.failing;
  }
  return { ...totals, pods: totals.ready + totals.notReady + totals.terminating };
}

/** Pods with their names, pods as squares, or nodes as squares. */
export type Detail = "names" | "pods" | "nodes";

export function detailFor(totals: Pick<Totals, "nodes" | "pods">): Detail {
  if (totals.nodes > MAX_NODE_BOXES) {
    return "nodes";
  }
  return totals.pods > MAX_NAMED_PODS ? "pods" : "names";
}

export function describeCounts({ ready, notReady, terminating, failing }: PodCounts): string {
  const parts = [`${ready} ready`];
  if (failing > 0) {
    parts.push(`${failing} failing`);
  }
  if (notReady > failing) {
    parts.push(`${notReady - failing} not ready`);
  }
  if (terminating > 0) {
    parts.push(`${terminating} terminating`);
  }
  return ready + notReady + terminating === 0 ? "no pods" : parts.join(", ");
}
