// The pages of pods, and of the workloads that create them.

import type { PodTemplateSpec } from "kubernetes-types/core/v1";
import type { ReactElement } from "react";
import { useCan } from "../access/rights";
import { JOBS, REPLICA_SETS, type Resource } from "../api/resources";
import { podSelector, selectorText } from "../api/selectors";
import type { KubeObject, Pod } from "../api/types";
import { formatAge, secondsSince } from "../lib/format";
import { listAt, numberAt, textAt, valueAt } from "../lib/json";
import { TableSection } from "../lists/TableSection";
import { Section } from "../ui/View";
import { type Description, factsAt } from "./description";
import { type FactList, Facts } from "./Facts";
import { nameLink } from "./links";
import { PodSpecSections, podSpecFacts } from "./PodSpecSections";

export function describePod(pod: Pod): Description {
  const { spec, status, metadata } = pod;
  const summary = {
    Phase: status?.phase,
    Reason: status?.reason,
    Message: status?.message,
    Node: nameLink("Node", spec?.nodeName),
    "Node IP": status?.hostIP,
    "Nominated node": nameLink("Node", status?.nominatedNodeName),
    IPs: status?.podIPs?.map(({ ip }) => ip),
    Started: status?.startTime,
    "QoS class": status?.qosClass,
    ...podSpecFacts(spec, metadata.namespace),
  };
  return { summary, sections: <PodSpecSections pod={pod} /> };
}

function Template({ workload, path }: { workload: KubeObject; path: string }): ReactElement {
  const { metadata, spec } = (valueAt(workload, path) ?? {}) as PodTemplateSpec;
  const { name, namespace } = workload.metadata;
  const facts = {
    Labels: metadata?.labels,
    Annotations: metadata?.annotations,
    ...podSpecFacts(spec, namespace),
    "Claim templates": listAt(workload, "spec.volumeClaimTemplates").map((claim) => ({
      name: textAt(claim, "metadata.name"),
      labels: valueAt(claim, "metadata.labels"),
      annotations: valueAt(claim, "metadata.annotations"),
      ...(valueAt(claim, "spec") as FactList),
    })),
  };
  return (
    <>
      <Section title="Pod template">
        <Facts facts={facts} />
      </Section>
      <PodSpecSections pod={{ apiVersion: "v1", kind: "Pod", metadata: { name, namespace }, spec }} />
    </>
  );
}

/** The newest come first. */
function Owned({ owner, resource }: { owner: KubeObject; resource: Resource }): ReactElement | null {
  const { namespace, uid } = owner.metadata;
  const source = { resource, namespace, labelSelector: selectorOf(owner) };
  return useCan({ verb: "list", resource, namespace }) ? (
    <TableSection source={source} isShown={(ownerUid) => ownerUid === uid} firstOrder="Age" />
  ) : null;
}

function selectorOf(workload: KubeObject): string | undefined {
  const selector = podSelector(workload);
  return selector ? selectorText(selector) : undefined;
}

/** Such as `3 desired, 2 ready`. Takes the path of each count. */
function counts(workload: KubeObject, paths: Record<string, string>): string {
  return Object.entries(paths)
    .map(([word, path]) => `${numberAt(workload, path)} ${word}`)
    .join(", ");
}

const REPLICA_COUNTS = {
  desired: "spec.replicas",
  existing: "status.replicas",
  ready: "status.readyReplicas",
  available: "status.availableReplicas",
};

export function describeDeployment(deployment: KubeObject): Description {
  const summary = {
    Replicas: counts(deployment, {
      ...REPLICA_COUNTS,
      "up to date": "status.updatedReplicas",
      unavailable: "status.unavailableReplicas",
    }),
    Selector: selectorOf(deployment),
    ...factsAt(deployment, {
      Strategy: "spec.strategy.type",
      "Max unavailable": "spec.strategy.rollingUpdate.maxUnavailable",
      "Max surge": "spec.strategy.rollingUpdate.maxSurge",
      "Progress deadline seconds": "spec.progressDeadlineSeconds",
      Paused: "spec.paused",
    }),
    "Min ready seconds": numberAt(deployment, "spec.minReadySeconds"),
  };
  const sections = (
    <>
      <Template workload={deployment} path="spec.template" />
      <Owned owner={deployment} resource={REPLICA_SETS} />
    </>
  );
  return { summary, sections };
}

export function describeReplicaSet(replicaSet: KubeObject): Description {
  return {
    summary: { Replicas: counts(replicaSet, REPLICA_COUNTS), Selector: selectorOf(replicaSet) },
    sections: <Template workload={replicaSet} path="spec.template" />,
  };
}

export function describeStatefulSet(statefulSet: KubeObject): Description {
  const summary = {
    Replicas: counts(statefulSet, { ...REPLICA_COUNTS, "up to date": "status.updatedReplicas" }),
    Selector: selectorOf(statefulSet),
    Service: nameLink("Service", textAt(statefulSet, "spec.serviceName"), statefulSet.metadata.namespace),
    ...factsAt(statefulSet, {
      Strategy: "spec.updateStrategy.type",
      Partition: "spec.updateStrategy.rollingUpdate.partition",
      "Max unavailable": "spec.updateStrategy.rollingUpdate.maxUnavailable",
      "Pod management": "spec.podManagementPolicy",
      "Claim retention": "spec.persistentVolumeClaimRetentionPolicy",
    }),
  };
  return { summary, sections: <Template workload={statefulSet} path="spec.template" /> };
}

export function describeDaemonSet(daemonSet: KubeObject): Description {
  const summary = {
    Nodes: counts(daemonSet, {
      desired: "status.desiredNumberScheduled",
      scheduled: "status.currentNumberScheduled",
      ready: "status.numberReady",
      available: "status.numberAvailable",
      "up to date": "status.updatedNumberScheduled",
      misscheduled: "status.numberMisscheduled",
    }),
    Selector: selectorOf(daemonSet),
    ...factsAt(daemonSet, {
      Strategy: "spec.updateStrategy.type",
      "Max unavailable": "spec.updateStrategy.rollingUpdate.maxUnavailable",
      "Max surge": "spec.updateStrategy.rollingUpdate.maxSurge",
    }),
  };
  return { summary, sections: <Template workload={daemonSet} path="spec.template" /> };
}

function jobSpecFacts(object: KubeObject, spec: string): FactList {
  return factsAt(object, {
    Parallelism: `${spec}.parallelism`,
    Completions: `${spec}.completions`,
    "Completion mode": `${spec}.completionMode`,
    "Backoff limit": `${spec}.backoffLimit`,
    "Active deadline seconds": `${spec}.activeDeadlineSeconds`,
    "TTL seconds after finished": `${spec}.ttlSecondsAfterFinished`,
    "Pod failure policy": `${spec}.podFailurePolicy.rules`,
  });
}

export function describeJob(job: KubeObject): Description {
  const started = textAt(job, "status.startTime");
  const completed = textAt(job, "status.completionTime");
  const summary = {
    Pods: counts(job, { active: "status.active", ready: "status.ready", succeeded: "status.succeeded", failed: "status.failed" }),
    Started: started,
    Completed: completed,
    Duration: started && completed && formatAge(secondsSince(started, Date.parse(completed))),
    ...jobSpecFacts(job, "spec"),
    ...factsAt(job, {
      "Completed indexes": "status.completedIndexes",
      "Failed indexes": "status.failedIndexes",
      Suspended: "spec.suspend",
    }),
    Selector: selectorOf(job),
  };
  return { summary, sections: <Template workload={job} path="spec.template" /> };
}

export function describeCronJob(cronJob: KubeObject): Description {
  const summary = {
    ...factsAt(cronJob, {
      Schedule: "spec.schedule",
      "Time zone": "spec.timeZone",
      Suspended: "spec.suspend",
      "Last scheduled": "status.lastScheduleTime",
      "Last success": "status.lastSuccessfulTime",
      Concurrency: "spec.concurrencyPolicy",
      "Starting deadline seconds": "spec.startingDeadlineSeconds",
      "Successful Jobs kept": "spec.successfulJobsHistoryLimit",
      "Failed Jobs kept": "spec.failedJobsHistoryLimit",
    }),
    ...jobSpecFacts(cronJob, "spec.jobTemplate.spec"),
  };
  return {
    summary,
    leading: <Owned owner={cronJob} resource={JOBS} />,
    sections: <Template workload={cronJob} path="spec.jobTemplate.spec.template" />,
  };
}
