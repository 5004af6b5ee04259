import type { ReactElement } from "react";
import { useCan } from "../access/rights";
import { EVENTS, PODS, type Resource } from "../api/resources";
import type { Event, KubeObject } from "../api/types";
import { describe } from "../describe/describe";
import { type FactList, Facts, hasFacts } from "../describe/Facts";
import { listAt } from "../lib/json";
import { cellText, serverColumns } from "../lists/rows";
import { TableSection } from "../lists/TableSection";
import { useObjects, useTable } from "../live/hooks";
import { eventCount, eventsOf, eventsSource, lastSeen } from "../pods/events";
import { podsOf } from "../pods/podsOf";
import { useOwnerFilter } from "../pods/useOwnPods";
import { Age, useTimedText } from "../ui/Age";
import { SmallTable } from "../ui/SmallTable";
import { WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import { Section } from "../ui/View";
import { ConditionTable } from "./Conditions";
import { Metadata } from "./Metadata";

const MAX_EVENTS = 100;
/** The metadata has these already. */
const REPEATED_COLUMNS = ["Name", "Age", "Created At"];

function EventTable({ events }: { events: Event[] }): ReactElement {
  if (events.length === 0) {
    return <p className="subtle">There are no recent events.</p>;
  }
  return (
    <SmallTable
      label="Events"
      rows={events.slice(0, MAX_EVENTS)}
      rowKey={({ metadata }) => `${metadata.namespace}/${metadata.name}`}
      mainColumn="Message"
      columns={{
        "Last seen": (event) => <Age time={lastSeen(event)} suffix=" ago" />,
        Type: (event) => <Status text={event.type ?? "Normal"} />,
        Reason: (event) => event.reason,
        Message: (event) => event.message,
        From: (event) => event.source?.component ?? event.reportingComponent,
        Count: eventCount,
      }}
    />
  );
}

function Events({ object }: { object: KubeObject }): ReactElement {
  const events = useObjects(eventsSource(object));
  return (
    <Section title="Events">
      <WhenLoaded loaded={events}>{(data) => <EventTable events={eventsOf(object, data)} />}</WhenLoaded>
    </Section>
  );
}

function TimedText({ text }: { text: (now: number) => string }): string {
  return useTimedText(text);
}

/** What `kubectl get -o wide` prints for the object. */
function useColumnFacts(resource: Resource, { metadata: { namespace, name } }: KubeObject): FactList {
  const table = useTable({ resource, namespace, name }).data;
  const row = table?.items[0];
  const facts = new Map<string, ReactElement>();
  for (const column of serverColumns(table?.columns ?? [])) {
    if (row && column.text(row) && !REPEATED_COLUMNS.includes(column.name)) {
      facts.set(column.name, <TimedText text={(now) => cellText(row, column, now)} />);
    }
  }
  return Object.fromEntries(facts);
}

export function OverviewTab({ resource, object }: { resource: Resource; object: KubeObject }): ReactElement {
  const pods = podsOf(object);
  const maySeePods = useCan({ verb: "list", resource: PODS, namespace: pods?.namespace });
  const isOwnPod = useOwnerFilter(object);
  const maySeeEvents = useCan({ verb: "list", resource: EVENTS, namespace: object.metadata.namespace });
  const { summary, leading, sections } = describe(object, useColumnFacts(resource, object));
  const conditions = listAt(object, "status.conditions");
  return (
    <div className="overview stack">
      <div className="columns">
        {hasFacts(summary) && (
          <Section title="Summary">
            <Facts facts={summary} />
          </Section>
        )}
        <Section title="Metadata">
          <Metadata resource={resource} object={object} />
        </Section>
      </div>
      {leading}
      {pods && maySeePods && isOwnPod && <TableSection source={pods} isShown={isOwnPod} />}
      {sections}
      {conditions.length > 0 && (
        <Section title="Conditions">
          <ConditionTable conditions={conditions} />
        </Section>
      )}
      {maySeeEvents && <Events object={object} />}
    </div>
  );
}
