import { useCan } from "../access/rights";
import { EVENTS } from "../api/resources";
import type { Event, KubeObject } from "../api/types";
import { useObjects } from "../live/hooks";
import { eventsOf, eventsSource } from "./events";

/** Newest first. There are none while they load, or if the user may not list them. */
export function useEventsOf(object: KubeObject | undefined): Event[] {
  const mayList = useCan({ verb: "list", resource: EVENTS, namespace: object?.metadata.namespace });
  const events = useObjects(object && mayList ? eventsSource(object) : null).data;
  return object && events ? eventsOf(object, events) : [];
}
