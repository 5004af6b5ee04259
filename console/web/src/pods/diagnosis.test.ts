import type { ContainerStatus, PodSpec, PodStatus } from "kubernetes-types/core/v1";
import { expect, test } from "vitest";
import type { Event, Metadata, Node, Pod } from "../api/types";
import { diagnose, type Evidence } from "./diagnosis";

const NOW = Date.parse("2030-01-01T12:00:00Z");
const SILENT_NODE = { status: { conditions: [{ type: "Ready", status: "Unknown" }] } } as Node;
const OVERDUE = { deletionTimestamp: "2030-01-01T11:00:00Z" };
const BACK_OFF = { waiting: { reason: "CrashLoopBackOff" } };

interface Situation {
  metadata?: Partial<Metadata>;
  spec?: Partial<PodSpec>;
  status?: PodStatus;
  container?: Partial<ContainerStatus>;
  events?: [type: string, reason: string, message: string][];
  node?: Evidence["node"];
}

function sentenceFor({ metadata, spec, status, container, events = [], node }: Situation): string | undefined {
  const running = { name: "app", image: "", imageID: "", ready: true, restartCount: 0, state: { running: {} } };
  const pod: Pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "p", ...metadata },
    spec: {
      nodeName: "node-1",
      containers: [{ name: "app", image: "shop:2", resources: { limits: { memory: "64Mi" } } }],
      ...spec,
    },
    status: { phase: "Running", containerStatuses: [{ ...running, ...container }], ...status },
  };
  const asEvents = events.map(([type, reason, message]) => ({ type, reason, message, involvedObject: {} }) as Event);
  return diagnose({ pod, events: asEvents, node, now: NOW })?.sentence;
}

const CASES: [Situation, string | undefined][] = [
  [{}, undefined],
  [{ status: { phase: "Succeeded" }, container: { state: { terminated: { exitCode: 0 } } } }, undefined],
  [{ container: { restartCount: 1, lastState: { terminated: { exitCode: 1, finishedAt: "2030-01-01T11:00:00Z" } } } }, undefined],
  [
    { container: { restartCount: 1, lastState: { terminated: { exitCode: 1, finishedAt: "2030-01-01T11:59:00Z" } } } },
    "The container app has crashed (1 restart) because it exited with code 1.",
  ],
  [
    { container: { restartCount: 4, state: BACK_OFF, lastState: { terminated: { exitCode: 137, reason: "OOMKilled" } } } },
    "The container app keeps crashing (4 restarts) because it needed more than its 64Mi of memory.",
  ],
  [
    { container: { restartCount: 2, state: BACK_OFF, lastState: { terminated: { exitCode: 0 } } } },
    "The container app keeps crashing (2 restarts) because its command ended, although it should keep running.",
  ],
  [
    {
      container: {
        restartCount: 2,
        state: BACK_OFF,
        lastState: { terminated: { exitCode: 128, reason: "StartError", message: "no such file" } },
      },
    },
    "The container app keeps crashing (2 restarts) because its command could not start: no such file.",
  ],
  [
    {
      container: { restartCount: 3, state: BACK_OFF, lastState: { terminated: { exitCode: 137 } } },
      events: [
        ["Normal", "Killing", "Container app failed liveness probe, will be restarted"],
        ["Warning", "Unhealthy", "Liveness probe failed: connection refused"],
      ],
    },
    "The container app keeps crashing (3 restarts) because it failed its liveness probe: connection refused.",
  ],
  [
    { spec: { restartPolicy: "Never" }, status: { phase: "Failed" }, container: { state: { terminated: { exitCode: 2 } } } },
    "The container app has failed because it exited with code 2.",
  ],
  [
    { status: { phase: "Failed", reason: "Evicted", message: "The node was low on resource: memory. Threshold: 1" } },
    "The pod was evicted: The node was low on resource: memory.",
  ],
  [
    {
      container: { state: { waiting: { reason: "ImagePullBackOff" } } },
      events: [["Warning", "Failed", 'Failed to pull image "shop:2": not found']],
    },
    "The container app cannot start because its image shop:2 cannot be pulled: not found.",
  ],
  [
    { container: { state: { waiting: { reason: "CreateContainerConfigError", message: 'secret "db" not found' } } } },
    'The container app cannot start: secret "db" not found.',
  ],
  [
    {
      status: { phase: "Pending" },
      container: { state: { waiting: { reason: "ContainerCreating" } } },
      events: [["Warning", "FailedMount", 'configmap "c" not found']],
    },
    'The pod is Pending because its node cannot set it up: configmap "c" not found.',
  ],
  [
    {
      spec: { nodeName: undefined },
      status: {
        phase: "Pending",
        conditions: [
          { type: "PodScheduled", status: "False", message: "0/3 nodes are available: 3 Insufficient cpu. preemption: no." },
        ],
      },
    },
    "The pod is Pending because it fits on no node: 0/3 nodes are available: 3 Insufficient cpu.",
  ],
  [
    { spec: { nodeName: undefined, schedulingGates: [{ name: "quota" }] } },
    "The pod is Pending until its scheduling gates are removed: quota.",
  ],
  [
    { spec: { nodeName: undefined, schedulerName: "mine" } },
    "The pod is Pending because the scheduler mine has not processed it yet.",
  ],
  [
    { container: { ready: false }, events: [["Warning", "Unhealthy", "Readiness probe failed: 503"]] },
    "The container app is running but not ready: Readiness probe failed: 503.",
  ],
  [{ node: SILENT_NODE }, "The state of the pod is not known, because its node node-1 is not responding."],
  [
    { metadata: { deletionTimestamp: "2030-01-01T12:00:20Z" } },
    "The pod is shutting down, and has 20s of its grace period left.",
  ],
  [
    { metadata: OVERDUE, node: SILENT_NODE },
    "The pod stays Terminating because its node node-1 is not responding, and cannot confirm that it has stopped.",
  ],
  [{ metadata: OVERDUE }, "The pod stays Terminating because the node node-1 has not confirmed that it has stopped."],
  [
    { metadata: { ...OVERDUE, finalizers: ["a/b"] }, container: { state: { terminated: { exitCode: 0 } } } },
    "The pod stays Terminating until a controller removes its finalizer a/b.",
  ],
];

test.each(CASES)("case %#", (situation, sentence) => {
  expect(sentenceFor(situation)).toBe(sentence);
});
