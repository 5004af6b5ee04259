// Whether a workload is healthy, judged by its own status. Lists and the workload's page show the same result. No I/O.

import {
  CRON_JOBS,
  DAEMON_SETS,
  DEPLOYMENTS,
  JOBS,
  REPLICA_SETS,
  REPLICATION_CONTROLLERS,
  STATEFUL_SETS,
} from "../api/resources";
import { groupKind } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { listAt, numberAt, textAt, valueAt } from "../lib/json";
import type { Health } from "../ui/tone";

export const WORKLOADS = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, CRON_JOBS, JOBS, REPLICA_SETS, REPLICATION_CONTROLLERS];

export const SUSPENDED: Health = { text: "Suspended", tone: "neutral" };

export interface PodCounts {
  desired: number;
  ready: number;
  /** The pods that a rollout has yet to replace. */
  outdated: number;
}

export function isWorkload({ group, kind }: { group: string; kind: string }): boolean {
  return WORKLOADS.some((resource) => resource.group === group && resource.kind === kind);
}

/** The condition of this type, if it has this status. */
export function findCondition(object: KubeObject, type: string, status: "True" | "False"): unknown {
  return listAt(object, "status.conditions").find(
    (condition) => textAt(condition, "type") === type && textAt(condition, "status") === status,
  );
}

/** With `OnDelete` or a partition, old pods stay on purpose. */
function outdatedPods(workload: KubeObject, existing: number, updated: number): number {
  if (textAt(workload, "spec.updateStrategy.type") === "OnDelete") {
    return 0;
  }
  return Math.max(0, existing - updated - numberAt(workload, "spec.updateStrategy.rollingUpdate.partition"));
}

export function podCounts(workload: KubeObject): PodCounts {
  const status = (field: string): number => numberAt(workload, `status.${field}`);
  if (workload.kind === "DaemonSet") {
    const outdated = outdatedPods(workload, status("currentNumberScheduled"), status("updatedNumberScheduled"));
    return { desired: status("desiredNumberScheduled"), ready: status("numberReady"), outdated };
  }
  const hasRollouts = workload.kind === "Deployment" || workload.kind === "StatefulSet";
  const outdated = hasRollouts ? outdatedPods(workload, status("replicas"), status("updatedReplicas")) : 0;
  return { desired: numberAt(workload, "spec.replicas"), ready: status("readyReplicas"), outdated };
}

function replicatedHealth(workload: KubeObject): Health {
  const { desired, ready, outdated } = podCounts(workload);
  if (desired === 0) {
    return { text: workload.kind === "DaemonSet" ? "No nodes" : "Scaled to 0", tone: "neutral" };
  }
  if (ready === 0) {
    return { text: "Unavailable", tone: "danger" };
  }
  if (findCondition(workload, "Progressing", "False") && (outdated > 0 || ready < desired)) {
    return { text: "Stalled", tone: "danger" };
  }
  const isPaused = valueAt(workload, "spec.paused") === true;
  if (outdated > 0 && !isPaused) {
    return { text: "Updating", tone: "warning" };
  }
  if (ready < desired) {
    return { text: "Degraded", tone: "warning" };
  }
  return isPaused ? { text: "Paused", tone: "neutral" } : { text: "Healthy", tone: "success" };
}

function jobHealth(job: KubeObject): Health {
  if (findCondition(job, "Failed", "True") || findCondition(job, "FailureTarget", "True")) {
    return { text: "Failed", tone: "danger" };
  }
  if (findCondition(job, "Complete", "True") || findCondition(job, "SuccessCriteriaMet", "True")) {
    return { text: "Complete", tone: "neutral" };
  }
  if (valueAt(job, "spec.suspend") === true) {
    return SUSPENDED;
  }
  if (numberAt(job, "status.ready") > 0) {
    return { text: "Running", tone: "success" };
  }
  return { text: numberAt(job, "status.failed") > 0 ? "Retrying" : "Pending", tone: "warning" };
}

function cronJobHealth(cronJob: KubeObject): Health {
  if (valueAt(cronJob, "spec.suspend") === true) {
    return SUSPENDED;
  }
  if (listAt(cronJob, "status.active").length > 0) {
    return { text: "Running", tone: "success" };
  }
  // Both times are in UTC, so they compare as text.
  const hasFailed = (textAt(cronJob, "status.lastScheduleTime") ?? "") > (textAt(cronJob, "status.lastSuccessfulTime") ?? "");
  return hasFailed ? { text: "Last run failed", tone: "danger" } : { text: "Scheduled", tone: "success" };
}

/** `undefined` for an object that is not a built-in workload. */
export function workloadHealth(object: KubeObject): Health | undefined {
  const [group = "", kind = ""] = groupKind(object).split("/");
  if (!isWorkload({ group, kind })) {
    return undefined;
  }
  if (object.metadata.deletionTimestamp) {
    return { text: "Terminating", tone: "warning" };
  }
  if (kind === "Job") {
    return jobHealth(object);
  }
  return kind === "CronJob" ? cronJobHealth(object) : replicatedHealth(object);
}
