import { Alert } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan } from "../access/rights";
import { NODES, PODS, withQuery } from "../api/resources";
import type { Pod } from "../api/types";
import { useObject } from "../live/hooks";
import { useNow } from "../ui/Age";
import { objectAddress } from "../ui/addresses";
import { type Diagnosis, diagnose } from "./diagnosis";
import { useEventsOf } from "./useEventsOf";

export function usePodDiagnosis(pod: Pod | undefined): Diagnosis | null {
  const nodeName = pod?.spec?.nodeName;
  const maySeeNode = useCan({ verb: "list", resource: NODES });
  const node = useObject(maySeeNode && nodeName ? { resource: NODES, name: nodeName } : null).data;
  const events = useEventsOf(pod);
  const now = useNow();
  return pod ? diagnose({ pod, events, node, now }) : null;
}

interface DiagnosisAlertProps {
  diagnosis: Diagnosis;
  /** The pod that the diagnosis is about, if any. */
  pod: Pod | undefined;
  hasPodLink?: boolean;
}

export function DiagnosisAlert({ diagnosis, pod, hasPodLink }: DiagnosisAlertProps): ReactElement {
  const { severity, sentence, crashed } = diagnosis;
  const { namespace, name } = pod?.metadata ?? {};
  const maySeeLog = useCan({ verb: "get", resource: PODS, subresource: "log", namespace, name });
  const query = { container: crashed?.name, previous: crashed?.status?.state?.running ? true : undefined };
  return (
    <section aria-label="Diagnosis">
      <Alert variant={severity} isInline component="p" title={sentence}>
        {pod && (hasPodLink || crashed) && (
          <div className="row">
            {hasPodLink && <Link to={objectAddress(PODS, pod.metadata)}>Go to the pod</Link>}
            {crashed && maySeeLog && <Link to={withQuery(objectAddress(PODS, pod.metadata, "logs"), query)}>Read its log</Link>}
          </div>
        )}
      </Alert>
    </section>
  );
}

export function PodDiagnosis({ pod }: { pod: Pod }): ReactElement | null {
  const diagnosis = usePodDiagnosis(pod);
  return diagnosis && <DiagnosisAlert diagnosis={diagnosis} pod={pod} />;
}
