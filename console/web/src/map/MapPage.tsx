// The first page: the zones with their masters, nodes and pods.

import { Alert } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan } from "../access/rights";
import { PODS } from "../api/resources";
import type { Loaded } from "../api/types";
import { type ClusterMap, type RaftGroup, useRaftGroup, useRisks } from "../cluster/reports";
import { DRILLS, isCutting } from "../drills/drill";
import { StopButton } from "../drills/StopButton";
import { formatCount } from "../lib/format";
import { useObjects } from "../live/hooks";
import { listAddress } from "../ui/addresses";
import { type Figure, Figures } from "../ui/Figures";
import { Empty, WhenLoaded } from "../ui/States";
import { View } from "../ui/View";
import { MapLegend } from "./MapNodes";
import { detailFor, type Totals, totalsOf } from "./totals";
import { ZoneCard } from "./ZoneCard";
import "./map.css";

function share(label: string, part: number, all: number): Figure {
  return { label, value: `${formatCount(part)} of ${formatCount(all)}`, tone: part === all ? "success" : "warning" };
}

function figuresOf(map: ClusterMap, totals: Totals, raft: RaftGroup | undefined): Figure[] {
  const figures: Figure[] = [];
  const zones = map.zones.filter((zone) => zone.state !== null);
  if (zones.length > 0) {
    figures.push(share("Zones healthy", zones.filter((zone) => zone.state === "Healthy").length, zones.length));
  }
  if (raft) {
    figures.push(share("Masters responding", raft.members.filter((member) => member.answers).length, raft.members.length));
  }
  const waiting = <Link to={listAddress(PODS, "", { fields: "spec.nodeName=" })}>{formatCount(map.unscheduled)}</Link>;
  return [
    ...figures,
    share("Nodes ready", totals.readyNodes, totals.nodes),
    share("Pods ready", totals.ready, totals.pods - totals.terminating),
    { label: "Pods without a node", value: map.unscheduled > 0 ? waiting : 0, tone: map.unscheduled > 0 ? "warning" : "success" },
  ];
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
  const mayDrill = useCan({ verb: "create", resource: DRILLS }) ?? false;
  const totals = totalsOf(map.zones.flatMap((zone) => zone.nodes));
  const detail = detailFor(totals);
  return (
    <>
      <Figures figures={figuresOf(map, totals, raft)} />
      <div className="map-zones">
        {map.zones.map((zone) => (
          <ZoneCard
            key={zone.name}
            zone={zone}
            detail={detail}
            raft={raft}
            risks={risks?.find((found) => found.zone === zone.name)}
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
