// The actions that ask for a value.

import { FormGroup, Radio, TextInput } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { patch } from "../api/request";
import { objectPath } from "../api/resources";
import { counted } from "../lib/format";
import { valueAt } from "../lib/json";
import { useObjects } from "../live/hooks";
import { Age } from "../ui/Age";
import { Dialog } from "../ui/Dialog";
import { WhenLoaded } from "../ui/States";
import { showToast } from "../ui/toasts";
import { revisionsOf, revisionsSource } from "../workloads/revisions";
import type { ActionProps } from "./open";

export function ScaleDialog({ resource, objects: [object], onClose }: ActionProps): ReactElement {
  const [replicas, setReplicas] = useState(String(valueAt(object, "spec.replicas") ?? ""));
  const scale = async (): Promise<void> => {
    await patch(`${objectPath(resource, object.metadata)}/scale`, { spec: { replicas: Number(replicas) } });
    showToast(`Scaled ${object.metadata.name} to ${counted(Number(replicas), "replica")}.`);
    onClose();
  };
  return (
    <Dialog title={`Scale ${object.metadata.name}`} confirm="Scale" onConfirm={scale} onClose={onClose}>
      <FormGroup label="Replicas" fieldId="replicas">
        <TextInput
          id="replicas"
          type="number"
          required
          min={0}
          value={replicas}
          onChange={(_event, value) => setReplicas(value)}
        />
      </FormGroup>
    </Dialog>
  );
}

export function RollBackDialog({ resource, objects: [object], onClose }: ActionProps): ReactElement {
  const stored = useObjects(revisionsSource(object));
  const revisions = revisionsOf(object, stored.data ?? []);
  const [chosen, setChosen] = useState<number>();
  const target = chosen === undefined ? revisions[1] : revisions.find(({ number }) => number === chosen);
  const rollBack = async (): Promise<void> => {
    if (valueAt(object, "spec.paused") === true) {
      throw new Error("This Deployment is paused. Resume it first.");
    }
    await patch(objectPath(resource, object.metadata), target?.patch, target?.patchType);
    showToast(`Rolling ${object.metadata.name} back to revision ${target?.number}.`);
    onClose();
  };
  return (
    <Dialog
      title={`Roll ${object.metadata.name} back`}
      confirm="Roll back"
      isDisabled={!target}
      onConfirm={rollBack}
      onClose={onClose}
    >
      <WhenLoaded loaded={stored}>{() => revisions.length < 2 && <p>There is no earlier revision.</p>}</WhenLoaded>
      {revisions.map(({ number, created, images, cause }, index) => (
        <Radio
          key={number}
          id={`revision-${number}`}
          name="revision"
          label={`Revision ${number}${index === 0 ? " (current)" : ""}`}
          description={<Age time={created} suffix={` ago: ${[...images, ...(cause ? [cause] : [])].join(", ")}`} />}
          isDisabled={index === 0}
          isChecked={number === target?.number}
          onChange={() => setChosen(number)}
        />
      ))}
    </Dialog>
  );
}
