// The actions that are one request each.

import { Alert, FormGroup, Radio, TextInput } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useNavigate } from "react-router";
import { useCan } from "../access/rights";
import { patch, request } from "../api/request";
import {
  CLAIMS,
  DEPLOYMENTS,
  isKind,
  NODES,
  objectPath,
  PODS,
  REPLICA_SETS,
  REVISIONS,
  type Resource,
  VOLUMES,
} from "../api/resources";
import type { KubeObject } from "../api/types";
import { counted } from "../lib/format";
import { textAt, valueAt } from "../lib/json";
import { useObject, useObjects } from "../live/hooks";
import { podsOf } from "../pods/podsOf";
import { Age } from "../ui/Age";
import { listAddress } from "../ui/addresses";
import { Dialog } from "../ui/Dialog";
import { Toggle } from "../ui/Inputs";
import { WhenLoaded } from "../ui/States";
import { showToast } from "../ui/toasts";
import { dataWarning } from "./deletion";
import { revisionsOf } from "./revisions";

export interface ActionProps {
  resource: Resource;
  object: KubeObject;
  onClose: () => void;
}

function refuseIfPaused(object: KubeObject): void {
  if (valueAt(object, "spec.paused") === true) {
    throw new Error("This Deployment is paused. Resume it first.");
  }
}

export function ScaleDialog({ resource, object, onClose }: ActionProps): ReactElement {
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

export function RestartDialog({ resource, object, onClose }: ActionProps): ReactElement {
  const restart = async (): Promise<void> => {
    refuseIfPaused(object);
    const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
    await patch(objectPath(resource, object.metadata), { spec: { template: { metadata: { annotations } } } });
    showToast(`Restarting ${object.metadata.name}.`);
    onClose();
  };
  return (
    <Dialog title={`Restart ${object.metadata.name}?`} confirm="Restart" onConfirm={restart} onClose={onClose}>
      <p>Its pods are replaced according to its update strategy.</p>
    </Dialog>
  );
}

export function RollBackDialog({ resource, object, onClose }: ActionProps): ReactElement {
  const history: Resource = isKind(object, DEPLOYMENTS) ? REPLICA_SETS : REVISIONS;
  const stored = useObjects({
    resource: history,
    namespace: object.metadata.namespace,
    labelSelector: podsOf(object)?.labelSelector,
  });
  const revisions = revisionsOf(object, stored.data ?? []);
  const [chosen, setChosen] = useState<number>();
  const target = chosen === undefined ? revisions[1] : revisions.find(({ number }) => number === chosen);
  const rollBack = async (): Promise<void> => {
    refuseIfPaused(object);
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

export function CordonDialog({ resource, object, onClose }: ActionProps): ReactElement {
  const [unschedulable] = useState(valueAt(object, "spec.unschedulable") !== true);
  const verb = unschedulable ? "Cordon" : "Uncordon";
  const change = async (): Promise<void> => {
    await patch(objectPath(resource, object.metadata), { spec: { unschedulable } });
    showToast(`${verb}ed ${object.metadata.name}.`);
    onClose();
  };
  return (
    <Dialog title={`${verb} ${object.metadata.name}?`} confirm={verb} onConfirm={change} onClose={onClose}>
      <p>
        {unschedulable
          ? "No new pods are scheduled to the node. Existing pods keep running."
          : "Pods can be scheduled to the node again."}
      </p>
    </Dialog>
  );
}

export function DeleteDialog({ resource, object, onClose }: ActionProps): ReactElement {
  const { name, namespace, uid, deletionTimestamp } = object.metadata;
  const navigate = useNavigate();
  const [typed, setTyped] = useState("");
  const [isForced, setForced] = useState(false);
  const volumeName = isKind(object, CLAIMS) ? textAt(object, "spec.volumeName") : undefined;
  const mayReadVolumes = useCan({ verb: "list", resource: VOLUMES });
  const volume = useObject(volumeName && mayReadVolumes ? { resource: VOLUMES, name: volumeName } : null);
  const warning = dataWarning(object, volume.data);
  const mustType = warning !== undefined || isKind(object, NODES);
  const remove = async (): Promise<void> => {
    const body = { propagationPolicy: "Background", preconditions: { uid }, gracePeriodSeconds: isForced ? 0 : undefined };
    await request(objectPath(resource, object.metadata), { method: "DELETE", body });
    showToast(`Deleting ${name}.`);
    await navigate(listAddress(resource, namespace));
  };
  return (
    <Dialog
      title={`Delete ${name}?`}
      confirm="Delete"
      isDangerous
      isDisabled={mustType && typed !== name}
      onConfirm={remove}
      onClose={onClose}
    >
      <p>
        This deletes the {resource.kind} <strong>{name}</strong>
        {namespace && ` in ${namespace}`} and everything that it owns. It cannot be undone.
      </p>
      {warning && <Alert variant="warning" isInline component="p" title={warning} />}
      {mustType && (
        <FormGroup label="Type its name to confirm" fieldId="confirmation">
          <TextInput id="confirmation" autoComplete="off" value={typed} onChange={(_event, value) => setTyped(value)} />
        </FormGroup>
      )}
      {isKind(object, PODS) && deletionTimestamp && (
        <Toggle label="Do not wait for its node. The pod may keep running there." value={isForced} onChange={setForced} />
      )}
    </Dialog>
  );
}
