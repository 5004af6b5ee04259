// The two forms in which the page keeps lists: whole objects, and the rows of the server's tables.

import type { Query, Resource } from "../api/resources";
import type { KubeObject, List, Metadata } from "../api/types";
import { textAt, valueAt } from "../lib/json";
import type { Health } from "../ui/tone";
import { isWorkload, workloadHealth } from "../workloads/health";

export interface Column {
  name: string;
  type: string;
  description: string;
  /** Above 0 for the columns of `kubectl get -o wide`. */
  priority: number;
}

export interface Row {
  metadata: Pick<Metadata, "name" | "namespace" | "uid" | "creationTimestamp" | "labels">;
  cells: unknown[];
  /** The UID of the object's controller. */
  ownerUid?: string;
  /** Only for workloads, whose cells do not tell. */
  health?: Health;
  /** Only for events: the object that the event is about. */
  subject?: { apiVersion: string; kind: string; namespace: string | undefined; name: string };
  /** Cells with an age count from this time. */
  receivedAt: number;
}

export interface Item {
  metadata: { name: string; namespace?: string };
}

export interface Page<T> {
  metadata: List<unknown>["metadata"];
  items: T[];
  columns: Column[];
}

export interface Form<T extends Item> {
  mediaType: string;
  query: (resource: Resource) => Query;
  readList: (list: unknown) => Page<T>;
  /** Reads the answer for one object, or the object of a watch's event. */
  readOne: (object: unknown) => Page<T>;
}

interface Table {
  metadata: List<unknown>["metadata"];
  columnDefinitions: Column[] | null;
  rows: { cells: unknown[]; object: KubeObject }[] | null;
}

function subjectOf(event: KubeObject): Row["subject"] {
  const reference = valueAt(event, "involvedObject") ?? valueAt(event, "regarding");
  const kind = textAt(reference, "kind");
  const name = textAt(reference, "name");
  if (!kind || !name) {
    return undefined;
  }
  return { apiVersion: textAt(reference, "apiVersion") ?? "v1", kind, namespace: textAt(reference, "namespace"), name };
}

/** Keeps little of each object, since a list may have 30,000. Annotations may also contain the values of a Secret. */
function readTable(body: unknown): Page<Row> {
  const table = body as Table;
  const receivedAt = Date.now();
  const items = (table.rows ?? []).map(({ cells, object }): Row => {
    const { name, namespace, uid, creationTimestamp, labels, ownerReferences } = object.metadata;
    const ownerUid = ownerReferences?.find((owner) => owner.controller)?.uid;
    const row = { metadata: { name, namespace, uid, creationTimestamp, labels }, cells, ownerUid, receivedAt };
    return object.kind === "PartialObjectMetadata" ? row : { ...row, health: workloadHealth(object), subject: subjectOf(object) };
  });
  return { metadata: table.metadata, items, columns: table.columnDefinitions ?? [] };
}

export const TABLE_FORM: Form<Row> = {
  mediaType: "application/json;as=Table;v=v1;g=meta.k8s.io",
  query: (resource) => ({ includeObject: isWorkload(resource) || resource.kind === "Event" ? "Object" : undefined }),
  readList: readTable,
  readOne: readTable,
};

function withoutManagedFields(object: KubeObject): KubeObject {
  const { managedFields: _, ...metadata } = object.metadata;
  return { ...object, metadata };
}

export const OBJECT_FORM: Form<KubeObject> = {
  mediaType: "application/json",
  query: () => ({}),
  readList: (body) => {
    const list = body as List<KubeObject>;
    return { metadata: list.metadata, items: (list.items ?? []).map(withoutManagedFields), columns: [] };
  },
  readOne: (body) => {
    const object = withoutManagedFields(body as KubeObject);
    return { metadata: { resourceVersion: object.metadata.resourceVersion }, items: [object], columns: [] };
  },
};

export function keyOf({ metadata }: Item): string {
  return `${metadata.namespace ?? ""}/${metadata.name}`;
}
