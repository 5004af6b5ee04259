// Applies objects with server-side apply: first all of them as a dry run, and then one after the other.

import { findByKind, type ServedResource } from "../api/discovery";
import { asError, hasCode } from "../api/errors";
import { APPLY_PATCH, request } from "../api/request";
import { defineResource, groupOf, isKind, NAMESPACES, objectPath, type Resource, resourceId, withQuery } from "../api/resources";
import type { KubeObject } from "../api/types";
import { WRITE_OPTIONS } from "../editor/save";
import { editablePart } from "../editor/text";
import { textAt } from "../lib/json";
import { createLimiter } from "../lib/limit";
import { sleep } from "../lib/sleep";
import { type FieldChange, fieldChanges } from "../timeline/changes";

/** A new CRD takes a moment until its kind is served. */
const NEW_KIND_ATTEMPTS = 20;
const NEW_KIND_WAIT_MS = 500;

const limit = createLimiter(3);

export type Outcome =
  | { kind: "create" | "unchanged" | "applied" }
  | { kind: "change"; changes: FieldChange[] }
  /** Its namespace or CRD is in the same file, so a dry run cannot check it. */
  | { kind: "unchecked" }
  | { kind: "refused" | "conflict" | "failed"; message: string };

export interface Step {
  object: KubeObject;
  /** `undefined` for a kind that the cluster does not serve. */
  resource: Resource | undefined;
  outcome: Outcome;
}

export interface ApplyOptions {
  /** For the objects that name none. */
  namespace: string;
  /** Overwrites the fields that other tools manage. */
  isForced: boolean;
}

function definedInFile({ apiVersion, kind }: KubeObject, file: KubeObject[]): Resource | undefined {
  const crd = file.find((other) => {
    const isCrd = other.kind === "CustomResourceDefinition";
    return isCrd && textAt(other, "spec.group") === groupOf(apiVersion) && textAt(other, "spec.names.kind") === kind;
  });
  const scope = textAt(crd, "spec.scope") === "Cluster" ? "Cluster" : "Namespaced";
  return crd && defineResource(apiVersion, textAt(crd, "spec.names.plural") ?? "", kind, scope);
}

/** In the version that the object names, which need not be the preferred one. */
function servedResource({ apiVersion, kind }: KubeObject, served: ServedResource[]): Resource | undefined {
  const found = findByKind(served, apiVersion, kind);
  return found && defineResource(apiVersion, found.plural, kind, found.isNamespaced ? "Namespaced" : "Cluster");
}

function send(resource: Resource, object: KubeObject, { isForced }: ApplyOptions, dryRun?: "All"): Promise<KubeObject> {
  const path = withQuery(objectPath(resource, object.metadata), { ...WRITE_OPTIONS, force: isForced || undefined, dryRun });
  return request(path, { method: "PATCH", body: object, contentType: APPLY_PATCH, isHarmless: dryRun !== undefined });
}

async function readStored(resource: Resource, object: KubeObject): Promise<KubeObject | null> {
  try {
    return await request(objectPath(resource, object.metadata));
  } catch (error) {
    if (hasCode(error, 404)) {
      return null;
    }
    throw error;
  }
}

async function dryRun(resource: Resource, object: KubeObject, file: KubeObject[], options: ApplyOptions): Promise<Outcome> {
  try {
    const stored = await readStored(resource, object);
    const result = await send(resource, object, options, "All");
    if (!stored) {
      return { kind: "create" };
    }
    const changes = fieldChanges(editablePart(stored, ["status"]), editablePart(result, ["status"]));
    return changes.length > 0 ? { kind: "change", changes } : { kind: "unchanged" };
  } catch (error) {
    const hasNamespaceInFile = file.some(
      (other) => isKind(other, NAMESPACES) && other.metadata.name === object.metadata.namespace,
    );
    if (hasCode(error, 404) && (hasNamespaceInFile || definedInFile(object, file))) {
      return { kind: "unchecked" };
    }
    return { kind: hasCode(error, 409) ? "conflict" : "refused", message: asError(error).message };
  }
}

/** Changes nothing. */
export function planSteps(file: KubeObject[], served: ServedResource[], options: ApplyOptions): Promise<Step[]> {
  const seen = new Set<string>();
  const plan = async (given: KubeObject): Promise<Step> => {
    const resource = servedResource(given, served) ?? definedInFile(given, file);
    if (!resource) {
      const message = `The cluster has no kind ${given.kind} in ${given.apiVersion}. Check the spelling, or install its CRD.`;
      return { object: given, resource, outcome: { kind: "refused", message } };
    }
    const namespace = resource.isNamespaced ? given.metadata.namespace || options.namespace : undefined;
    const object = { ...given, metadata: { ...given.metadata, namespace } };
    const id = [resourceId(resource), namespace, object.metadata.name].join("/");
    if (seen.has(id)) {
      return { object, resource, outcome: { kind: "refused", message: "The text has this object twice. Remove one of them." } };
    }
    seen.add(id);
    return { object, resource, outcome: await limit(() => dryRun(resource, object, file, options)) };
  };
  return Promise.all(file.map(plan));
}

/** A failure becomes the outcome, so that the other steps still run. */
export async function applyStep(step: Step, options: ApplyOptions): Promise<Step> {
  const { resource, object, outcome } = step;
  if (!resource || isBlocked(step)) {
    return step;
  }
  for (let attempt = 1; ; attempt += 1) {
    try {
      await send(resource, object, options);
      return { ...step, outcome: { kind: outcome.kind === "unchanged" ? "unchanged" : "applied" } };
    } catch (error) {
      if (outcome.kind !== "unchecked" || !hasCode(error, 404) || attempt === NEW_KIND_ATTEMPTS) {
        return { ...step, outcome: { kind: "failed", message: asError(error).message } };
      }
      await sleep(NEW_KIND_WAIT_MS);
    }
  }
}

export function isBlocked({ outcome }: Step): boolean {
  return "message" in outcome;
}
