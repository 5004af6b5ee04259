// Cordons a node and evicts its pods. The page does the work, so closing the dialog stops it.

import { Alert } from "@patternfly/react-core";
import { type ReactElement, useEffect, useRef, useState } from "react";
import { asError, hasCode } from "../api/errors";
import { patch, request } from "../api/request";
import { objectPath, PODS } from "../api/resources";
import type { Pod } from "../api/types";
import { counted } from "../lib/format";
import { createLimiter } from "../lib/limit";
import { sleep } from "../lib/sleep";
import { keyOf } from "../live/forms";
import { useObjects } from "../live/hooks";
import { podsOf } from "../pods/podsOf";
import { Dialog } from "../ui/Dialog";
import { Toggle } from "../ui/Inputs";
import { SmallTable } from "../ui/SmallTable";
import { WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import type { Tone } from "../ui/tone";
import { planDrain } from "./drain";
import type { ActionProps } from "./open";

const REFUSED_EVICTION_WAIT_MS = 3000;

interface Progress {
  text: string;
  tone: Tone;
}

const limit = createLimiter(3);

/** Asks again only after a disruption budget has said "not now", never after a request without an answer. */
async function evict(pod: Pod, signal: AbortSignal, report: (progress: Progress) => void): Promise<void> {
  const { name, namespace, uid } = pod.metadata;
  const body = {
    apiVersion: "policy/v1",
    kind: "Eviction",
    metadata: { name, namespace },
    deleteOptions: { preconditions: { uid } },
  };
  while (!signal.aborted) {
    try {
      await limit(() => request(`${objectPath(PODS, pod.metadata)}/eviction`, { method: "POST", body, signal }));
      report({ text: "Terminating", tone: "warning" });
      return;
    } catch (error) {
      if (!hasCode(error, 429)) {
        report({ text: `Failed: ${asError(error).message}`, tone: "danger" });
        return;
      }
      report({ text: `Waiting: ${asError(error).message}`, tone: "warning" });
      await sleep(REFUSED_EVICTION_WAIT_MS, signal);
    }
  }
}

export function DrainDialog({ resource, objects: [object], onClose }: ActionProps): ReactElement {
  const { name } = object.metadata;
  const pods = useObjects(podsOf(object));
  const plan = planDrain(pods.data ?? []);
  const [isLossAccepted, setLossAccepted] = useState(false);
  const [started, setStarted] = useState<Pod[]>();
  const [progress, setProgress] = useState<Record<string, Progress>>({});
  const stop = useRef(new AbortController());
  useEffect(() => () => stop.current.abort(), []);

  const drain = async (): Promise<void> => {
    await patch(objectPath(resource, object.metadata), { spec: { unschedulable: true } });
    setStarted(plan.evicted);
    for (const pod of plan.evicted) {
      void evict(pod, stop.current.signal, (now) => setProgress((all) => ({ ...all, [keyOf(pod)]: now })));
    }
  };

  if (started) {
    const isLeft = (pod: Pod): boolean => pods.data?.some(({ metadata }) => metadata.uid === pod.metadata.uid) ?? true;
    const stateOf = (pod: Pod): Progress =>
      isLeft(pod) ? (progress[keyOf(pod)] ?? { text: "Evicting", tone: "neutral" }) : { text: "Gone", tone: "success" };
    const isDone = !started.some(isLeft);
    const latecomers =
      plan.evicted.length > 0
        ? ` It has ${counted(plan.evicted.length, "pod")} that arrived during the drain, so drain it again.`
        : "";
    return (
      <Dialog title={`Draining ${name}`} cancel={isDone ? "Close" : "Stop draining"} isWide onClose={onClose}>
        <Alert
          variant={isDone ? "success" : "info"}
          isInline
          component="p"
          role="status"
          title={isDone ? `${name} is drained, and stays cordoned.${latecomers}` : "Keep this open until the pods are gone."}
        />
        <SmallTable
          label="Evictions"
          rows={started}
          rowKey={keyOf}
          mainColumn="State"
          columns={{ Pod: keyOf, State: (pod) => <Status {...stateOf(pod)} /> }}
        />
      </Dialog>
    );
  }

  const losesSomething = plan.unmanaged.length + plan.withLocalData.length > 0;
  return (
    <Dialog
      title={`Drain ${name}?`}
      confirm="Drain"
      isDangerous
      isDisabled={!pods.data || (losesSomething && !isLossAccepted)}
      onConfirm={drain}
      onClose={onClose}
    >
      <WhenLoaded loaded={pods}>
        {() => (
          <p>
            This cordons the node and evicts {counted(plan.evicted.length, "pod")}, respecting disruption budgets.
            {plan.staying.length > 0 && ` Static pods and DaemonSet pods are not evicted (${plan.staying.length}).`}
          </p>
        )}
      </WhenLoaded>
      {plan.unmanaged.length > 0 && (
        <p>These pods have no controller and will not be replaced: {plan.unmanaged.map(keyOf).join(", ")}.</p>
      )}
      {plan.withLocalData.length > 0 && (
        <p>These pods will lose their emptyDir data: {plan.withLocalData.map(keyOf).join(", ")}.</p>
      )}
      {losesSomething && <Toggle label="Evict these too" value={isLossAccepted} onChange={setLossAccepted} />}
    </Dialog>
  );
}
