import { FormGroup, TextInput } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useLocation, useNavigate } from "react-router";
import { useCan } from "../access/rights";
import { request } from "../api/request";
import { CLAIMS, isKind, NODES, objectPath, PODS, VOLUMES } from "../api/resources";
import type { KubeObject } from "../api/types";
import { textAt } from "../lib/json";
import { useObjects } from "../live/hooks";
import { listAddress, objectAddress } from "../ui/addresses";
import { Toggle } from "../ui/Inputs";
import { BatchDialog, type Change } from "./BatchDialog";
import { dataWarning } from "./deletion";
import type { ActionProps } from "./open";

export function DeleteDialog(props: ActionProps): ReactElement {
  const { resource, objects } = props;
  const [first] = objects;
  const { name, namespace } = first.metadata;
  const isSingle = objects.length === 1;
  const navigate = useNavigate();
  const { pathname } = useLocation();
  const [typed, setTyped] = useState("");
  const [isForced, setForced] = useState(false);
  const mayReadVolumes = useCan({ verb: "list", resource: VOLUMES });
  const volumes = useObjects(isKind(first, CLAIMS) && mayReadVolumes ? { resource: VOLUMES } : null).data;

  const warningFor = (object: KubeObject): string | undefined => {
    const volume = volumes?.find(({ metadata }) => metadata.name === textAt(object, "spec.volumeName"));
    return dataWarning(object, volume);
  };
  const subject = isSingle ? (
    <>
      the {resource.kind} <strong>{name}</strong>
      {namespace && ` in ${namespace}`} and everything that it owns
    </>
  ) : (
    "the objects below and everything that they own"
  );
  const change: Change = {
    title: "Delete",
    confirmation: "Deleting",
    effect: <>This deletes {subject}. It cannot be undone.</>,
    warningFor,
    run: (_resource, { metadata }) => {
      const gracePeriodSeconds = isForced ? 0 : undefined;
      const body = { propagationPolicy: "Background", preconditions: { uid: metadata.uid }, gracePeriodSeconds };
      return request(objectPath(resource, metadata), { method: "DELETE", body });
    },
  };
  const leaveItsPage = (): void => {
    if (`${pathname}/`.startsWith(`${objectAddress(resource, first.metadata)}/`)) {
      void navigate(listAddress(resource, namespace));
    }
  };

  const mustType = isKind(first, NODES) || objects.some(warningFor);
  const expected = isSingle ? name : `delete ${objects.length}`;
  const areStuck = isKind(first, PODS) && objects.every(({ metadata }) => metadata.deletionTimestamp);
  return (
    <BatchDialog {...props} change={change} isDangerous isDisabled={mustType && typed !== expected} onDone={leaveItsPage}>
      {mustType && (
        <FormGroup label={isSingle ? "Type its name to confirm" : `Type "${expected}" to confirm`} fieldId="confirmation">
          <TextInput id="confirmation" autoComplete="off" value={typed} onChange={(_event, value) => setTyped(value)} />
        </FormGroup>
      )}
      {areStuck && (
        <Toggle label="Do not wait for the node. A pod may keep running there." value={isForced} onChange={setForced} />
      )}
    </BatchDialog>
  );
}
