// The containers, volumes and scheduling rules of a pod, or of a workload's pod template.

import { Title } from "@patternfly/react-core";
import type { Container, EnvFromSource, EnvVar, PodSpec, Volume } from "kubernetes-types/core/v1";
import type { ReactElement, ReactNode } from "react";
import type { Pod } from "../api/types";
import { textAt } from "../lib/json";
import { containerHealth, containersOf, type PodContainer } from "../pods/containers";
import { SmallTable } from "../ui/SmallTable";
import { Status } from "../ui/Status";
import { Section } from "../ui/View";
import { type FactList, Facts, hasFacts, Value } from "./Facts";
import { nameLink } from "./links";
import { describeAmounts, describeMount, describePort, describeProbe, describeToleration } from "./podText";

/** A reference to a Secret is shown, and never its value. */
function variableValue({ value = "", valueFrom }: EnvVar, namespace: string | undefined): ReactNode {
  const { secretKeyRef, configMapKeyRef, fieldRef } = valueFrom ?? {};
  const reference = secretKeyRef ?? configMapKeyRef;
  if (reference) {
    const kind = secretKeyRef ? "Secret" : "ConfigMap";
    return (
      <>
        key {reference.key} of the {kind} {nameLink(kind, reference.name, namespace)}
        {reference.optional && ", optional"}
      </>
    );
  }
  if (fieldRef) {
    return `the pod's field ${fieldRef.fieldPath} (${fieldRef.apiVersion ?? "v1"})`;
  }
  return valueFrom ? <Value value={valueFrom} /> : value;
}

function variableSource({ secretRef, configMapRef, prefix }: EnvFromSource, namespace: string | undefined): ReactElement {
  const kind = secretRef ? "Secret" : "ConfigMap";
  const reference = secretRef ?? configMapRef;
  return (
    <>
      {kind} {nameLink(kind, reference?.name, namespace)}
      {prefix && `, with the prefix ${prefix}`}
      {reference?.optional && ", optional"}
    </>
  );
}

/** Each word gets a line if one of them has spaces, so that the arguments can be told apart. */
function command(words: string[] | undefined): ReactElement | undefined {
  const separator = words?.some((word) => /\s/.test(word)) ? "\n" : " ";
  return words && <code className="command">{words.join(separator)}</code>;
}

function specFacts(container: Container, namespace: string | undefined): FactList {
  return {
    Image: container.image,
    Ports: container.ports?.map(describePort),
    Command: command(container.command),
    Arguments: command(container.args),
    "Working directory": container.workingDir,
    Requests: describeAmounts(container.resources?.requests),
    Limits: describeAmounts(container.resources?.limits),
    "Resource claims": container.resources?.claims,
    "Startup probe": describeProbe(container.startupProbe),
    "Liveness probe": describeProbe(container.livenessProbe),
    "Readiness probe": describeProbe(container.readinessProbe),
    "Environment from": container.envFrom?.map((source) => variableSource(source, namespace)),
    Environment: container.env?.map((variable) => (
      <span key={variable.name}>
        <span className="subtle">{variable.name}:</span> {variableValue(variable, namespace)}
      </span>
    )),
    Mounts: container.volumeMounts?.map((mount) => <span key={mount.mountPath}>{describeMount(mount)}</span>),
    Devices: container.volumeDevices?.map(({ devicePath, name }) => `${devicePath} from ${name}`),
    Lifecycle: container.lifecycle,
    "Security context": container.securityContext,
  };
}

function statusFacts({ status }: PodContainer): FactList {
  const { running, waiting, terminated } = status?.state ?? {};
  return {
    Started: running?.startedAt,
    Message: waiting?.message,
    Ended: terminated && { ...terminated, containerID: undefined },
    Restarts: status?.restartCount,
    "Last run": status?.lastState?.terminated && { ...status.lastState.terminated, containerID: undefined },
  };
}

function ContainerCard({ container, pod }: { container: PodContainer; pod: Pod }): ReactElement {
  const { name, role, spec, status } = container;
  const shownRole = role === "init" && spec.restartPolicy === "Always" ? "sidecar" : role;
  const identifiers = { "Container ID": status?.containerID, "Image ID": status?.imageID };
  return (
    <div className="container-card section">
      <div className="row">
        <Title headingLevel="h3" size="md">
          {shownRole === "main" ? name : `${name} (${shownRole})`}
        </Title>
        {pod.status && <Status {...containerHealth(container)} />}
      </div>
      <Facts facts={{ ...statusFacts(container), ...specFacts(spec, pod.metadata.namespace), ...identifiers }} />
    </div>
  );
}

/** The field of a volume's source that names another object, and that object's kind. */
const VOLUME_REFERENCES: Record<string, [field: string, kind: string]> = {
  configMap: ["name", "ConfigMap"],
  secret: ["secretName", "Secret"],
  persistentVolumeClaim: ["claimName", "PersistentVolumeClaim"],
};

function volumeSource({ name: _, ...sources }: Volume, namespace: string | undefined): { type: string; fields: FactList } {
  const [type = "", source = {}] = Object.entries(sources)[0] ?? [];
  const fields: FactList = { ...source };
  const [field, kind] = VOLUME_REFERENCES[type] ?? [];
  if (field && kind) {
    fields[field] = nameLink(kind, textAt(source, field), namespace);
  }
  if (typeof fields.defaultMode === "number") {
    fields.defaultMode = `0${fields.defaultMode.toString(8)}`;
  }
  return { type, fields };
}

function schedulingFacts(spec: PodSpec): FactList {
  return {
    Scheduler: spec.schedulerName === "default-scheduler" ? undefined : spec.schedulerName,
    "Priority class": nameLink("scheduling.k8s.io/v1/PriorityClass", spec.priorityClassName),
    Priority: spec.priority,
    "Node selector": spec.nodeSelector,
    Affinity: spec.affinity,
    "Topology spread": spec.topologySpreadConstraints,
    Tolerations: spec.tolerations?.map(describeToleration),
    "Scheduling gates": spec.schedulingGates?.map(({ name }) => name),
  };
}

/** What a pod and a pod template have in common, apart from the sections below. */
export function podSpecFacts(spec: PodSpec | undefined, namespace: string | undefined): FactList {
  return {
    "Service account": nameLink("ServiceAccount", spec?.serviceAccountName, namespace),
    "Runtime class": spec?.runtimeClassName,
    "Restart policy": spec?.restartPolicy,
    "Grace period": spec?.terminationGracePeriodSeconds === undefined ? undefined : `${spec.terminationGracePeriodSeconds} s`,
    "Host network": spec?.hostNetwork,
    "Pod resources": spec && "resources" in spec ? spec.resources : undefined,
    Overhead: describeAmounts(spec?.overhead),
    "Resource claims": spec?.resourceClaims,
    "Readiness gates": spec?.readinessGates?.map(({ conditionType }) => conditionType),
    "Pull secrets": spec?.imagePullSecrets?.map(({ name }) => nameLink("Secret", name, namespace)),
    "Security context": spec?.securityContext,
  };
}

/** A template is a pod without a status. */
export function PodSpecSections({ pod }: { pod: Pod }): ReactElement {
  const { namespace } = pod.metadata;
  const scheduling = pod.spec ? schedulingFacts(pod.spec) : {};
  return (
    <>
      <Section title="Containers">
        {containersOf(pod).map((container) => (
          <ContainerCard key={container.name} container={container} pod={pod} />
        ))}
      </Section>
      {pod.spec?.volumes && (
        <Section title="Volumes">
          <SmallTable
            label="Volumes"
            rows={pod.spec.volumes}
            rowKey={({ name }) => name}
            mainColumn="Source"
            columns={{
              Name: ({ name }) => name,
              Type: (volume) => volumeSource(volume, namespace).type,
              Source: (volume) => <Value value={volumeSource(volume, namespace).fields} />,
            }}
          />
        </Section>
      )}
      {hasFacts(scheduling) && (
        <Section title="Scheduling">
          <Facts facts={scheduling} />
        </Section>
      )}
    </>
  );
}
