// The seconds of an incident, in words. No I/O.

import type { Incident, IncidentSecond, ZoneSecond, ZoneState } from "../cluster/reports";
import { counted } from "../lib/format";
import { type Tone, toneOf } from "../ui/tone";

/** How much later than another one a master may notice the same incident. */
const MAX_VIEW_DELAY_SECONDS = 2;

export interface Change {
  time: string;
  /** Counted from the beginning of the incident. */
  second: number;
  text: string;
  tone: Tone;
}

type Sentence = Pick<Change, "text" | "tone">;

const STATE_WORDS: Record<ZoneState, string> = {
  Healthy: "is healthy",
  Degraded: "is degraded: some nodes are not ready",
  Unreachable: "is unreachable: no node sends heartbeats",
  Lost: "is lost: the other zones confirm that its machines are gone",
  Recovering: "is back, and pods will move there",
};

export function secondOf(incident: Incident, time: string): number {
  // The sum turns -0 into 0.
  return Math.round((Date.parse(time) - Date.parse(incident.began)) / 1000) + 0;
}

function subjectOf(zone: ZoneSecond): string {
  return zone.name || "The group of nodes without a zone";
}

function leaderChanges(before: IncidentSecond, after: IncidentSecond): Sentence[] {
  if (after.leader === null) {
    return before.leader === null
      ? []
      : [{ text: `${before.leader} is no longer the leader, and no new leader is elected yet.`, tone: "danger" }];
  }
  if (after.leader === before.leader) {
    return after.term === before.term ? [] : [{ text: `${after.leader} is elected again, in term ${after.term}.`, tone: "info" }];
  }
  const verb = before.leader === null ? "becomes the leader" : `takes over from ${before.leader}`;
  return [{ text: `${after.leader} ${verb}, in term ${after.term}.`, tone: "success" }];
}

function zoneStateChanges(before: ZoneSecond | undefined, after: ZoneSecond): Sentence[] {
  return before?.state === after.state
    ? []
    : [{ text: `${subjectOf(after)} ${STATE_WORDS[after.state]}.`, tone: toneOf(after.state) }];
}

function zoneChanges(before: ZoneSecond | undefined, after: ZoneSecond): Sentence[] {
  const name = subjectOf(after);
  const sentences = zoneStateChanges(before, after);
  if (before && before.readyNodes !== after.readyNodes) {
    const tone = after.readyNodes < before.readyNodes ? "warning" : "success";
    sentences.push({ text: `${name} has ${after.readyNodes} of ${counted(after.nodes, "node")} ready.`, tone });
  }
  if (before && before.pods !== after.pods) {
    const difference = `${Math.abs(after.pods - before.pods)} ${after.pods > before.pods ? "more" : "fewer"}`;
    sentences.push({ text: `${name} has ${counted(after.pods, "pod")}, ${difference}.`, tone: "neutral" });
  }
  return sentences;
}

export function leaderChangesOf(incident: Incident): Change[] {
  return changesOf(incident, () => []);
}

/** Only the changes of the leader, and of the zones' states. */
export function outagesOf(incident: Incident): Change[] {
  return changesOf(incident, zoneStateChanges);
}

export function changesOf(incident: Incident, changesInZone = zoneChanges): Change[] {
  return incident.seconds.flatMap((after, index) => {
    const before = incident.seconds[index - 1];
    if (!before) {
      return [];
    }
    const inZones = after.zones.flatMap((zone) =>
      changesInZone(
        before.zones.find(({ name }) => name === zone.name),
        zone,
      ),
    );
    const when = { time: after.time, second: secondOf(incident, after.time) };
    return [...leaderChanges(before, after), ...inZones].map((sentence) => ({ ...when, ...sentence }));
  });
}

/**
 * While an incident goes on, each master has its own view of it, and requests may reach different masters. This keeps the view that
 * is shown, unless the new one is of a later incident, or goes further without missing the beginning.
 */
export function chooseView(shown: Incident | null | undefined, received: Incident | null): Incident | null {
  if (!shown || !received) {
    return received ?? shown ?? null;
  }
  const endOf = (incident: Incident): number => Date.parse(incident.seconds.at(-1)?.time ?? incident.began);
  const isLaterIncident = Date.parse(received.began) > endOf(shown);
  const isEarlierIncident = endOf(received) < Date.parse(shown.began);
  const hasBeginning = secondOf(shown, received.began) <= MAX_VIEW_DELAY_SECONDS;
  const goesFurther = !isEarlierIncident && (received.isOver || endOf(received) > endOf(shown));
  return isLaterIncident || (hasBeginning && goesFurther) ? received : shown;
}

export function zoneNames(incident: Incident): string[] {
  return [...new Set(incident.seconds.flatMap((second) => second.zones.map((zone) => zone.name)))].sort();
}
