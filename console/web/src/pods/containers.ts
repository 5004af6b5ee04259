import type { ContainerStatus } from "kubernetes-types/core/v1";
import type { Pod } from "../api/types";

export interface PodContainer {
  name: string;
  image: string;
  role: "init" | "main" | "ephemeral";
  status: ContainerStatus | undefined;
}

/** In the order in which they start. */
export function containersOf({ spec, status }: Pod): PodContainer[] {
  const statuses = [status?.initContainerStatuses, status?.containerStatuses, status?.ephemeralContainerStatuses].flat();
  const withRole = (role: PodContainer["role"], containers: { name: string; image?: string }[] = []): PodContainer[] =>
    containers.map(({ name, image = "" }) => ({ name, image, role, status: statuses.find((found) => found?.name === name) }));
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

export function containerState({ status }: PodContainer): string {
  const { running, waiting, terminated } = status?.state ?? {};
  return running ? "Running" : (waiting?.reason ?? terminated?.reason ?? (terminated ? "Terminated" : "Pending"));
}
