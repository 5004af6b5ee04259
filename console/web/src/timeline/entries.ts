// The history of a workload, put together from what the cluster stores. No I/O.

import { groupKind } from "../api/selectors";
import type { Event, KubeObject, Pod } from "../api/types";
import type { Incident } from "../cluster/reports";
import { type Change, leaderChangesOf, outagesOf } from "../incident/timeline";
import { counted } from "../lib/format";
import { containersOf } from "../pods/containers";
import { eventCount, lastSeen } from "../pods/events";
import type { Tone } from "../ui/tone";
import { workloadHealth } from "../workloads/health";
import type { Revision } from "../workloads/revisions";
import { type FieldChange, fieldChanges } from "./changes";

/** The server cuts a prefix to this length before it adds five characters. */
const MAX_NAME_PREFIX_CHARACTERS = 58;

export interface Entry {
  id: string;
  time: string;
  /** Set if the cluster has not recorded the time, but only that it was later than this. */
  isTimeUnknown?: boolean;
  source: "Revision" | "Job" | "Event" | "Restart" | "Incident";
  title: string;
  tone: Tone;
  text?: string;
  subject?: { apiVersion: string; kind: string; name: string };
  changes?: FieldChange[];
  /** An event that every pod has, such as its start. */
  isRoutine?: boolean;
}

/** When a Deployment last scaled this ReplicaSet up from nothing, if the event still exists. */
function reuseTime(revision: Revision, events: Event[], notBefore: string): string | undefined {
  const times = events
    .filter(({ message }) => message?.startsWith(`Scaled up replica set ${revision.name} from 0 `))
    .map(lastSeen);
  return times.findLast((time) => time >= notBefore);
}

/** Takes the revisions newest first, and the workload's own events oldest first. */
export function revisionEntries(revisions: Revision[], events: Event[]): Entry[] {
  // A template that was used again keeps its object, so its first use is a revision too.
  const uses = revisions.flatMap((revision) =>
    [...revision.formerNumbers, revision.number].map((number) => ({ number, revision })),
  );
  uses.sort((left, right) => left.number - right.number);
  const entries: Entry[] = [];
  for (const [index, { number, revision }] of uses.entries()) {
    const previous = uses[index - 1];
    const notBefore = entries.at(-1)?.time ?? "";
    const created = revision.created ?? "";
    const firstNumber = revision.formerNumbers[0] ?? number;
    const isReused = firstNumber < number || created < notBefore;
    const isLatestUse = number === revision.number;
    const time = isReused ? isLatestUse && reuseTime(revision, events, notBefore) : created;
    const remarks = [isLatestUse && revision.cause];
    if (isReused) {
      remarks.push(firstNumber < number ? `Back to the template of revision ${firstNumber}.` : "Back to an earlier template.");
    }
    if (!previous) {
      remarks.push(`Images: ${revision.images.join(", ")}`);
    } else if (previous.number !== number - 1) {
      remarks.push(`Compared with revision ${previous.number}, because those between are no longer stored.`);
    }
    entries.push({
      id: `revision ${number}`,
      time: time || notBefore,
      isTimeUnknown: !time,
      source: "Revision",
      title: `Revision ${number}${index === uses.length - 1 ? " (current)" : ""}`,
      tone: "info",
      text: remarks.filter(Boolean).join(" "),
      changes: previous && fieldChanges(previous.revision.template, revision.template),
    });
  }
  return entries;
}

/** A CronJob keeps no revisions, but each of its Jobs has a copy of the template. Takes the Jobs oldest first. */
export function jobEntries(jobs: (KubeObject & { spec?: { template?: { spec?: unknown } } })[]): Entry[] {
  return jobs.map((job, index) => {
    const { apiVersion, kind, metadata } = job;
    const previous = jobs[index - 1];
    const health = workloadHealth(job);
    return {
      id: `job ${metadata.uid}`,
      time: metadata.creationTimestamp ?? "",
      source: "Job",
      title: health?.text ?? "",
      tone: health?.tone ?? "neutral",
      subject: { apiVersion, kind, name: metadata.name },
      changes: previous && fieldChanges(previous.spec?.template?.spec, job.spec?.template?.spec, "spec"),
    };
  });
}

/** Whether this owner would give a pod this name. That also finds the events of pods that are gone. */
function isPodNameOf(owner: KubeObject, podName: string): boolean {
  const prefix = `${owner.metadata.name}-`;
  if (owner.kind === "StatefulSet") {
    return podName.startsWith(prefix) && /^\d+$/.test(podName.slice(prefix.length));
  }
  const stem = podName.slice(0, -5);
  const isIndexed = owner.kind === "Job" && stem.startsWith(prefix) && /^\d+-$/.test(stem.slice(prefix.length));
  return isIndexed || stem === prefix.slice(0, MAX_NAME_PREFIX_CHARACTERS);
}

/** `family` is the workload with its ReplicaSets or Jobs, and its pods. */
export function eventsAbout(family: KubeObject[], events: Event[]): Event[] {
  const uids = new Set(family.map(({ metadata }) => metadata.uid));
  const podOwners = family.filter((object) => !["/Pod", "apps/Deployment", "batch/CronJob"].includes(groupKind(object)));
  return events.filter(({ involvedObject: { uid, kind, name = "" } }) => {
    return uids.has(uid) || (kind === "Pod" && podOwners.some((owner) => isPodNameOf(owner, name)));
  });
}

const ROUTINE_REASONS = ["Scheduled", "Pulling", "Pulled", "Created", "Started", "SuccessfulCreate", "SuccessfulDelete"];

export function eventEntry(event: Event): Entry {
  const { apiVersion = "v1", kind = "", name = "" } = event.involvedObject;
  const count = eventCount(event);
  return {
    id: `event ${event.metadata.name}`,
    time: lastSeen(event),
    source: "Event",
    title: `${event.reason ?? "Event"}${count > 1 ? `, ${counted(count, "time")}` : ""}`,
    tone: event.type === "Warning" ? "warning" : "neutral",
    text: event.message,
    subject: { apiVersion, kind, name },
    isRoutine:
      event.type !== "Warning" &&
      (ROUTINE_REASONS.includes(event.reason ?? "") || /^Stopping container/.test(event.message ?? "")),
  };
}

/** A pod records only the last end of each container. */
export function restartEntries(pod: Pod): Entry[] {
  const entries: Entry[] = [];
  for (const { name, status } of containersOf(pod)) {
    const end = status?.lastState?.terminated;
    if (end?.finishedAt) {
      entries.push({
        id: `restart ${pod.metadata.uid} ${name}`,
        time: end.finishedAt,
        source: "Restart",
        title: `The container ${name} exited with code ${end.exitCode}${end.reason ? ` (${end.reason})` : ""}`,
        tone: "danger",
        text: `It has had ${counted(status?.restartCount ?? 0, "restart")}.`,
        subject: { apiVersion: "v1", kind: "Pod", name: pod.metadata.name },
      });
    }
  }
  return entries;
}

const ZONE_DOWN_REASONS = ["ZoneLost", "ZoneUnreachable"];

/** Takes the events of the zones, and the last incident. That adds the changes of leader, and outlives the events. */
export function outageEntries(zoneEvents: Event[], incident: Incident | null | undefined): Entry[] {
  const entries = zoneEvents.map((event): Entry => {
    const entry = eventEntry(event);
    return { ...entry, source: "Incident", tone: ZONE_DOWN_REASONS.includes(event.reason ?? "") ? "danger" : entry.tone };
  });
  if (incident) {
    const hasEvents = zoneEvents.some((event) => Date.parse(lastSeen(event)) >= Date.parse(incident.began));
    entries.push(...incidentEntries(hasEvents ? leaderChangesOf(incident) : outagesOf(incident)));
  }
  return entries;
}

function incidentEntries(changes: Change[]): Entry[] {
  return changes.map(({ time, text, tone }) => ({
    id: `incident ${time} ${text}`,
    time,
    source: "Incident",
    title: text,
    tone,
  }));
}

/** Of entries with the same time, the one that was given later comes first. */
export function newestEntriesFirst(entries: Entry[]): Entry[] {
  return entries.toReversed().sort((left, right) => Date.parse(right.time) - Date.parse(left.time));
}
