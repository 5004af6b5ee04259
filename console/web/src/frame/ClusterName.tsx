// The name of the cluster in the header, so that nobody mistakes production for a test.

import { FormGroup, TextInput } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useCan } from "../access/rights";
import { connection } from "../api/connection";
import { patch } from "../api/request";
import { NAMESPACES, objectPath } from "../api/resources";
import { useClusterName, useOverview } from "../cluster/reports";
import { useOutage } from "../cluster/useOutage";
import { useStore } from "../lib/store";
import { Dialog } from "../ui/Dialog";
import { Status } from "../ui/Status";
import type { Tone } from "../ui/tone";

const NAMING_NAMESPACE = "kube-system";
const NAME_ANNOTATION = "trireme.io/cluster-name";
const MAX_NAME_CHARACTERS = 63;

function RenameDialog({ onClose }: { onClose: () => void }): ReactElement {
  const overview = useOverview().data;
  const [name, setName] = useState(overview?.name ?? "");
  const rename = async (): Promise<void> => {
    await patch(objectPath(NAMESPACES, { name: NAMING_NAMESPACE }), {
      metadata: { annotations: { [NAME_ANNOTATION]: name.trim() || null } },
    });
    onClose();
  };
  return (
    <Dialog title="Rename the cluster" confirm="Rename" onConfirm={rename} onClose={onClose}>
      <p>All users of the console see this name. The cluster's ID stays {overview?.id}.</p>
      <FormGroup label="Name" fieldId="cluster-name">
        <TextInput id="cluster-name" maxLength={MAX_NAME_CHARACTERS} value={name} onChange={(_event, value) => setName(value)} />
      </FormGroup>
    </Dialog>
  );
}

export function ClusterName(): ReactElement | null {
  const name = useClusterName();
  const { state } = useStore(connection);
  const { outage } = useOutage();
  const mayRename = useCan({ verb: "patch", resource: NAMESPACES, name: NAMING_NAMESPACE });
  const [isRenaming, setRenaming] = useState(false);
  if (!name) {
    return null;
  }
  const tones: Record<typeof state, Tone> = {
    connected: outage?.severity ?? "success",
    notReady: "warning",
    disconnected: "danger",
  };
  const status = <Status text={name} tone={tones[state]} />;
  return (
    <span className="cluster-name">
      {mayRename ? (
        <button type="button" title="Rename the cluster" onClick={() => setRenaming(true)}>
          {status}
        </button>
      ) : (
        status
      )}
      {isRenaming && <RenameDialog onClose={() => setRenaming(false)} />}
    </span>
  );
}
