// The kinds that the cluster serves, custom ones too.

import { usePoll } from "./poll";
import { request } from "./request";
import { groupOf, type Resource, resourceId } from "./resources";
import type { Loaded } from "./types";

const AGGREGATED_DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
const DISCOVERY_INTERVAL_MS = 30_000;

export const DISCOVERY_KEY = ["discovery"];

export interface ServedResource extends Resource {
  verbs: string[];
  subresources: string[];
  shortNames: string[];
}

interface DiscoveredResource {
  resource: string;
  responseKind?: { kind: string };
  scope: string;
  verbs?: string[];
  shortNames?: string[];
  subresources?: { subresource: string }[];
}

interface DiscoveredGroup {
  metadata: { name?: string };
  /** The preferred one comes first. */
  versions?: { version: string; resources?: DiscoveredResource[] }[];
}

/** Each resource once, in the most preferred version that has it. */
function resourcesOf({ metadata, versions = [] }: DiscoveredGroup): ServedResource[] {
  const found = new Map<string, ServedResource>();
  for (const { version, resources = [] } of versions) {
    for (const resource of resources) {
      if (resource.responseKind?.kind && !found.has(resource.resource)) {
        found.set(resource.resource, {
          group: metadata.name ?? "",
          version,
          plural: resource.resource,
          kind: resource.responseKind.kind,
          isNamespaced: resource.scope === "Namespaced",
          verbs: resource.verbs ?? [],
          subresources: (resource.subresources ?? []).map(({ subresource }) => subresource),
          shortNames: resource.shortNames ?? [],
        });
      }
    }
  }
  return [...found.values()];
}

async function discover(signal: AbortSignal): Promise<ServedResource[]> {
  const options = { accept: AGGREGATED_DISCOVERY, signal };
  const lists = await Promise.all(["/api", "/apis"].map((path) => request<{ items: DiscoveredGroup[] }>(path, options)));
  return lists.flatMap((list) => list.items.flatMap(resourcesOf));
}

export function useDiscovery(): Loaded<ServedResource[]> {
  return usePoll({ key: DISCOVERY_KEY, load: discover, intervalMs: DISCOVERY_INTERVAL_MS });
}

export function findById(resources: ServedResource[] | undefined, id: string): ServedResource | undefined {
  return resources?.find((resource) => resourceId(resource) === id);
}

export function findByKind(
  resources: ServedResource[] | undefined,
  apiVersion: string,
  kind: string,
): ServedResource | undefined {
  return resources?.find((resource) => resource.kind === kind && resource.group === groupOf(apiVersion));
}
