// Sends an edit as a merge patch, so that it touches only the fields that the user has changed.

import type { ServedResource } from "../api/discovery";
import { hasCode } from "../api/errors";
import { MERGE_PATCH, request } from "../api/request";
import { objectPath, withQuery } from "../api/resources";
import type { KubeObject, Metadata } from "../api/types";
import { createMergePatch, isEqual, isObject, type JsonObject } from "../lib/json";
import type { Draft } from "./drafts";
import { editablePart, fromYaml } from "./text";

export type Outcome = { kind: "accepted"; result: JsonObject } | { kind: "conflict"; newest: JsonObject };

export const WRITE_OPTIONS = { fieldManager: "trireme-console", fieldValidation: "Strict" };

export async function saveDraft(
  resource: ServedResource,
  target: Metadata,
  draft: Draft,
  mode: "dryRun" | "apply",
): Promise<Outcome> {
  const changes = createMergePatch(draft.base, fromYaml(draft.text));
  if (resource.subresources.includes("status") && "status" in changes) {
    throw new Error("The status is managed by the cluster. Remove it from the YAML.");
  }
  const path = objectPath(resource, target);
  const stored = await request<KubeObject>(path);
  const newest = editablePart(stored, resource.subresources);
  if (!isEqual(newest, draft.base)) {
    return { kind: "conflict", newest };
  }
  // The version makes the server refuse the patch if the object changes after it was read above.
  const resourceVersion = mode === "apply" ? stored.metadata.resourceVersion : undefined;
  const body = { ...changes, metadata: { ...(isObject(changes.metadata) ? changes.metadata : {}), resourceVersion } };
  const query = { ...WRITE_OPTIONS, dryRun: mode === "dryRun" ? "All" : undefined };
  try {
    const saved = await request<KubeObject>(withQuery(path, query), {
      method: "PATCH",
      body,
      contentType: MERGE_PATCH,
      isHarmless: mode === "dryRun",
    });
    return { kind: "accepted", result: editablePart(saved, resource.subresources) };
  } catch (error) {
    throw hasCode(error, 409)
      ? new Error("The object changed just now, so nothing was applied. Your edits are kept. Try again.")
      : error;
  }
}
