// The nodes of a zone with their pods.

import { memo, type ReactElement } from "react";
import { Link } from "react-router";
import { NODES, PODS } from "../api/resources";
import type { ClusterCapacity, WithUsage } from "../capacity/hooks";
import { type Allocation, isAnyFull } from "../capacity/load";
import { SmallMeters } from "../capacity/Meter";
import type { MapNode, MapPod, PodState } from "../cluster/reports";
import { objectAddress } from "../ui/addresses";
import type { Health } from "../ui/tone";
import { type Detail, describeCounts } from "./totals";

const POD_STATES: Record<PodState | "failing", Health> = {
  ready: { text: "ready", tone: "success" },
  notReady: { text: "not ready", tone: "warning" },
  failing: { text: "failing", tone: "danger" },
  terminating: { text: "terminating", tone: "neutral" },
};

interface NodeProps {
  node: MapNode;
  allocation: WithUsage<Allocation> | undefined;
}

function nodeState({ node, allocation }: NodeProps): Health {
  if (!node.ready) {
    return { text: "not ready", tone: "danger" };
  }
  if (node.cordoned) {
    return { text: "cordoned", tone: "neutral" };
  }
  if (allocation && isAnyFull(allocation, allocation.usage)) {
    return { text: "full", tone: "warning" };
  }
  return { text: "ready", tone: node.counts.notReady > 0 ? "warning" : "success" };
}

function PodMark({ pod, hasName }: { pod: MapPod; hasName: boolean }): ReactElement {
  const { text, tone } = POD_STATES[pod.failing ? "failing" : pod.state];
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

const NodeBox = memo(function NodeBox({ node, allocation, hasNames }: NodeProps & { hasNames: boolean }): ReactElement {
  const { text, tone } = nodeState({ node, allocation });
  return (
    <div className={`map-node tone-${text === "ready" ? "success" : tone}`}>
      <div className="row spread">
        <span className="status">
          <Link to={objectAddress(NODES, node)}>{node.name}</Link>
          {text !== "ready" && ` ${text}`}
        </span>
        <span className="subtle">{describeCounts(node.counts)}</span>
      </div>
      {allocation && <SmallMeters allocation={allocation} />}
      <div className={hasNames ? "map-pods" : "map-squares"}>
        {node.pods?.map((pod) => (
          <PodMark key={`${pod.namespace}/${pod.name}`} pod={pod} hasName={hasNames} />
        ))}
      </div>
    </div>
  );
});

const NodeSquare = memo(function NodeSquare({ node, allocation }: NodeProps): ReactElement {
  const { text, tone } = nodeState({ node, allocation });
  const label = `Node ${node.name}, ${text}. Pods: ${describeCounts(node.counts)}`;
  return (
    <Link to={objectAddress(NODES, node)} className={`map-square tone-${tone}`} title={label} aria-label={label} tabIndex={-1} />
  );
});

interface MapNodesProps {
  nodes: MapNode[];
  detail: Detail;
  capacity: ClusterCapacity | undefined;
}

export function MapNodes({ nodes, detail, capacity }: MapNodesProps): ReactElement {
  if (detail === "nodes") {
    return (
      <div className="map-squares">
        {nodes.map((node) => (
          <NodeSquare key={node.name} node={node} allocation={capacity?.nodes.get(node.name)} />
        ))}
      </div>
    );
  }
  return (
    <div className="section">
      {nodes.map((node) => (
        <NodeBox key={node.name} node={node} allocation={capacity?.nodes.get(node.name)} hasNames={detail === "names"} />
      ))}
    </div>
  );
}

export function MapLegend({ detail }: { detail: Detail }): ReactElement {
  const nodeStates: Health[] = [
    { text: "ready", tone: "success" },
    { text: "is full, or has pods that are not ready", tone: "warning" },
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
