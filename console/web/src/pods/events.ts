import { EVENTS } from "../api/resources";
import { fieldEquals } from "../api/selectors";
import type { Event, KubeObject } from "../api/types";
import { compareText } from "../lib/format";
import type { Source } from "../live/LiveList";

export function eventsSource({ kind, metadata }: KubeObject): Source<Event> {
  const fields = [fieldEquals("involvedObject.kind", kind), fieldEquals("involvedObject.name", metadata.name)];
  return { resource: EVENTS, namespace: metadata.namespace, fieldSelector: fields.join() };
}

export function lastSeen(event: Event): string {
  return event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? "";
}

export function eventCount(event: Event): number {
  return event.series?.count ?? event.count ?? 1;
}

/** Newest first, without those of an earlier object with the same name. Events of a node may have its name as the UID. */
export function eventsOf({ metadata }: KubeObject, events: Event[]): Event[] {
  const own = events.filter(({ involvedObject: { uid } }) => !uid || uid === metadata.uid || uid === metadata.name);
  return own.sort(
    (left, right) => compareText(lastSeen(right), lastSeen(left)) || compareText(right.metadata.name, left.metadata.name),
  );
}
