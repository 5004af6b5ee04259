// Starts and ends the evacuation of a zone.

import { Alert, Button, FormGroup } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useCan } from "../access/rights";
import { request } from "../api/request";
import { apiVersionOf, collectionPath, objectPath } from "../api/resources";
import { type MapZone, useClusterMap } from "../cluster/reports";
import { parseAge } from "../lib/format";
import { useObject } from "../live/hooks";
import { useNow } from "../ui/Age";
import { Dialog } from "../ui/Dialog";
import { Choice } from "../ui/Inputs";
import { Problem } from "../ui/States";
import { showToast } from "../ui/toasts";
import { EVACUATION_NAME, EVACUATIONS, whyNotEvacuate } from "./evacuation";

const DURATIONS = ["15m", "1h", "4h", "12h", "24h", "72h"];
const PATH = objectPath(EVACUATIONS, { name: EVACUATION_NAME });

interface EvacuationDialogProps {
  zone: string;
  onClose: () => void;
}

function StartDialog({ zone, onClose }: EvacuationDialogProps): ReactElement {
  const zones = useClusterMap().data?.zones;
  const { data: stored, error } = useObject({ resource: EVACUATIONS, name: EVACUATION_NAME });
  const [duration, setDuration] = useState("1h");
  const now = useNow();
  const isKnown = zones !== undefined && stored !== undefined;
  const refusal = isKnown && whyNotEvacuate(zone, zones, stored, now);
  const evacuate = async (): Promise<void> => {
    const until = `${new Date(Date.now() + 1000 * (parseAge(duration) ?? 0)).toISOString().slice(0, 19)}Z`;
    // The stored resource version makes the write fail if another evacuation has begun in the meantime.
    const metadata = stored?.metadata ?? { name: EVACUATION_NAME };
    const body = {
      apiVersion: apiVersionOf(EVACUATIONS),
      kind: EVACUATIONS.kind,
      metadata,
      spec: { zone, cause: "Manual", until },
    };
    await request(stored ? PATH : collectionPath(EVACUATIONS), { method: stored ? "PUT" : "POST", body });
    showToast(`${zone} is evacuated for ${duration}.`);
    onClose();
  };
  return (
    <Dialog
      title={`Evacuate ${zone}?`}
      confirm="Evacuate"
      isDangerous
      isDisabled={!isKnown || Boolean(refusal)}
      onConfirm={evacuate}
      onClose={onClose}
    >
      <p>
        New connections avoid the zone's pods, and load balancer addresses and the leader move to other zones. No pod is stopped.
        A Service that has more than half of its ready pods in the zone keeps using them.
      </p>
      {refusal && <Alert variant="danger" isInline component="p" title={refusal} />}
      <Problem error={error} />
      <FormGroup label="Duration" role="group">
        <Choice label="Duration" options={DURATIONS} value={duration} onChange={setDuration} />
      </FormGroup>
    </Dialog>
  );
}

function EndDialog({ zone, onClose }: EvacuationDialogProps): ReactElement {
  const { data: stored, error } = useObject({ resource: EVACUATIONS, name: EVACUATION_NAME });
  const end = async (): Promise<void> => {
    const { uid, resourceVersion } = stored?.metadata ?? {};
    await request(PATH, { method: "DELETE", body: { preconditions: { uid, resourceVersion } } });
    showToast(`${zone} is no longer evacuated.`);
    onClose();
  };
  return (
    <Dialog
      title={`End the evacuation of ${zone}?`}
      confirm="End the evacuation"
      isDisabled={stored?.spec.zone !== zone}
      onConfirm={end}
      onClose={onClose}
    >
      <p>
        Traffic returns to the zone.
        {stored?.spec.cause === "BadLinks" && " The zone is evacuated again if its links are still bad."}
      </p>
      <Problem error={error} />
    </Dialog>
  );
}

export function EvacuateButton({ zone }: { zone: MapZone }): ReactElement | null {
  const isEvacuated = zone.evacuation !== null;
  const isAllowed = useCan({ verb: isEvacuated ? "delete" : "create", resource: EVACUATIONS });
  const [open, setOpen] = useState<"start" | "end">();
  const close = (): void => setOpen(undefined);
  if (!isAllowed) {
    return null;
  }
  return (
    <>
      <Button
        variant="link"
        isInline
        aria-label={isEvacuated ? `End the evacuation of ${zone.name}` : `Evacuate ${zone.name}`}
        onClick={() => setOpen(isEvacuated ? "end" : "start")}
      >
        {isEvacuated ? "End the evacuation" : "Evacuate"}
      </Button>
      {open === "start" && <StartDialog zone={zone.name} onClose={close} />}
      {open === "end" && <EndDialog zone={zone.name} onClose={close} />}
    </>
  );
}
