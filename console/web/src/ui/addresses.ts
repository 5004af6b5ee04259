// The addresses of the console's own pages.

import { type Query, type Resource, resourceId, withQuery } from "../api/resources";

/** Stands for the namespace of an object that has none. */
export const NO_NAMESPACE = "-";

/** The filter of a list for all states that are yellow or red. */
export const NEEDS_ATTENTION = "Needs attention";

/** The namespace is in the address also if it is empty, which means all namespaces. */
export function inNamespace(address: string, namespace: string | undefined): string {
  if (namespace === undefined) {
    return address;
  }
  return `${address}${address.includes("?") ? "&" : "?"}namespace=${encodeURIComponent(namespace)}`;
}

export function listAddress(resource: Resource, namespace?: string, filters: Query = {}): string {
  return inNamespace(withQuery(`/list/${resourceId(resource)}`, filters), resource.isNamespaced ? namespace : undefined);
}

export function objectAddress(resource: Resource, object: { namespace?: string; name: string }, tab?: string): string {
  const namespace = (resource.isNamespaced && object.namespace) || NO_NAMESPACE;
  const address = `/object/${resourceId(resource)}/${encodeURIComponent(namespace)}/${encodeURIComponent(object.name)}`;
  return tab ? `${address}/${tab}` : address;
}

export function releaseAddress(namespace: string, name: string): string {
  return `/helm/${encodeURIComponent(namespace)}/${encodeURIComponent(name)}`;
}
