// Why a workload is not healthy, in one sentence. No I/O.

import type { Event, KubeObject, Pod } from "../api/types";
import { compareText, counted } from "../lib/format";
import { numberAt, textAt } from "../lib/json";
import { type Diagnosis, diagnose, say } from "../pods/diagnosis";
import { isTrouble } from "../ui/tone";
import { findCondition, podCounts, workloadHealth } from "./health";

const SEVERITIES: Diagnosis["severity"][] = ["danger", "warning", "info"];

export interface WorkloadEvidence {
  workload: KubeObject;
  /** The latest Job of a CronJob. For other kinds, it is the workload itself. */
  podOwner?: KubeObject;
  /** The workload's own events, newest first. */
  events: Event[];
  /** What is wrong with the pod that `worstPod` has chosen. */
  podDiagnosis: Diagnosis | null;
}

/** The pod that best explains the trouble: the one in the worst state, and among equals the newest. */
export function worstPod(pods: Pod[], now: number): Pod | undefined {
  const ranked: { pod: Pod; rank: number }[] = [];
  for (const pod of pods) {
    const diagnosis = diagnose({ pod, events: [], node: undefined, now });
    if (diagnosis) {
      ranked.push({ pod, rank: pod.metadata.deletionTimestamp ? SEVERITIES.length : SEVERITIES.indexOf(diagnosis.severity) });
    }
  }
  ranked.sort((left, right) => left.rank - right.rank || newestFirst(left.pod, right.pod));
  return ranked[0]?.pod;
}

export function newestFirst(left: KubeObject, right: KubeObject): number {
  return compareText(right.metadata.creationTimestamp ?? "", left.metadata.creationTimestamp ?? "");
}

/** The start of the sentence: what the user can see from outside. */
function symptom(workload: KubeObject, state: string): string {
  if (workload.kind === "CronJob") {
    return "The last run did not succeed";
  }
  if (workload.kind === "Job") {
    const failure = findCondition(workload, "Failed", "True") ?? findCondition(workload, "FailureTarget", "True");
    if (failure) {
      return `The Job has failed (${textAt(failure, "reason")})`;
    }
    const failed = numberAt(workload, "status.failed");
    return failed > 0 ? `The Job is retrying after ${counted(failed, "failed pod")}` : "The Job has no pod that is ready";
  }
  const { desired, ready, outdated } = podCounts(workload);
  if (ready > 0 && outdated > 0) {
    return `The rollout ${state === "Stalled" ? "has stalled with" : "still has"} ${counted(outdated, "old pod")} to replace`;
  }
  return `${ready} of ${counted(desired, "pod")} ${desired === 1 ? "is" : "are"} ready`;
}

/** Why the controller cannot create pods, such as an exceeded quota. */
function creationFailure({ workload, events }: WorkloadEvidence): string | undefined {
  const condition = findCondition(workload, "ReplicaFailure", "True");
  if (condition) {
    return textAt(condition, "message");
  }
  const latest = events.find(({ reason }) => reason === "FailedCreate" || reason === "SuccessfulCreate");
  return latest?.reason === "FailedCreate" ? latest.message : undefined;
}

/** `null` for a workload that is healthy, or that is stopped on purpose. */
export function diagnoseWorkload(evidence: WorkloadEvidence): Diagnosis | null {
  const { workload, podOwner = workload, podDiagnosis } = evidence;
  const health = workloadHealth(workload);
  if (!health || !isTrouble(health.tone)) {
    return null;
  }
  const severity = health.tone === "danger" ? "danger" : "warning";
  if (workload.metadata.deletionTimestamp) {
    return say(
      severity,
      `The ${workload.kind} stays Terminating until its finalizers are removed`,
      workload.metadata.finalizers?.join(", "),
    );
  }
  const start = symptom(workload, health.text);
  const refusal = creationFailure(evidence);
  if (refusal && podDiagnosis?.severity !== "danger") {
    return say(severity, `${start}, because a pod cannot be created`, refusal.replace(/^.*? is forbidden: /, ""));
  }
  if (podDiagnosis) {
    const cause = podDiagnosis.sentence.replace(/^The pod /, "a pod ").replace(/^The /, "the ");
    return { severity, sentence: `${start}: ${cause}`, crashed: podDiagnosis.crashed };
  }
  const condition = findCondition(podOwner, "Failed", "True") ?? findCondition(workload, "Progressing", "False");
  return say(severity, start, textAt(condition, "message"));
}
