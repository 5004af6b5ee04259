// The related objects as a graph. React Flow draws it, and dagre lays it out.

import dagre from "@dagrejs/dagre";
import { Controls, type Edge, Handle, MarkerType, type Node, type NodeProps, Position, ReactFlow } from "@xyflow/react";
import "@xyflow/react/dist/style.css";
import { type ReactElement, useMemo } from "react";
import { Link } from "react-router";
import { useMayList } from "../access/rights";
import { type ServedResource, useDiscovery } from "../api/discovery";
import { groupOf, isKind, PODS, resourceId } from "../api/resources";
import type { KubeObject } from "../api/types";
import { counted } from "../lib/format";
import { useStore } from "../lib/store";
import { useObjectLists } from "../live/hooks";
import type { Source } from "../live/LiveList";
import { isFailing } from "../pods/containers";
import { podsOf } from "../pods/podsOf";
import { objectAddress } from "../ui/addresses";
import { Empty, Loading } from "../ui/States";
import { theme } from "../ui/theme";
import type { Tone } from "../ui/tone";
import { type Graph, relatedGraph, type Vertex } from "./graph";
import "./related.css";

const MAX_VERTICES = 60;
const MAX_CUSTOM_KINDS = 12;
const BOX = { width: 210, height: 48 };

/** The kinds that refer to others. Those that are only referred to need not be loaded. */
const REFERRING_RESOURCES = [
  "pods",
  "services",
  "persistentvolumeclaims",
  "deployments.apps",
  "replicasets.apps",
  "statefulsets.apps",
  "daemonsets.apps",
  "jobs.batch",
  "ingresses.networking.k8s.io",
  "networkpolicies.networking.k8s.io",
  "horizontalpodautoscalers.autoscaling",
  "poddisruptionbudgets.policy",
  "httproutes.gateway.networking.k8s.io",
  "rolebindings.rbac.authorization.k8s.io",
];

type ObjectNode = Node<{ vertex: Vertex; isRoot: boolean }>;

function sourcesFor(object: KubeObject, resources: ServedResource[]): Source[] {
  const { namespace } = object.metadata;
  if (!namespace) {
    const pods = podsOf(object);
    return pods && resources.some((resource) => resourceId(resource) === "pods") ? [pods] : [];
  }
  // An operator's objects mostly own others of the same group.
  const group = groupOf(object.apiVersion);
  const siblings = resources.filter(
    (resource) => group.includes(".") && resource.group === group && resource.isNamespaced && resource.verbs.includes("watch"),
  );
  const referring = resources.filter((resource) => REFERRING_RESOURCES.includes(resourceId(resource)));
  return [...new Set([...referring, ...siblings.slice(0, MAX_CUSTOM_KINDS)])].map((resource) => ({ resource, namespace }));
}

function podState(object: KubeObject | undefined): { text: string; tone: Tone } {
  if (!object || !isKind(object, PODS)) {
    return { text: "", tone: "neutral" };
  }
  const isReady = object.status?.conditions?.some(({ type, status }) => type === "Ready" && status === "True");
  if (object.status?.phase === "Succeeded") {
    return { text: ", completed", tone: "neutral" };
  }
  if (object.status?.phase === "Failed" || isFailing(object)) {
    return { text: ", failing", tone: "danger" };
  }
  return isReady ? { text: ", ready", tone: "success" } : { text: ", not ready", tone: "warning" };
}

function ObjectBox({ data: { vertex, isRoot } }: NodeProps<ObjectNode>): ReactElement {
  const [group, kind] = vertex.kind.split("/");
  const resource = useDiscovery().data?.find((served) => served.group === group && served.kind === kind);
  const state = podState(vertex.object);
  return (
    <div className={`related-box tone-${state.tone} ${isRoot ? "is-root" : ""}`} title={vertex.name}>
      <Handle type="target" position={Position.Left} isConnectable={false} />
      <span className="subtle">{kind + state.text}</span>
      {resource && !isRoot ? (
        <Link to={objectAddress(resource, vertex)} className="nopan" aria-label={`${kind} ${vertex.name}`}>
          {vertex.name}
        </Link>
      ) : (
        <strong>{vertex.name}</strong>
      )}
      <Handle type="source" position={Position.Right} isConnectable={false} />
    </div>
  );
}

const NODE_TYPES = { object: ObjectBox };

function layOut(graph: Graph): { nodes: ObjectNode[]; edges: Edge[] } {
  const layout = new dagre.graphlib.Graph();
  layout.setGraph({ rankdir: "LR", nodesep: 14, ranksep: 70 });
  for (const { id } of graph.vertices) {
    layout.setNode(id, { ...BOX });
  }
  for (const { from, to } of graph.edges) {
    layout.setEdge(from, to, {});
  }
  dagre.layout(layout);
  const nodes = graph.vertices.map((vertex, index): ObjectNode => {
    const { x = 0, y = 0 } = layout.node(vertex.id);
    return { id: vertex.id, type: "object", position: { x, y }, ...BOX, measured: BOX, data: { vertex, isRoot: index === 0 } };
  });
  const edges = graph.edges.map(
    ({ from, to, relation }): Edge => ({
      id: `${from} ${to}`,
      source: from,
      target: to,
      ariaLabel: `${from} ${relation} ${to}`,
      className: relation === "owns" ? undefined : "is-reference",
      markerEnd: { type: MarkerType.ArrowClosed },
    }),
  );
  return { nodes, edges };
}

function Diagram({ object, sources }: { object: KubeObject; sources: Source[] }): ReactElement {
  const lists = useObjectLists(sources);
  const currentTheme = useStore(theme);
  const graph = useMemo(
    () =>
      relatedGraph(
        object,
        lists.flatMap(({ data }) => data?.items ?? []),
        MAX_VERTICES,
      ),
    [object, lists],
  );
  const { nodes, edges } = useMemo(() => layOut(graph), [graph]);
  if (lists.some(({ data, error }) => !data?.isComplete && !error)) {
    return <Loading />;
  }
  if (nodes.length === 1) {
    return <Empty title="No related objects">Nothing that you may list refers to it, and it refers to nothing.</Empty>;
  }
  return (
    <>
      <section className="related fill panel" aria-label="Related objects">
        <ReactFlow
          nodes={nodes}
          edges={edges}
          nodeTypes={NODE_TYPES}
          forceColorMode={currentTheme}
          fitView
          fitViewOptions={{ maxZoom: 1.1 }}
          minZoom={0.2}
          nodesDraggable={false}
          nodesConnectable={false}
          nodesFocusable={false}
          edgesFocusable={false}
          elementsSelectable={false}
        >
          <Controls showInteractive={false} />
        </ReactFlow>
      </section>
      <p className="subtle">
        Solid arrows point from an owner to what it owns. Dashed arrows point to what an object selects or uses.
        {graph.omitted > 0 && ` Not shown: ${counted(graph.omitted, "more object")}.`}
      </p>
    </>
  );
}

export default function RelatedTab({ object }: { object: KubeObject }): ReactElement {
  const resources = useDiscovery().data;
  const mayList = useMayList(object.metadata.namespace);
  return resources && mayList ? <Diagram object={object} sources={sourcesFor(object, resources.filter(mayList))} /> : <Loading />;
}
