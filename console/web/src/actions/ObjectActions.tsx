// The buttons of an object's page: those that its kind has, and that the user's roles allow.

import { Button } from "@patternfly/react-core";
import { type ComponentType, type ReactElement, useState } from "react";
import { useCan } from "../access/rights";
import type { ServedResource } from "../api/discovery";
import { DAEMON_SETS, DEPLOYMENTS, isKind, NODES, PODS, STATEFUL_SETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { valueAt } from "../lib/json";
import { DrainDialog } from "./DrainDialog";
import { type ActionProps, CordonDialog, DeleteDialog, RestartDialog, RollBackDialog, ScaleDialog } from "./dialogs";

interface OfferedAction {
  title: string;
  dialog: ComponentType<ActionProps>;
}

function useOfferedActions(resource: ServedResource, object: KubeObject): OfferedAction[] {
  const target = { resource, namespace: object.metadata.namespace, name: object.metadata.name };
  const mayPatch = useCan({ verb: "patch", ...target });
  const mayScale = useCan({ verb: "patch", subresource: "scale", ...target });
  const mayDelete = useCan({ verb: "delete", ...target });
  const mayEvict = useCan({ verb: "create", resource: PODS, subresource: "eviction" });

  const actions: OfferedAction[] = [];
  if (mayScale && resource.subresources.includes("scale")) {
    actions.push({ title: "Scale", dialog: ScaleDialog });
  }
  if (mayPatch && [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].some((kind) => isKind(object, kind))) {
    actions.push({ title: "Restart", dialog: RestartDialog }, { title: "Roll back", dialog: RollBackDialog });
  }
  if (mayPatch && isKind(object, NODES)) {
    actions.push({ title: valueAt(object, "spec.unschedulable") ? "Uncordon" : "Cordon", dialog: CordonDialog });
    if (mayEvict) {
      actions.push({ title: "Drain", dialog: DrainDialog });
    }
  }
  if (mayDelete && resource.verbs.includes("delete")) {
    actions.push({ title: "Delete", dialog: DeleteDialog });
  }
  return actions;
}

export function ObjectActions({ resource, object }: { resource: ServedResource; object: KubeObject }): ReactElement {
  const actions = useOfferedActions(resource, object);
  const [open, setOpen] = useState<OfferedAction>();
  return (
    <>
      {actions.map((action) => (
        <Button key={action.title} variant="secondary" isDanger={action.dialog === DeleteDialog} onClick={() => setOpen(action)}>
          {action.title}
        </Button>
      ))}
      {open && <open.dialog resource={resource} object={object} onClose={() => setOpen(undefined)} />}
    </>
  );
}
