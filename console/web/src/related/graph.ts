// Which objects are related to one object. No I/O.

import { isKind, PODS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { groupBy } from "../lib/group";
import { type Link, linksOf, type Reference, referenceTo } from "./links";

export interface Vertex extends Reference {
  id: string;
  /** Missing if it was not loaded. Secrets never are. */
  object: KubeObject | undefined;
}

export interface Graph {
  /** The object itself comes first. */
  vertices: Vertex[];
  edges: { from: string; to: string; relation: Link["relation"] }[];
  /** How many related objects are beyond the limit. */
  omitted: number;
}

function idOf({ kind, namespace, name }: Reference): string {
  return `${kind}/${namespace ?? ""}/${name}`;
}

/** Everything that the links reach from the start, nearest first. */
function reach(start: Reference[], links: Link[], direction: "forward" | "backward"): Reference[] {
  const isForward = direction === "forward";
  const next = groupBy(links, (link) => idOf(isForward ? link.from : link.to));
  const found = new Map(start.map((reference) => [idOf(reference), reference]));
  for (const id of found.keys()) {
    for (const link of next.get(id) ?? []) {
      const other = isForward ? link.to : link.from;
      found.set(idOf(other), other);
    }
  }
  return [...found.values()];
}

/** What the object owns, selects and uses, and what leads to it or to its pods. Other users of a node or a ConfigMap stay out. */
export function relatedGraph(root: KubeObject, others: KubeObject[], maxVertices: number): Graph {
  const objects = new Map([...others, root].map((object) => [idOf(referenceTo(object)), object]));
  const pods = [...objects.values()].filter((object) => isKind(object, PODS));
  const links = [...objects.values()].flatMap((object) => linksOf(object, pods));
  const start = [referenceTo(root)];
  const parts = reach(
    start,
    links.filter(({ relation }) => relation !== "uses"),
    "forward",
  );
  const above = reach(parts, links, "backward");
  const related = [...reach(start, links, "backward"), ...above.slice(parts.length), ...reach(start, links, "forward")];
  const all = [...new Map(related.map((reference) => [idOf(reference), reference]))];

  const vertices = all.slice(0, maxVertices).map(([id, reference]) => ({ ...reference, id, object: objects.get(id) }));
  const shown = new Set(vertices.map(({ id }) => id));
  const edges = links
    .map(({ from, to, relation }) => ({ from: idOf(from), to: idOf(to), relation }))
    .filter(({ from, to }) => shown.has(from) && shown.has(to));
  return {
    vertices,
    edges: [...new Map(edges.map((edge) => [`${edge.from} ${edge.to}`, edge])).values()],
    omitted: all.length - vertices.length,
  };
}
