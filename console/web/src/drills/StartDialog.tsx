// Starts a drill in two steps: a dry run, and then the confirmation.

import { Alert, FormGroup, TextInput } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useNavigate } from "react-router";
import { request } from "../api/request";
import { apiVersionOf, collectionPath, objectPath } from "../api/resources";
import { RiskList } from "../cluster/RiskList";
import { useRisks } from "../cluster/reports";
import { textAt } from "../lib/json";
import { sleep } from "../lib/sleep";
import { useObjects } from "../live/hooks";
import { Dialog } from "../ui/Dialog";
import { Choice } from "../ui/Inputs";
import { Section } from "../ui/View";
import { DRILLS, type Drill, type DrillSpec, type DrillStatus, describeClients, phaseOf, ZONES } from "./drill";

const CHECK_INTERVAL_MS = 300;
const CHECK_TIME_LIMIT_MS = 60_000;

function createDrill(spec: DrillSpec): Promise<Drill> {
  const body = { apiVersion: apiVersionOf(DRILLS), kind: DRILLS.kind, metadata: { generateName: "drill-" }, spec };
  return request(collectionPath(DRILLS), { method: "POST", body });
}

/** Fails with the leader's reason if the drill could not run. */
async function dryRun(spec: DrillSpec): Promise<DrillStatus> {
  let drill = await createDrill({ ...spec, dryRun: true });
  const path = objectPath(DRILLS, drill.metadata);
  const deadline = Date.now() + CHECK_TIME_LIMIT_MS;
  while (phaseOf(drill) === "Pending" && Date.now() < deadline) {
    await sleep(CHECK_INTERVAL_MS);
    drill = await request(path);
  }
  // If the user may not delete it, it stays in the list as a dry run.
  await Promise.allSettled([request(path, { method: "DELETE" })]);
  if (drill.status?.phase !== "Checked") {
    throw new Error(`The drill cannot run: ${drill.status?.message || "the leader has not checked it"}.`);
  }
  return drill.status;
}

function Confirmation({ spec, plan, onClose }: { spec: DrillSpec; plan: DrillStatus; onClose: () => void }): ReactElement {
  const navigate = useNavigate();
  const risks = useRisks().data?.find(({ zone }) => zone === spec.zone);
  const start = async (): Promise<void> => navigate(`/drills/${(await createDrill(spec)).metadata.name}`);
  return (
    <Dialog
      title={`Cut ${spec.zone} off for ${spec.duration}?`}
      confirm="Cut the zone off"
      cancel="Back"
      isDangerous
      onConfirm={start}
      onClose={onClose}
    >
      <Alert variant="success" isInline isPlain component="p" title="The drill could run now." />
      <p>This is a real outage of the zone. {describeClients(plan)}</p>
      {risks && (
        <Section title="Without this zone">
          <RiskList zone={risks} />
        </Section>
      )}
    </Dialog>
  );
}

export function StartDialog({ firstZone, onClose }: { firstZone: string; onClose: () => void }): ReactElement {
  const zones = useObjects({ resource: ZONES }).data;
  const [zone, setZone] = useState(firstZone);
  const [duration, setDuration] = useState("1m");
  const [abortAfter, setAbortAfter] = useState("15");
  const [services, setServices] = useState("");
  const [checked, setChecked] = useState<{ spec: DrillSpec; plan: DrillStatus }>();
  if (checked) {
    return <Confirmation {...checked} onClose={() => setChecked(undefined)} />;
  }

  const check = async (): Promise<void> => {
    const spec = {
      zone,
      duration: duration.trim(),
      abortAfterFailingSeconds: Number(abortAfter),
      services: services.split(/[\s,]+/).filter(Boolean),
    };
    setChecked({ spec, plan: await dryRun(spec) });
  };
  const names = (zones ?? []).flatMap((found) => textAt(found, "status.label") || []);
  return (
    <Dialog title="Start a drill" confirm="Check with a dry run" isDisabled={!zone} onConfirm={check} onClose={onClose}>
      <FormGroup label="Zone" role="group">
        <Choice label="Zone to cut off" value={zone} onChange={setZone} options={names} emptyText="Choose a zone" />
      </FormGroup>
      <FormGroup label="Duration, at most 1h" fieldId="duration">
        <TextInput id="duration" required value={duration} onChange={(_event, value) => setDuration(value)} />
      </FormGroup>
      <FormGroup label="Abort when calls fail for this many seconds in a row" fieldId="abort">
        <TextInput
          id="abort"
          type="number"
          required
          min={1}
          max={3600}
          value={abortAfter}
          onChange={(_event, value) => setAbortAfter(value)}
        />
      </FormGroup>
      <FormGroup label="Services to call, as NAMESPACE/NAME" fieldId="services">
        <TextInput
          id="services"
          placeholder="The first 20 with an endpoint in the zone"
          value={services}
          onChange={(_event, value) => setServices(value)}
        />
      </FormGroup>
    </Dialog>
  );
}
