// How full a node, a zone or a namespace is. No I/O.

import { formatBytes, formatCores, formatCount } from "../lib/format";
import { parseQuantity } from "../lib/quantity";
import type { Metrics } from "../metrics/usage";
import type { Tone } from "../ui/tone";

/** From this share of requests on, most pods no longer fit. */
const FULL_SHARE = 0.9;

export interface Resources {
  cpuMillis: number;
  memoryBytes: number;
  pods: number;
}

export type ResourceName = keyof Resources;

/** What the master reports for a node, a zone or a namespace. A namespace has no allocatable resources. */
export interface Allocation {
  allocatable?: Resources;
  requests: Resources;
  limits: Resources;
}

/** What the metrics API has measured. */
export type Usage = Partial<Resources>;

/** The figures for one resource. */
export interface Load {
  resource: ResourceName;
  allocatable: number | undefined;
  requested: number;
  limit: number;
  used: number | undefined;
}

export const RESOURCE_TITLES: Record<ResourceName, string> = { cpuMillis: "CPU", memoryBytes: "Memory", pods: "Pods" };
export const RESOURCE_NAMES: ResourceName[] = ["cpuMillis", "memoryBytes", "pods"];

export function formatAmount(resource: ResourceName, amount: number): string {
  if (resource === "cpuMillis") {
    return formatCores(Math.ceil(amount) / 1000);
  }
  return resource === "memoryBytes" ? formatBytes(amount) : formatCount(amount);
}

/** Rounds down, as `kubectl describe node` does. */
export function formatShare(part: number, whole: number): string {
  return `${Math.floor((100 * part) / whole)}%`;
}

export function loadOf(resource: ResourceName, { allocatable, requests, limits }: Allocation, usage: Usage | undefined): Load {
  return {
    resource,
    allocatable: allocatable?.[resource],
    requested: requests[resource],
    limit: limits[resource],
    used: usage?.[resource],
  };
}

/** A node is full for the scheduler when its resources are requested, and for its pods when they are used. */
export function isFull({ allocatable, requested, used = 0 }: Load): boolean {
  return Boolean(allocatable && Math.max(requested, used) >= FULL_SHARE * allocatable);
}

export function loadTone(load: Load): Tone {
  return isFull(load) ? "warning" : "info";
}

export function isAnyFull(allocation: Allocation, usage: Usage | undefined): boolean {
  return RESOURCE_NAMES.some((resource) => isFull(loadOf(resource, allocation, usage)));
}

/** Such as `92% requested`, and `3% used, limits 120%`. The amounts are absolute where nothing is allocatable. */
export function describeLoad({ resource, allocatable, requested, limit, used }: Load): { requests: string; details: string } {
  if (resource === "pods") {
    return {
      requests: allocatable ? `${formatCount(requested)} of ${formatCount(allocatable)}` : formatCount(requested),
      details: "",
    };
  }
  const format = (amount: number): string => (allocatable ? formatShare(amount, allocatable) : formatAmount(resource, amount));
  const details = used === undefined ? [] : [`${format(used)} used`];
  details.push(limit > 0 ? `limits ${format(limit)}` : "no limits");
  return { requests: `${format(requested)} requested`, details: details.join(", ") };
}

export function addUsage(total: Usage | undefined, more: Usage): Usage {
  return {
    cpuMillis: (total?.cpuMillis ?? 0) + (more.cpuMillis ?? 0),
    memoryBytes: (total?.memoryBytes ?? 0) + (more.memoryBytes ?? 0),
  };
}

/** Sums up the measurements that have the same key. */
export function usageBy(items: Metrics[], keyOf: (metrics: Metrics) => string): Map<string, Usage> {
  const totals = new Map<string, Usage>();
  for (const item of items) {
    for (const { usage } of item.usage ? [{ usage: item.usage }] : (item.containers ?? [])) {
      const measured = {
        cpuMillis: 1000 * (parseQuantity(usage.cpu ?? "") ?? 0),
        memoryBytes: parseQuantity(usage.memory ?? "") ?? 0,
      };
      totals.set(keyOf(item), addUsage(totals.get(keyOf(item)), measured));
    }
  }
  return totals;
}

/** What the other zones would have left after they have taken over the pods of one zone. */
export function describeSpare(spare: Resources): { text: string; tone: Tone } {
  const describe = (resource: ResourceName): string => {
    const amount = formatAmount(resource, Math.abs(spare[resource]));
    const unit = { cpuMillis: "of CPU", memoryBytes: "of memory", pods: Math.abs(spare.pods) === 1 ? "pod" : "pods" }[resource];
    return `${amount} ${unit}`;
  };
  const lacking = RESOURCE_NAMES.filter((resource) => spare[resource] < 0);
  const list = new Intl.ListFormat("en-GB");
  return lacking.length > 0
    ? { text: `The other zones lack room for ${list.format(lacking.map(describe))}.`, tone: "danger" }
    : { text: `The other zones keep room for ${list.format(RESOURCE_NAMES.map(describe))}.`, tone: "success" };
}
