// Which objects a search finds. No I/O.

import type { Resource } from "../api/resources";
import { member } from "../lib/json";
import type { Row } from "../live/forms";

export type Summary = Row["metadata"];

/** Each word must be a label such as `app=web`, a part of the name, or the whole kind or namespace. */
export function matcherFor(query: string, resource: Resource): (object: Summary) => boolean {
  const kindNames = [resource.kind.toLowerCase(), resource.plural];
  const tests = query
    .split(/\s+/)
    .filter(Boolean)
    .map((word) => {
      const [key = "", value] = word.split(/==?/);
      if (value !== undefined) {
        return ({ labels }: Summary) => (value === "" ? member(labels, key) !== undefined : member(labels, key) === value);
      }
      const lower = word.toLowerCase();
      return ({ name, namespace }: Summary) =>
        kindNames.includes(lower) || namespace === lower || name.toLowerCase().includes(lower);
    });
  return (object) => tests.every((test) => test(object));
}

/** What people mostly look for. Most other objects with the same name exist because of one of these. */
const LEADING_KINDS = [
  "Deployment",
  "StatefulSet",
  "DaemonSet",
  "CronJob",
  "Service",
  "Ingress",
  "HTTPRoute",
  "Namespace",
  "Node",
  "Job",
  "Pod",
];
const GENERATED_KINDS = ["ReplicaSet", "ControllerRevision", "EndpointSlice", "Endpoints", "Lease"];

/** Results are ordered by this number. */
export function kindRank({ kind }: Resource): number {
  const position = LEADING_KINDS.indexOf(kind);
  return position >= 0 ? position : LEADING_KINDS.length + 1 + GENERATED_KINDS.indexOf(kind);
}
