import { expect, test } from "vitest";
import type { Event, KubeObject, Pod } from "../api/types";
import { diagnose } from "../pods/diagnosis";
import { diagnoseWorkload, worstPod } from "./diagnosis";
import { workloadHealth } from "./health";

function workload(kind: string, spec: object, status: object): KubeObject {
  const apiVersion = kind.endsWith("Job") ? "batch/v1" : "apps/v1";
  return { apiVersion, kind, metadata: { name: "web" }, spec, status } as KubeObject;
}

function condition(type: string, status: string, reason = "", message = "") {
  return { conditions: [{ type, status, reason, message }] };
}

const THREE = { replicas: 3 };
const SETTLED = { replicas: 3, updatedReplicas: 3, readyReplicas: 3 };
const ROLLING = { replicas: 4, updatedReplicas: 1, readyReplicas: 3 };
const PARTLY_UPDATED = { ...SETTLED, updatedReplicas: 1 };
const QUOTA = 'pods "web-1" is forbidden: exceeded quota: small';

test.each([
  ["Deployment", THREE, SETTLED, "Healthy"],
  ["Deployment", { replicas: 0 }, {}, "Scaled to 0"],
  ["Deployment", THREE, { ...SETTLED, readyReplicas: 2 }, "Degraded"],
  ["Deployment", THREE, { replicas: 3, updatedReplicas: 3 }, "Unavailable"],
  ["Deployment", THREE, ROLLING, "Updating"],
  ["Deployment", THREE, { ...ROLLING, ...condition("Progressing", "False") }, "Stalled"],
  ["Deployment", { ...THREE, paused: true }, ROLLING, "Paused"],
  ["StatefulSet", THREE, PARTLY_UPDATED, "Updating"],
  ["StatefulSet", { ...THREE, updateStrategy: { rollingUpdate: { partition: 2 } } }, PARTLY_UPDATED, "Healthy"],
  ["StatefulSet", { ...THREE, updateStrategy: { type: "OnDelete" } }, PARTLY_UPDATED, "Healthy"],
  ["DaemonSet", {}, { desiredNumberScheduled: 0 }, "No nodes"],
  ["DaemonSet", {}, { desiredNumberScheduled: 2, numberReady: 1 }, "Degraded"],
  ["ReplicaSet", THREE, { replicas: 3, readyReplicas: 3 }, "Healthy"],
  ["Job", {}, { failed: 2, ...condition("Complete", "True") }, "Complete"],
  ["Job", {}, { failed: 1, active: 1 }, "Retrying"],
  ["Job", { suspend: true }, {}, "Suspended"],
  ["CronJob", {}, {}, "Scheduled"],
  ["CronJob", {}, { lastScheduleTime: "2030-01-02T00:00:00Z", lastSuccessfulTime: "2030-01-01T00:00:09Z" }, "Last run failed"],
  ["CronJob", {}, { lastScheduleTime: "2030-01-02T00:00:00Z", active: [{}] }, "Running"],
])("a %s with the spec %j and the status %j is %s", (kind, spec, status, text) => {
  expect(workloadHealth(workload(kind, spec, status))?.text).toBe(text);
});

test("another operator's kind with the name of a built-in one has no health", () => {
  expect(workloadHealth({ ...workload("StatefulSet", THREE, {}), apiVersion: "apps.kruise.io/v1" })).toBeUndefined();
});

function pod(name: string, status: object): Pod {
  const spec = { nodeName: "n", containers: [{ name: "app", image: "app:2" }] };
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name },
    spec,
    status: { phase: "Running", containerStatuses: [{ name: "app", ...status }] },
  } as Pod;
}

const PODS = [
  pod("well", { ready: true, state: { running: {} } }),
  pod("unready", { state: { running: {} } }),
  pod("unpulled", { state: { waiting: { reason: "ErrImagePull" } } }),
];

test.each([
  [workload("Deployment", THREE, SETTLED), PODS, [], undefined],
  [
    workload("Deployment", THREE, ROLLING),
    PODS,
    [],
    "The rollout still has 3 old pods to replace: the container app cannot start because its image app:2 cannot be pulled.",
  ],
  [
    workload("Deployment", THREE, condition("ReplicaFailure", "True", "FailedCreate", QUOTA)),
    [],
    [],
    "0 of 3 pods are ready, because a pod cannot be created: exceeded quota: small.",
  ],
  [
    workload("StatefulSet", { replicas: 1 }, {}),
    [],
    [{ reason: "FailedCreate", message: QUOTA }],
    "0 of 1 pod is ready, because a pod cannot be created: exceeded quota: small.",
  ],
  [
    workload("StatefulSet", { replicas: 1 }, {}),
    [],
    [{ reason: "SuccessfulCreate" }, { reason: "FailedCreate" }],
    "0 of 1 pod is ready.",
  ],
  [
    workload("Job", {}, condition("Failed", "True", "DeadlineExceeded", "Job was active longer than specified deadline")),
    [],
    [],
    "The Job has failed (DeadlineExceeded): Job was active longer than specified deadline.",
  ],
])("the diagnosis of %j", (object, pods, events, sentence) => {
  const worst = worstPod(pods, 0);
  const podDiagnosis = worst ? diagnose({ pod: worst, events: [], node: undefined, now: 0 }) : null;
  expect(diagnoseWorkload({ workload: object, events: events as Event[], podDiagnosis })?.sentence).toBe(sentence);
});
