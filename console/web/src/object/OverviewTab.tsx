import type { ReactElement } from "react";
import { useCan } from "../access/rights";
import { CONFIG_MAPS, EVENTS, isKind, PODS, type Resource, SECRETS } from "../api/resources";
import type { Event, KubeObject, Pod } from "../api/types";
import { listAt, textAt } from "../lib/json";
import { TableSection } from "../lists/TableSection";
import { useObjects } from "../live/hooks";
import { containerState, containersOf } from "../pods/containers";
import { eventsOf, eventsSource, lastSeen } from "../pods/events";
import { podsOf } from "../pods/podsOf";
import { Age } from "../ui/Age";
import { SmallTable } from "../ui/SmallTable";
import { WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import { conditionTone } from "../ui/tone";
import { Section } from "../ui/View";
import { DataSection } from "./DataSection";
import { Details } from "./Details";

const MAX_EVENTS = 100;

function Containers({ pod }: { pod: Pod }): ReactElement {
  return (
    <Section title="Containers">
      <SmallTable
        label="Containers"
        rows={containersOf(pod)}
        rowKey={({ name }) => name}
        columns={{
          Name: ({ name, role }) => (role === "main" ? name : `${name} (${role})`),
          Image: ({ image }) => image,
          State: (container) => <Status text={containerState(container)} />,
          Ready: ({ status }) => (status?.ready ? "yes" : "no"),
          Restarts: ({ status }) => status?.restartCount ?? 0,
          "Last exit code": ({ status }) => (status?.state?.terminated ?? status?.lastState?.terminated)?.exitCode ?? "–",
        }}
      />
    </Section>
  );
}

/** A custom object may have anything in this place, so only texts are taken from it. */
function Conditions({ object }: { object: KubeObject }): ReactElement | null {
  const conditions = listAt(object, "status.conditions").map((condition, index) => ({
    index,
    text: (field: string): string => textAt(condition, field) ?? "",
  }));
  if (conditions.length === 0) {
    return null;
  }
  return (
    <Section title="Conditions">
      <SmallTable
        label="Conditions"
        rows={conditions}
        rowKey={({ index }) => index}
        columns={{
          Type: ({ text }) => text("type"),
          Status: ({ text }) => <Status text={text("status")} tone={conditionTone(text("type"), text("status"))} />,
          Since: ({ text }) => <Age time={text("lastTransitionTime")} />,
          Reason: ({ text }) => text("reason"),
          Message: ({ text }) => text("message"),
        }}
      />
    </Section>
  );
}

function EventTable({ events }: { events: Event[] }): ReactElement {
  if (events.length === 0) {
    return <p className="subtle">There are no recent events.</p>;
  }
  return (
    <SmallTable
      label="Events"
      rows={events.slice(0, MAX_EVENTS)}
      rowKey={({ metadata }) => `${metadata.namespace}/${metadata.name}`}
      columns={{
        "Last seen": (event) => <Age time={lastSeen(event)} suffix=" ago" />,
        Type: (event) => <Status text={event.type ?? "Normal"} />,
        Reason: (event) => event.reason,
        Message: (event) => event.message,
        Count: (event) => event.series?.count ?? event.count ?? 1,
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

export function OverviewTab({ resource, object }: { resource: Resource; object: KubeObject }): ReactElement {
  const { namespace } = object.metadata;
  const maySeePods = useCan({ verb: "list", resource: PODS, namespace });
  const maySeeEvents = useCan({ verb: "list", resource: EVENTS, namespace });
  const pods = podsOf(object);
  return (
    <div className="overview stack">
      <Details resource={resource} object={object} />
      {isKind(object, PODS) && <Containers pod={object} />}
      {(isKind(object, SECRETS) || isKind(object, CONFIG_MAPS)) && <DataSection object={object} />}
      {pods && maySeePods && <TableSection source={pods} />}
      <Conditions object={object} />
      {maySeeEvents && <Events object={object} />}
    </div>
  );
}
