// Why a pod is Pending, crashing or stuck in Terminating, in one sentence. No I/O.

import type { ContainerStateTerminated } from "kubernetes-types/core/v1";
import type { Event, Node, Pod } from "../api/types";
import { counted, formatAge, secondsSince } from "../lib/format";
import { containersOf, type PodContainer } from "./containers";

/** A container that runs still counts as crashing for this long after it has ended. */
const RECENT_CRASH_SECONDS = 600;
const IMAGE_REASONS = ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError"];
const STARTING_REASONS = ["ContainerCreating", "PodInitializing"];

export interface Evidence {
  pod: Pod;
  /** Newest first. */
  events: Event[];
  /** `null` if the node is gone, and `undefined` if it is not known. */
  node: Node | null | undefined;
  now: number;
}

export interface Diagnosis {
  severity: "danger" | "warning" | "info";
  sentence: string;
  /** The container whose log may say more. */
  crashed?: PodContainer;
}

/** Ends the sentence with the first sentence of a message from the cluster, if there is one. */
export function say(severity: Diagnosis["severity"], start: string, message?: string): Diagnosis {
  const detail = message
    ?.trim()
    .split(/\.\s|\n/)[0]
    ?.replace(/[.:\s]+$/, "");
  return { severity, sentence: detail ? `${start}: ${detail}.` : `${start}.` };
}

function warning(events: Event[], reason: RegExp, container?: string): string | undefined {
  const isAbout = ({ involvedObject: { fieldPath } }: Event): boolean =>
    !container || !fieldPath || fieldPath.includes(`{${container}}`);
  return events.find((event) => event.type === "Warning" && reason.test(event.reason ?? "") && isAbout(event))?.message;
}

function isNodeSilent(node: Node | null | undefined): boolean {
  return node?.status?.conditions?.some(({ type, status }) => type === "Ready" && status === "Unknown") ?? false;
}

function whyTerminating({ pod, events, node, now }: Evidence, deadline: string): Diagnosis {
  const nodeName = pod.spec?.nodeName;
  const finalizers = pod.metadata.finalizers ?? [];
  const overdue = secondsSince(deadline, now);
  const isRunning = containersOf(pod).some(({ status }) => status?.state?.running);
  if (finalizers.length > 0 && (!isRunning || pod.metadata.deletionGracePeriodSeconds === 0)) {
    return say(
      "warning",
      `The pod stays Terminating until a controller removes its ${finalizers.length > 1 ? "finalizers" : "finalizer"} ${finalizers.join(", ")}`,
    );
  }
  if (node === null || isNodeSilent(node)) {
    return say(
      "warning",
      `The pod stays Terminating because its node ${nodeName} ${node ? "is not responding" : "is gone"}, and cannot confirm that it has stopped`,
    );
  }
  if (overdue < 0) {
    return say("info", `The pod is shutting down, and has ${formatAge(-overdue)} of its grace period left`);
  }
  const start = `The pod stays Terminating because the node ${nodeName} has not confirmed that it has stopped`;
  return say("warning", start, warning(events, /FailedKillPod|FailedPreStopHook|Unmount/));
}

function whyUnscheduled({ pod }: Evidence): Diagnosis {
  const gates = pod.spec?.schedulingGates ?? [];
  if (gates.length > 0) {
    return say("warning", `The pod is Pending until its scheduling gates are removed`, gates.map(({ name }) => name).join(", "));
  }
  const refusal = pod.status?.conditions?.find(({ type, status }) => type === "PodScheduled" && status === "False");
  if (refusal) {
    return say("warning", "The pod is Pending because it fits on no node", refusal.message);
  }
  return say(
    "info",
    `The pod is Pending because the scheduler ${pod.spec?.schedulerName ?? "default-scheduler"} has not processed it yet`,
  );
}

function describeEnd({ name, spec }: PodContainer, end: ContainerStateTerminated, { events }: Evidence): [string, string?] {
  if (end.reason === "OOMKilled") {
    const limit = spec.resources?.limits?.memory;
    return [limit ? `it needed more than its ${limit} of memory` : "it ran out of memory"];
  }
  if (end.reason === "StartError" || end.reason === "ContainerCannotRun") {
    return ["its command could not start", end.message];
  }
  const kill = events.find((event) => event.reason === "Killing" && event.message?.includes(`${name} failed`));
  const probe = /failed (liveness|startup) probe/.exec(kill?.message ?? "")?.[1];
  if (probe) {
    return [`it failed its ${probe} probe`, warning(events, /Unhealthy/, name)?.replace(/^\w+ probe failed: ?/, "")];
  }
  return [
    end.exitCode === 0 ? "its command ended, although it should keep running" : `it exited with code ${end.exitCode}`,
    end.message,
  ];
}

function whyCrashing(container: PodContainer, evidence: Evidence): Diagnosis | null {
  const { state, lastState, restartCount = 0 } = container.status ?? {};
  const end = state?.terminated ?? lastState?.terminated;
  const policy = evidence.pod.spec?.restartPolicy ?? "Always";
  const mustKeepRunning = container.role === "main" && policy === "Always";
  if (!end || (end.exitCode === 0 && !mustKeepRunning && state?.waiting?.reason !== "CrashLoopBackOff")) {
    return null;
  }
  if (state?.running && secondsSince(end.finishedAt ?? "", evidence.now) > RECENT_CRASH_SECONDS) {
    return null;
  }
  const [cause, message] = describeEnd(container, end, evidence);
  const isFinal = policy === "Never" || evidence.pod.status?.phase === "Failed";
  const verb = isFinal
    ? "has failed"
    : `${state?.running ? "has crashed" : "keeps crashing"} (${counted(restartCount, "restart")})`;
  const subject = `The ${container.role === "init" ? "init " : ""}container ${container.name}`;
  return { ...say(state?.running ? "warning" : "danger", `${subject} ${verb} because ${cause}`, message), crashed: container };
}

function whyBlocked({ name, image, status }: PodContainer, { events }: Evidence): Diagnosis | null {
  const { reason, message } = status?.state?.waiting ?? {};
  if (!reason || reason === "CrashLoopBackOff" || STARTING_REASONS.includes(reason)) {
    return null;
  }
  if (IMAGE_REASONS.includes(reason)) {
    const failure = events.find((event) => event.message?.startsWith(`Failed to pull image "${image}"`))?.message;
    return say(
      "danger",
      `The container ${name} cannot start because its image ${image} cannot be pulled`,
      failure?.replace(/^.*?": /, "") ?? message,
    );
  }
  return say("danger", `The container ${name} cannot start`, message ?? reason);
}

function whyStarting({ pod, events }: Evidence): Diagnosis {
  const init = containersOf(pod).find(({ role, status }) => role === "init" && status?.state?.running && !status.ready);
  if (init) {
    return say("info", `The pod is Pending until its init container ${init.name} is done`);
  }
  const failure = warning(
    events,
    /^Failed(Mount|AttachVolume|CreatePodSandBox|PrepareDynamicResources|MapVolume)|NetworkNotReady/,
  );
  if (failure) {
    return say("warning", "The pod is Pending because its node cannot set it up", failure);
  }
  return say("info", `The pod is Pending while the node ${pod.spec?.nodeName} pulls its images and starts its containers`);
}

/** `null` for a pod that is well. */
export function diagnose(evidence: Evidence): Diagnosis | null {
  const { pod, events, node } = evidence;
  const { phase, reason, message } = pod.status ?? {};
  if (pod.metadata.deletionTimestamp) {
    return whyTerminating(evidence, pod.metadata.deletionTimestamp);
  }
  if (phase === "Succeeded") {
    return null;
  }
  if (phase === "Failed" && reason) {
    return say("danger", reason === "Evicted" ? "The pod was evicted" : `The pod has failed (${reason})`, message);
  }
  if (!pod.spec?.nodeName) {
    return whyUnscheduled(evidence);
  }
  if (phase !== "Failed" && isNodeSilent(node)) {
    return say("warning", `The state of the pod is not known, because its node ${pod.spec.nodeName} is not responding`);
  }
  const containers = containersOf(pod).filter(({ role }) => role !== "ephemeral");
  const problems = containers.flatMap((container) => whyBlocked(container, evidence) ?? whyCrashing(container, evidence) ?? []);
  const worst = problems.find(({ severity }) => severity === "danger") ?? problems[0];
  if (worst) {
    return worst;
  }
  if (phase === "Pending") {
    return whyStarting(evidence);
  }
  const unready = containers.find(({ status }) => status?.state?.running && !status.ready);
  return unready
    ? say("warning", `The container ${unready.name} is running but not ready`, warning(events, /Unhealthy/, unready.name))
    : null;
}
