import type { JobTemplateSpec } from "kubernetes-types/batch/v1";
import type { KubeObject } from "../api/types";
import { type JsonObject, valueAt } from "../lib/json";

/** The server adds five characters, and a Job's name becomes the value of a label, which has at most 63. */
const MAX_PREFIX_CHARACTERS = 58;
const SUFFIX = "-manual-";

/** The Job that `kubectl create job --from=cronjob/NAME` would create. */
export function jobFrom(cronJob: KubeObject): JsonObject {
  const { apiVersion, kind, metadata } = cronJob;
  const template = (valueAt(cronJob, "spec.jobTemplate") ?? {}) as JobTemplateSpec;
  const stem = metadata.name.slice(0, MAX_PREFIX_CHARACTERS - SUFFIX.length).replace(/[.-]+$/, "");
  return {
    apiVersion: "batch/v1",
    kind: "Job",
    metadata: {
      generateName: stem + SUFFIX,
      labels: template.metadata?.labels,
      annotations: { "cronjob.kubernetes.io/instantiate": "manual", ...template.metadata?.annotations },
      ownerReferences: [{ apiVersion, kind, name: metadata.name, uid: metadata.uid, controller: true }],
    },
    spec: template.spec,
  };
}
