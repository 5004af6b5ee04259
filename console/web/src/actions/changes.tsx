// The actions that need no input, and so work on any number of objects.

import { patch, request } from "../api/request";
import { collectionPath, JOBS, objectPath } from "../api/resources";
import { listAt, valueAt } from "../lib/json";
import { BatchDialog, type Change } from "./BatchDialog";
import { jobFrom } from "./manualJob";
import type { Action } from "./open";

function actionFor(change: Change): Action {
  return { title: change.title, takesSeveral: true, dialog: (props) => <BatchDialog change={change} {...props} /> };
}

/** Sets a flag in the spec, and skips the objects that have this value already. */
function setFlag(field: string, value: boolean, unchanged: string): Pick<Change, "whySkipped" | "run"> {
  return {
    whySkipped: (object) => (Boolean(valueAt(object, `spec.${field}`)) === value ? unchanged : undefined),
    run: (resource, { metadata }) => patch(objectPath(resource, metadata), { spec: { [field]: value } }),
  };
}

export const RESTART = actionFor({
  title: "Restart",
  confirmation: "Restarting",
  effect: "The pods are replaced according to the update strategy.",
  whySkipped: (object) => {
    if (valueAt(object, "spec.paused") === true) {
      return "The Deployment is paused. Resume it first.";
    }
    return undefined;
  },
  warningFor: (object) => {
    if (valueAt(object, "spec.updateStrategy.type") === "OnDelete") {
      return "The strategy is OnDelete, so the pods are replaced only when you delete them.";
    }
    return undefined;
  },
  run: (resource, { metadata }) => {
    const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
    return patch(objectPath(resource, metadata), { spec: { template: { metadata: { annotations } } } });
  },
});

export const CORDON = actionFor({
  title: "Cordon",
  confirmation: "Cordoned",
  effect: "No new pods are scheduled to a cordoned node. Existing pods keep running.",
  ...setFlag("unschedulable", true, "It is already cordoned."),
});

export const UNCORDON = actionFor({
  title: "Uncordon",
  confirmation: "Uncordoned",
  effect: "Pods can be scheduled there again.",
  ...setFlag("unschedulable", false, "It is not cordoned."),
});

export const SUSPEND = actionFor({
  title: "Suspend",
  confirmation: "Suspended",
  effect: "A suspended CronJob starts no new Jobs. Jobs that have already started keep running.",
  ...setFlag("suspend", true, "It is already suspended."),
});

export const RESUME = actionFor({
  title: "Resume",
  confirmation: "Resumed",
  effect: "Jobs start on schedule again. If a run was missed, it starts now, unless its starting deadline has passed.",
  ...setFlag("suspend", false, "It is not suspended."),
});

export const RUN_NOW = actionFor({
  title: "Run",
  confirmation: "Started a Job for",
  effect: "This starts a Job from the CronJob's template now. The schedule does not change.",
  warningFor: (cronJob) => {
    if (listAt(cronJob, "status.active").length > 0) {
      return "A Job is still running. The new one runs beside it, whatever the concurrency policy is.";
    }
    return undefined;
  },
  run: (_resource, cronJob) =>
    request(collectionPath(JOBS, cronJob.metadata.namespace), { method: "POST", body: jobFrom(cronJob) }),
});
