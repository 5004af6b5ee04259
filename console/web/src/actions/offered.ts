// The actions that a kind has, and that the user's roles allow.

import { useCan } from "../access/rights";
import { findById, useDiscovery } from "../api/discovery";
import {
  CRON_JOBS,
  DAEMON_SETS,
  DEPLOYMENTS,
  JOBS,
  NODES,
  PODS,
  type Resource,
  resourceId,
  STATEFUL_SETS,
} from "../api/resources";
import { SUSPENDED } from "../workloads/health";
import { CORDON, RESTART, RESUME, RUN_NOW, SUSPEND, UNCORDON } from "./changes";
import { DeleteDialog } from "./DeleteDialog";
import { DrainDialog } from "./DrainDialog";
import { RollBackDialog, ScaleDialog } from "./dialogs";
import type { Action } from "./open";

const SCALE: Action = { title: "Scale", dialog: ScaleDialog };
const ROLL_BACK: Action = { title: "Roll back", dialog: RollBackDialog };
const DRAIN: Action = { title: "Drain", dialog: DrainDialog };
const DELETE: Action = { title: "Delete", dialog: DeleteDialog, takesSeveral: true, isDangerous: true };

/** One of two opposite actions for each object, by whether its state shows that the first one is in effect. */
function toggles(states: string[], isOn: (state: string) => boolean, turnOn: Action, turnOff: Action): Action[] {
  const offered: Action[] = [];
  if (!states.every(isOn)) {
    offered.push(turnOn);
  }
  if (states.some(isOn)) {
    offered.push(turnOff);
  }
  return offered;
}

/** `states` has the state of each object, as lists show it. The result is `undefined` until the user's permissions are known. */
export function useOfferedActions(
  resource: Resource,
  scope: { namespace?: string; name?: string },
  states: string[],
): Action[] | undefined {
  const { namespace, name } = scope;
  const discovery = useDiscovery().data;
  const served = findById(discovery, resourceId(resource));
  const mayPatch = useCan({ verb: "patch", resource, namespace, name });
  const mayScale = useCan({ verb: "patch", subresource: "scale", resource, namespace, name });
  const mayDelete = useCan({ verb: "delete", resource, namespace, name });
  const mayEvict = useCan({ verb: "create", resource: PODS, subresource: "eviction" });
  const mayCreateJobs = useCan({ verb: "create", resource: JOBS, namespace });
  if ([discovery, mayPatch, mayScale, mayDelete, mayEvict, mayCreateJobs].includes(undefined)) {
    return undefined;
  }

  const is = (other: Resource): boolean => resourceId(other) === resourceId(resource);
  const actions: Action[] = [];
  if (mayScale && served?.subresources.includes("scale")) {
    actions.push(SCALE);
  }
  if (mayPatch && [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].some(is)) {
    actions.push(RESTART, ROLL_BACK);
  }
  if (mayCreateJobs && is(CRON_JOBS)) {
    actions.push(RUN_NOW);
  }
  if (mayPatch && is(CRON_JOBS)) {
    actions.push(...toggles(states, (state) => state === SUSPENDED.text, SUSPEND, RESUME));
  }
  if (mayPatch && is(NODES)) {
    actions.push(...toggles(states, (state) => state.includes("SchedulingDisabled"), CORDON, UNCORDON));
    if (mayEvict) {
      actions.push(DRAIN);
    }
  }
  if (mayDelete && served?.verbs.includes("delete")) {
    actions.push(DELETE);
  }
  return actions;
}
