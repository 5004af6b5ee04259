// The nodes of a zone with their pods.

import { memo, type ReactElement } from "react";
import { Link } from "react-router";
import { NODES, PODS } from "../api/resources";
import type { MapNode, MapPod, PodState } from "../cluster/reports";
import { objectAddress } from "../ui/addresses";
import type { Tone } from "../ui/tone";
import { type Detail, describeCounts } from "./totals";

const POD_STATES: Record<PodState, { text: string; tone: Tone }> = {
  ready: { text: "ready", tone: "success" },
  notReady: { text: "not ready", tone: "warning" },
  terminating: { text: "terminating", tone: "neutral" },
};

function nodeState(node: MapNode): { text: string; tone: Tone } {
  if (!node.ready) {
    return { text: "not ready", tone: "danger" };
  }
  if (node.cordoned) {
    return { text: "cordoned", tone: "neutral" };
  }
  return { text: "ready", tone: node.counts.notReady > 0 ? "warning" : "success" };
}

function PodMark({ pod, hasName }: { pod: MapPod; hasName: boolean }): ReactElement {
  const { text, tone } = POD_STATES[pod.state];
  const label = `Pod ${pod.namespace}/${pod.name}, ${text}`;
  // The keyboard reaches squares through their node, which saves hundreds of stops.
  return (
    <Link
      to={objectAddress(PODS, pod)}
      className={`${hasName ? "map-pod" : "map-square"} tone-${tone}`}
      title={label}
      aria-label={label}
      tabIndex={hasName ? 0 : -1}
    >
      {hasName && pod.name}
    </Link>
  );
}

const NodeBox = memo(function NodeBox({ node, hasNames }: { node: MapNode; hasNames: boolean }): ReactElement {
  const { text, tone } = nodeState(node);
  return (
    <div className={`map-node tone-${node.ready && !node.cordoned ? "success" : tone}`}>
      <div className="row spread">
        <span className="status">
          <Link to={objectAddress(NODES, node)}>{node.name}</Link>
          {text !== "ready" && ` ${text}`}
        </span>
        <span className="subtle">{describeCounts(node.counts)}</span>
      </div>
      <div className={hasNames ? "map-pods" : "map-squares"}>
        {node.pods?.map((pod) => (
          <PodMark key={`${pod.namespace}/${pod.name}`} pod={pod} hasName={hasNames} />
        ))}
      </div>
    </div>
  );
});

const NodeSquare = memo(function NodeSquare({ node }: { node: MapNode }): ReactElement {
  const { text, tone } = nodeState(node);
  const label = `Node ${node.name}, ${text}. Pods: ${describeCounts(node.counts)}`;
  return (
    <Link to={objectAddress(NODES, node)} className={`map-square tone-${tone}`} title={label} aria-label={label} tabIndex={-1} />
  );
});

export function MapNodes({ nodes, detail }: { nodes: MapNode[]; detail: Detail }): ReactElement {
  if (detail === "nodes") {
    return (
      <div className="map-squares">
        {nodes.map((node) => (
          <NodeSquare key={node.name} node={node} />
        ))}
      </div>
    );
  }
  return (
    <div className="section">
      {nodes.map((node) => (
        <NodeBox key={node.name} node={node} hasNames={detail === "names"} />
      ))}
    </div>
  );
}

export function MapLegend({ detail }: { detail: Detail }): ReactElement {
  const nodeStates: { text: string; tone: Tone }[] = [
    { text: "ready", tone: "success" },
    { text: "has pods that are not ready", tone: "warning" },
    { text: "not ready", tone: "danger" },
    { text: "cordoned", tone: "neutral" },
  ];
  return (
    <p className="row subtle">
      {detail === "nodes" ? "Each square is a node:" : "Pods:"}
      {(detail === "nodes" ? nodeStates : Object.values(POD_STATES)).map(({ text, tone }) => (
        <span key={text} className="map-key">
          <span className={`map-square tone-${tone}`} /> {text}
        </span>
      ))}
    </p>
  );
}
