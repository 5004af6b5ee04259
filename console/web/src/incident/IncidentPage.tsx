// The last fail-over or outage, second by second.

import { CheckCircleIcon } from "@patternfly/react-icons";
import { type ReactElement, useMemo, useState } from "react";
import { type Incident, useIncident, zoneTitle } from "../cluster/reports";
import { formatClock, formatCount, formatDate } from "../lib/format";
import { runsOf } from "../lib/runs";
import { Plot } from "../plot/Plot";
import type { PlotData } from "../plot/samples";
import { Figures } from "../ui/Figures";
import { SmallTable } from "../ui/SmallTable";
import { Empty, WhenLoaded } from "../ui/States";
import { Status, StatusLabel } from "../ui/Status";
import { type Tone, toneOf } from "../ui/tone";
import { Section, View } from "../ui/View";
import { changesOf, chooseView, secondOf, zoneNames } from "./timeline";
import "./incident.css";

const NO_LEADER = "no leader";

interface StripProps {
  label: string;
  /** One for each of the seconds. */
  values: string[];
  seconds: number[];
  tone: (value: string) => Tone;
}

function Strip({ label, values, seconds, tone }: StripProps): ReactElement {
  return (
    <>
      <strong>{label}</strong>
      <ol className="strip" aria-label={label}>
        {runsOf(values).map(({ value, start, length }) => (
          <li
            key={start}
            className={`tone-${tone(value)}`}
            style={{ flexGrow: length }}
            title={`${value}: ${length} s from second ${seconds[start]}`}
          >
            <span>{value}</span>
          </li>
        ))}
      </ol>
    </>
  );
}

function plotsOf(incident: Incident): { entries: PlotData; pods: PlotData } {
  const times = incident.seconds.map(({ time }) => secondOf(incident, time));
  const podsIn = (name: string): (number | null)[] =>
    incident.seconds.map(({ zones }) => zones.find((zone) => zone.name === name)?.pods ?? null);
  return {
    entries: { times, series: [{ label: "Entries", values: incident.seconds.map(({ entries }) => entries) }] },
    pods: { times, series: zoneNames(incident).map((name) => ({ label: zoneTitle(name), values: podsIn(name) })) },
  };
}

function Timeline({ incident }: { incident: Incident }): ReactElement {
  const { entries, pods } = useMemo(() => plotsOf(incident), [incident]);
  const seconds = entries.times;
  const leaders = incident.seconds.map(({ leader }) => leader ?? NO_LEADER);
  const leaderless = leaders.filter((leader) => leader === NO_LEADER).length;
  const statesOf = (name: string): string[] =>
    incident.seconds.map(({ zones }) => zones.find((zone) => zone.name === name)?.state ?? "not known");
  return (
    <>
      <Figures
        figures={[
          { label: "Began", value: formatClock(incident.began) },
          { label: "Recorded for", value: `${seconds.at(-1) ?? 0} s` },
          { label: "Seconds without a leader", value: leaderless, tone: leaderless > 0 ? "warning" : "success" },
          { label: "Seen by", value: incident.observer },
        ]}
      />
      <div className="strips">
        <Strip label="Leader" values={leaders} seconds={seconds} tone={(leader) => (leader === NO_LEADER ? "danger" : "info")} />
        {zoneNames(incident).map((name) => (
          <Strip key={name} label={zoneTitle(name)} values={statesOf(name)} seconds={seconds} tone={toneOf} />
        ))}
        <span />
        <div className="row spread subtle">
          <span>{seconds[0]} s</span>
          <span>{seconds.at(-1)} s</span>
        </div>
      </div>
      <div className="columns">
        <Plot title="Log entries applied per second" data={entries} format={formatCount} minTop={5} isPerSecond />
        <Plot title="Pods in each zone" data={pods} format={formatCount} minTop={5} isPerSecond />
      </div>
      <Section title="What changed">
        <SmallTable
          label="Changes"
          rows={changesOf(incident)}
          rowKey={({ time, text }) => time + text}
          mainColumn="Change"
          columns={{
            Second: (change) => change.second,
            Time: (change) => formatClock(change.time),
            Change: (change) => <Status text={change.text} tone={change.tone} />,
          }}
        />
      </Section>
    </>
  );
}

export function IncidentPage(): ReactElement {
  const { data: received, error } = useIncident();
  const [found, setFound] = useState(received);
  const chosen = received === undefined ? undefined : chooseView(found, received);
  if (chosen !== found) {
    setFound(chosen);
  }
  return (
    <View
      title="Last incident"
      badge={found && <StatusLabel text={found.isOver ? "Ended" : "Ongoing"} tone={found.isOver ? "neutral" : "warning"} />}
      description={found && `The failover or outage that began on ${formatDate(found.began)}.`}
    >
      <WhenLoaded loaded={{ data: found, error }}>
        {(data) =>
          data ? (
            <Timeline incident={data} />
          ) : (
            <Empty title="No incident" icon={CheckCircleIcon}>
              The cluster has recorded no failovers or outages.
            </Empty>
          )
        }
      </WhenLoaded>
    </View>
  );
}
