// Parts of a pod's spec in one line each. No I/O.

import type { Container, ContainerPort, Probe, Toleration, VolumeMount } from "kubernetes-types/core/v1";

export function describePort({ containerPort, protocol = "TCP", name, hostPort, hostIP }: ContainerPort): string {
  const onHost = hostPort ? `, host port ${hostIP ? `${hostIP}:` : ""}${hostPort}` : "";
  return `${containerPort}/${protocol}${name ? ` (${name})` : ""}${onHost}`;
}

export function describeMount({ mountPath, name, readOnly, subPath, subPathExpr }: VolumeMount): string {
  const path = subPath ?? subPathExpr;
  return `${mountPath} from ${name}${path ? `, subpath ${path}` : ""}${readOnly ? ", read-only" : ""}`;
}

function describeCheck({ httpGet, tcpSocket, grpc, exec }: Probe): string {
  if (httpGet) {
    return `GET ${(httpGet.scheme ?? "HTTP").toLowerCase()}://${httpGet.host ?? ""}:${httpGet.port}${httpGet.path ?? ""}`;
  }
  if (tcpSocket) {
    return `TCP ${tcpSocket.host ?? ""}:${tcpSocket.port}`;
  }
  return grpc ? `gRPC :${grpc.port} ${grpc.service ?? ""}`.trim() : `exec ${exec?.command?.join(" ")}`;
}

export function describeProbe(probe: Probe | undefined): string | undefined {
  if (!probe) {
    return undefined;
  }
  const { initialDelaySeconds = 0, periodSeconds, timeoutSeconds, successThreshold, failureThreshold } = probe;
  const timing = `every ${periodSeconds} s, after ${initialDelaySeconds} s, timeout ${timeoutSeconds} s`;
  return `${describeCheck(probe)}, ${timing}, failure threshold ${failureThreshold}, success threshold ${successThreshold}`;
}

export function describeToleration({ key, operator, value, effect, tolerationSeconds }: Toleration): string {
  const taint = `${key ?? "Any taint"}${value ? `=${value}` : ""}${effect ? `:${effect}` : ""}`;
  const comparison = operator && operator !== "Equal" ? ` (${operator})` : "";
  return taint + comparison + (tolerationSeconds === undefined ? "" : ` for ${tolerationSeconds} s`);
}

export function describeAmounts(amounts: NonNullable<Container["resources"]>["limits"]): string {
  return Object.entries(amounts ?? {})
    .map(([resource, amount]) => `${resource} ${amount}`)
    .join(", ");
}
