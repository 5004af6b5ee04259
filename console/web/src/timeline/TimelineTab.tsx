// What has happened to a workload, newest first.

import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan, useMayList } from "../access/rights";
import { CRON_JOBS, EVENTS, isKind, JOBS, PODS, pluralTitle } from "../api/resources";
import type { Event, KubeObject, Pod } from "../api/types";
import { useIncident } from "../cluster/reports";
import { compareText, formatCount, formatDate } from "../lib/format";
import { useObjectLists, useObjects } from "../live/hooks";
import type { Source } from "../live/LiveList";
import { lastSeen } from "../pods/events";
import { podsOf } from "../pods/podsOf";
import { Age } from "../ui/Age";
import { Toggle } from "../ui/Inputs";
import { ObjectLink } from "../ui/ObjectLink";
import { Loading, Problem } from "../ui/States";
import { useSwitchParameter } from "../ui/useParameter";
import { newestFirst } from "../workloads/diagnosis";
import { ownedBy } from "../workloads/owners";
import { revisionsOf, revisionsSource } from "../workloads/revisions";
import { ChangeList } from "./ChangeList";
import {
  type Entry,
  eventEntry,
  eventsAbout,
  jobEntries,
  newestEntriesFirst,
  outageEntries,
  restartEntries,
  revisionEntries,
} from "./entries";
import "./timeline.css";

/** Of events and restarts. Revisions and incidents are always shown. */
const MAX_FREQUENT_ENTRIES = 200;
const INCIDENT_INTERVAL_MS = 10_000;

/** The events of objects without a namespace are in `default`. */
const ZONE_EVENTS = { resource: EVENTS, namespace: "default", fieldSelector: "involvedObject.kind=Zone" };

function sourcesFor(workload: KubeObject): Source[] {
  const { namespace } = workload.metadata;
  const events = { resource: EVENTS, namespace };
  if (isKind(workload, CRON_JOBS)) {
    return [{ resource: JOBS, namespace }, { resource: PODS, namespace, labelSelector: "job-name" }, events];
  }
  return [revisionsSource(workload), podsOf(workload), events].filter((source) => source !== null);
}

function entriesOf(workload: KubeObject, objects: KubeObject[]): Entry[] {
  const owned = ownedBy(workload, objects).filter(({ kind }) => kind !== PODS.kind);
  const allPods = objects.filter((object): object is Pod => isKind(object, PODS));
  const pods = [workload, ...owned].flatMap((owner) => ownedBy(owner, allPods));
  const family = [workload, ...owned.filter(({ kind }) => kind !== "ControllerRevision"), ...pods];
  const events = eventsAbout(
    family,
    objects.filter((object): object is Event => isKind(object, EVENTS)),
  );
  events.sort(
    (left, right) => compareText(lastSeen(left), lastSeen(right)) || compareText(left.metadata.name, right.metadata.name),
  );
  const versions = isKind(workload, CRON_JOBS)
    ? jobEntries(owned.sort(newestFirst).reverse())
    : revisionEntries(revisionsOf(workload, owned), events);
  return [...versions, ...pods.flatMap(restartEntries), ...events.map(eventEntry)];
}

function EntryItem({ entry, namespace }: { entry: Entry; namespace: string | undefined }): ReactElement {
  const { time, isTimeUnknown, source, title, tone, text, subject, changes } = entry;
  return (
    <li className={`tone-${tone}`}>
      <div className="subtle">
        {isTimeUnknown ? `After ${formatDate(time)}` : <Age time={time} suffix={` ago, ${formatDate(time)}`} />}
      </div>
      <div>
        <p className="row">
          <strong>{title}</strong>
          {subject && <ObjectLink {...subject} namespace={namespace} />}
          {source === "Incident" && !subject && <Link to="/incident">See the incident</Link>}
        </p>
        {text && <p>{text}</p>}
        {changes && changes.length > 0 && <ChangeList changes={changes} />}
      </div>
    </li>
  );
}

export function TimelineTab({ workload }: { workload: KubeObject }): ReactElement {
  const { namespace, creationTimestamp = "" } = workload.metadata;
  const [hasRoutine, setRoutine] = useSwitchParameter("routine");
  const mayList = useMayList(namespace);
  const wanted = sourcesFor(workload);
  const lists = useObjectLists(wanted.filter(({ resource }) => mayList?.(resource)));
  const incident = useIncident(INCIDENT_INTERVAL_MS).data;
  const maySeeZoneEvents = useCan({ verb: "list", ...ZONE_EVENTS });
  const zoneEvents = useObjects(maySeeZoneEvents ? ZONE_EVENTS : null).data ?? [];
  if (!mayList || lists.some(({ data, error }) => !data && !error)) {
    return <Loading />;
  }

  const outages = outageEntries(zoneEvents, incident).filter(({ time }) => Date.parse(time) >= Date.parse(creationTimestamp));
  const own = entriesOf(
    workload,
    lists.flatMap(({ data }) => data?.items ?? []),
  );
  const entries = newestEntriesFirst([...own, ...outages]).filter(({ isRoutine }) => hasRoutine || !isRoutine);
  const omitted = new Set(entries.filter(({ source }) => source === "Event" || source === "Restart").slice(MAX_FREQUENT_ENTRIES));
  const forbidden = wanted.filter(({ resource }) => !mayList(resource)).map(({ resource }) => pluralTitle(resource));
  return (
    <>
      <Toggle label="Show routine events, such as the start of each pod" value={hasRoutine} onChange={setRoutine} />
      <Problem error={lists.find(({ error }) => error)?.error} />
      <ol className="timeline" aria-label="Timeline">
        {entries.map((entry) => !omitted.has(entry) && <EntryItem key={entry.id} entry={entry} namespace={namespace} />)}
      </ol>
      <p className="subtle">
        {omitted.size > 0 && `${formatCount(omitted.size)} older events and restarts are not shown. `}
        {forbidden.length > 0 && `Your roles do not allow you to list ${forbidden.join(" or ")}, so parts are missing. `}
        The cluster keeps events for a limited time, the last restart of each container, and the last incident.
      </p>
    </>
  );
}
