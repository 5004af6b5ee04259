import { Label, Title } from "@patternfly/react-core";
import { CrownIcon, ServerIcon } from "@patternfly/react-icons";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { NODES, withQuery } from "../api/resources";
import type { ClusterCapacity } from "../capacity/hooks";
import { describeSpare } from "../capacity/load";
import { Meters } from "../capacity/Meter";
import { isZoneDown } from "../cluster/outage";
import { RiskList } from "../cluster/RiskList";
import { type MapZone, type RaftGroup, type ZoneLink, type ZoneRisks, zoneTitle } from "../cluster/reports";
import { counted, formatCount } from "../lib/format";
import { Age } from "../ui/Age";
import { listAddress } from "../ui/addresses";
import { Status, StatusLabel } from "../ui/Status";
import { toneOf } from "../ui/tone";
import { EvacuateButton } from "./EvacuateButton";
import { MapNodes } from "./MapNodes";
import { type Detail, totalsOf } from "./totals";

const ZONE_LABEL = "topology.kubernetes.io/zone";

function Master({ name, raft }: { name: string; raft: RaftGroup | undefined }): ReactElement {
  if (raft?.members.some((member) => member.name === name && !member.answers)) {
    return <Label status="danger" variant="outline">{`${name} is not responding`}</Label>;
  }
  if (raft?.leader === name) {
    return <Label color="blue" icon={<CrownIcon />}>{`${name} leads`}</Label>;
  }
  return (
    <Label variant="outline" icon={<ServerIcon />}>
      {name}
    </Label>
  );
}

function describeLink({ zone, lossPercent, roundTripMillis }: ZoneLink): string {
  return `${roundTripMillis} ms to ${zone}${lossPercent > 0 ? ` with ${lossPercent}% loss` : ""}`;
}

interface ZoneCardProps {
  zone: MapZone;
  detail: Detail;
  raft: RaftGroup | undefined;
  risks: ZoneRisks | undefined;
  capacity: ClusterCapacity | undefined;
  mayDrill: boolean;
}

export function ZoneCard({ zone, detail, raft, risks, capacity, mayDrill }: ZoneCardProps): ReactElement {
  const title = zoneTitle(zone.name);
  const totals = totalsOf(zone.nodes);
  const allocation = capacity?.zones.get(zone.name);
  const isDown = isZoneDown(zone.state);
  const labels = zone.name ? `${ZONE_LABEL}=${zone.name}` : `!${ZONE_LABEL}`;
  return (
    <section aria-label={title} className={`map-zone tone-${toneOf(zone.state ?? "")} ${isDown ? "is-down" : ""}`}>
      <div>
        <div className="row spread">
          <Title headingLevel="h2">{title}</Title>
          <span className="row subtle">
            {zone.since && (
              <span>
                for <Age time={zone.since} />
              </span>
            )}
            {zone.state && <StatusLabel text={zone.state} />}
          </span>
        </div>
        <p className="subtle">
          <Link to={listAddress(NODES, undefined, { labels })}>
            {formatCount(totals.readyNodes)} of {counted(totals.nodes, "node")}
          </Link>{" "}
          and {formatCount(totals.ready)} of {counted(totals.pods, "pod")} ready
        </p>
        {zone.links.length > 0 && <p className="subtle">{zone.links.map(describeLink).join(", ")}</p>}
        {zone.evacuation && (
          <p>
            <Label status="warning">Evacuated</Label> {zone.evacuation}.
          </p>
        )}
      </div>
      <div className="row spread">
        <div className="row">
          {zone.masters.map((name) => (
            <Master key={name} name={name} raft={raft} />
          ))}
          {zone.masters.length === 0 && <span className="subtle">No master</span>}
        </div>
        {zone.name && zone.state && (!isDown || zone.evacuation) && <EvacuateButton zone={zone} />}
      </div>
      {allocation && <Meters allocation={allocation} />}
      <MapNodes nodes={zone.nodes} detail={detail} capacity={capacity} />
      {risks && (
        <div className="section map-risks">
          <div className="row spread">
            <Title headingLevel="h3" size="md">
              {isDown ? "Without this zone" : "If this zone is lost"}
            </Title>
            {mayDrill && zone.name && !isDown && (
              <Link to={withQuery("/drills", { start: zone.name })} aria-label={`Try it in a drill of ${title}`}>
                Try it in a drill
              </Link>
            )}
          </div>
          {allocation && <Status {...describeSpare(allocation.spareIfLost)} />}
          <RiskList zone={risks} />
        </div>
      )}
    </section>
  );
}
