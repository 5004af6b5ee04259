// The first page: the zones with their masters, nodes and pods.

import { Alert } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan } from "../access/rights";
import { NODES, PODS } from "../api/resources";
import type { Loaded } from "../api/types";
import { type ClusterCapacity, useClusterCapacity } from "../capacity/hooks";
import { isAnyFull } from "../capacity/load";
import { isZoneDown } from "../cluster/outage";
import { type ClusterMap, type RaftGroup, useRaftGroup, useRisks } from "../cluster/reports";
import { DRILLS, isCutting, ZONES } from "../drills/drill";
import { StopButton } from "../drills/StopButton";
import { formatCount } from "../lib/format";
import { useObjects } from "../live/hooks";
import { listAddress, NEEDS_ATTENTION } from "../ui/addresses";
import { type Figure, Figures } from "../ui/Figures";
import { Empty, WhenLoaded } from "../ui/States";
import type { Tone } from "../ui/tone";
import { View } from "../ui/View";
import { MapLegend } from "./MapNodes";
import { detailFor, type Totals, totalsOf } from "./totals";
import { ZoneCard } from "./ZoneCard";
import "./map.css";

/** If not all are well, the figure links to those that are not. */
function share(label: string, part: number, all: number, troubleAddress: string, tone: Tone): Figure {
  const text = `${formatCount(part)} of ${formatCount(all)}`;
  return part === all ? { label, value: text, tone: "success" } : { label, value: <Link to={troubleAddress}>{text}</Link>, tone };
}

/** A number that should be zero. */
function troubleCount(label: string, count: number, address: string): Figure {
  return count === 0
    ? { label, value: 0, tone: "success" }
    : { label, value: <Link to={address}>{formatCount(count)}</Link>, tone: "warning" };
}

function figuresOf(
  map: ClusterMap,
  totals: Totals,
  raft: RaftGroup | undefined,
  capacity: ClusterCapacity | undefined,
): Figure[] {
  const figures: Figure[] = [];
  const zones = map.zones.filter((zone) => zone.state !== null);
  const trouble = { state: NEEDS_ATTENTION };
  if (zones.length > 0) {
    const healthy = zones.filter(({ state }) => state === "Healthy");
    const isAnyDown = zones.some(({ state }) => isZoneDown(state));
    figures.push(share("Zones healthy", healthy.length, zones.length, listAddress(ZONES), isAnyDown ? "danger" : "warning"));
  }
  if (raft) {
    const responding = raft.members.filter((member) => member.answers);
    figures.push(share("Masters responding", responding.length, raft.members.length, "/raft", "danger"));
  }
  figures.push(share("Nodes ready", totals.readyNodes, totals.nodes, listAddress(NODES, undefined, trouble), "danger"));
  if (capacity) {
    const full = [...capacity.nodes.values()].filter((node) => isAnyFull(node, node.usage));
    figures.push(troubleCount("Full nodes", full.length, listAddress(NODES, undefined, { order: "-CPU" })));
  }
  const pods = totals.pods - totals.terminating + map.unscheduled;
  figures.push(
    share("Pods ready", totals.ready, pods, listAddress(PODS, "", trouble), totals.failing > 0 ? "danger" : "warning"),
  );
  figures.push(troubleCount("Pods without a node", map.unscheduled, listAddress(PODS, "", { fields: "spec.nodeName=" })));
  return figures;
}

function RunningDrill(): ReactElement | null {
  const mayList = useCan({ verb: "list", resource: DRILLS });
  const drill = useObjects(mayList ? { resource: DRILLS } : null).data?.find(isCutting);
  if (!drill) {
    return null;
  }
  return (
    <Alert variant="warning" isInline component="p" title={`A drill has cut ${drill.spec.zone} off.`}>
      <div className="row">
        <StopButton drill={drill} />
        <Link to={`/drills/${drill.metadata.name}`}>See its report</Link>
      </div>
    </Alert>
  );
}

function Zones({ map }: { map: ClusterMap }): ReactElement {
  const raft = useRaftGroup().data;
  const risks = useRisks().data;
  const capacity = useClusterCapacity();
  const mayDrill = useCan({ verb: "create", resource: DRILLS }) ?? false;
  const totals = totalsOf(map.zones.flatMap((zone) => zone.nodes));
  const detail = detailFor(totals);
  return (
    <>
      <Figures figures={figuresOf(map, totals, raft, capacity)} />
      <div className="map-zones">
        {map.zones.map((zone) => (
          <ZoneCard
            key={zone.name}
            zone={zone}
            detail={detail}
            raft={raft}
            risks={risks?.find((found) => found.zone === zone.name)}
            capacity={capacity}
            mayDrill={mayDrill}
          />
        ))}
      </div>
      {totals.nodes === 0 ? <Empty title="The cluster has no nodes yet" /> : <MapLegend detail={detail} />}
    </>
  );
}

export function MapPage({ map }: { map: Loaded<ClusterMap> }): ReactElement {
  return (
    <View title="Map">
      <RunningDrill />
      <WhenLoaded loaded={map}>{(data) => <Zones map={data} />}</WhenLoaded>
    </View>
  );
}
