import type { Container, ContainerStatus } from "kubernetes-types/core/v1";
import type { Pod } from "../api/types";
import { type Health, toneOf } from "../ui/tone";

export interface PodContainer {
  name: string;
  image: string;
  role: "init" | "main" | "ephemeral";
  spec: Container;
  status: ContainerStatus | undefined;
}

/** In the order in which they start. */
export function containersOf({ spec, status }: Pod): PodContainer[] {
  const statuses = [status?.initContainerStatuses, status?.containerStatuses, status?.ephemeralContainerStatuses].flat();
  const withRole = (role: PodContainer["role"], containers: Container[] = []): PodContainer[] =>
    containers.map((container) => {
      const { name, image = "" } = container;
      return { name, image, role, spec: container, status: statuses.find((found) => found?.name === name) };
    });
  return [
    ...withRole("init", spec?.initContainers),
    ...withRole("main", spec?.containers),
    ...withRole("ephemeral", spec?.ephemeralContainers),
  ];
}

/** The one that `kubectl` would choose. */
export function defaultContainer(pod: Pod): string {
  return pod.metadata.annotations?.["kubectl.kubernetes.io/default-container"] ?? pod.spec?.containers[0]?.name ?? "";
}

export function containerHealth({ role, spec, status }: PodContainer): Health {
  const { running, waiting, terminated } = status?.state ?? {};
  if (running) {
    const needsReadiness = role === "main" || spec.restartPolicy === "Always";
    return status?.ready || !needsReadiness ? { text: "Running", tone: "success" } : { text: "Not ready", tone: "warning" };
  }
  const text = waiting?.reason ?? terminated?.reason ?? (terminated ? "Terminated" : "Pending");
  return { text, tone: toneOf(text) };
}

/** Whether a container has crashed or cannot start. Such a pod is red wherever it is shown. */
export function isFailing(pod: Pod): boolean {
  return containersOf(pod).some((container) => container.role !== "ephemeral" && containerHealth(container).tone === "danger");
}
