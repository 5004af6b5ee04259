// One change for one or several objects. It says what it will do to each, and afterwards what has failed.

import { Alert } from "@patternfly/react-core";
import { type ReactElement, type ReactNode, useState } from "react";
import { asError } from "../api/errors";
import { pluralTitle, type Resource } from "../api/resources";
import type { KubeObject } from "../api/types";
import { counted } from "../lib/format";
import { createLimiter } from "../lib/limit";
import { Dialog } from "../ui/Dialog";
import { SmallTable } from "../ui/SmallTable";
import { Status } from "../ui/Status";
import { showToast } from "../ui/toasts";
import type { ActionProps } from "./open";

const limit = createLimiter(3);

export interface Change {
  /** The verb on the button, such as `Restart`. */
  title: string;
  /** The word in the confirmation, such as `Restarting`. */
  confirmation: string;
  /** What happens, in a sentence or two. */
  effect: ReactNode;
  /** Why the change does not apply to this object, if it does not. */
  whySkipped?: (object: KubeObject) => string | undefined;
  warningFor?: (object: KubeObject) => string | undefined;
  run: (resource: Resource, object: KubeObject) => Promise<unknown>;
}

interface BatchDialogProps extends ActionProps {
  change: Change;
  isDangerous?: boolean;
  isDisabled?: boolean;
  onDone?: () => void;
  children?: ReactNode;
}

interface Failure {
  object: KubeObject;
  message: string;
}

function fullName({ metadata: { namespace, name } }: KubeObject): string {
  return namespace ? `${namespace}/${name}` : name;
}

function describeObjects(resource: Resource, objects: KubeObject[]): string {
  const [first] = objects;
  return first && objects.length === 1 ? first.metadata.name : counted(objects.length, resource.kind, pluralTitle(resource));
}

/** Goes on after a failure, and returns all failures. */
async function runAll(change: Change, resource: Resource, objects: KubeObject[]): Promise<Failure[]> {
  const attempt = async (object: KubeObject): Promise<Failure[]> => {
    try {
      await limit(() => change.run(resource, object));
      return [];
    } catch (error) {
      return [{ object, message: asError(error).message }];
    }
  };
  return (await Promise.all(objects.map(attempt))).flat();
}

function Plan({ change, objects }: { change: Change; objects: KubeObject[] }): ReactElement {
  const describe = (object: KubeObject): ReactElement => {
    const reason = change.whySkipped?.(object);
    const warning = change.warningFor?.(object);
    if (reason) {
      return <Status text={`Skip. ${reason}`} tone="neutral" />;
    }
    return <Status text={warning ? `${change.title}. ${warning}` : change.title} tone={warning ? "warning" : "info"} />;
  };
  return (
    <SmallTable
      label="Plan"
      rows={objects}
      rowKey={fullName}
      mainColumn="Object"
      columns={{ Object: fullName, Plan: describe }}
    />
  );
}

export function BatchDialog(props: BatchDialogProps): ReactElement {
  const { change, resource, objects, isDangerous, isDisabled, onDone, onClose, children } = props;
  const [failures, setFailures] = useState<Failure[]>([]);
  const affected = objects.filter((object) => !change.whySkipped?.(object));
  const isSingle = objects.length === 1;

  const run = async (): Promise<void> => {
    const failed = await runAll(change, resource, affected);
    if (isSingle && failed[0]) {
      throw new Error(failed[0].message);
    }
    setFailures(failed);
    if (failed.length === 0) {
      showToast(`${change.confirmation} ${describeObjects(resource, affected)}.`);
      onClose();
      onDone?.();
    }
  };

  if (failures.length > 0) {
    const summary = `${failures.length} of ${affected.length} failed, and ${affected.length - failures.length} succeeded.`;
    return (
      <Dialog title={`${change.title} ${describeObjects(resource, affected)}`} cancel="Close" isWide onClose={onClose}>
        <Alert variant="danger" isInline component="p" role="alert" title={summary} />
        <SmallTable
          label="Failures"
          rows={failures}
          rowKey={({ object }) => fullName(object)}
          mainColumn="Error"
          columns={{ Object: ({ object }) => fullName(object), Error: ({ message }) => message }}
        />
      </Dialog>
    );
  }
  const remark = isSingle && (change.whySkipped?.(objects[0]) ?? change.warningFor?.(objects[0]));
  return (
    <Dialog
      title={`${change.title} ${describeObjects(resource, objects)}?`}
      confirm={change.title}
      isDangerous={isDangerous}
      isDisabled={isDisabled || affected.length === 0}
      isWide={!isSingle}
      onConfirm={run}
      onClose={onClose}
    >
      <p>{change.effect}</p>
      {remark && <Alert variant="warning" isInline component="p" title={remark} />}
      {children}
      {!isSingle && <Plan change={change} objects={objects} />}
    </Dialog>
  );
}
