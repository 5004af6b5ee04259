import { Alert } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan } from "../access/rights";
import { EVENTS, NODES, PODS, withQuery } from "../api/resources";
import type { Pod } from "../api/types";
import { useObject, useObjects } from "../live/hooks";
import { useNow } from "../ui/Age";
import { objectAddress } from "../ui/addresses";
import { diagnose } from "./diagnosis";
import { eventsOf, eventsSource } from "./events";

export function PodDiagnosis({ pod }: { pod: Pod }): ReactElement | null {
  const { namespace, name } = pod.metadata;
  const nodeName = pod.spec?.nodeName;
  const maySeeNode = useCan({ verb: "list", resource: NODES });
  const maySeeEvents = useCan({ verb: "list", resource: EVENTS, namespace });
  const maySeeLog = useCan({ verb: "get", resource: PODS, subresource: "log", namespace, name });
  const node = useObject(maySeeNode && nodeName ? { resource: NODES, name: nodeName } : null).data;
  const events = useObjects(maySeeEvents ? eventsSource(pod) : null).data ?? [];
  const diagnosis = diagnose({ pod, events: eventsOf(pod, events), node, now: useNow() });
  if (!diagnosis) {
    return null;
  }
  const { crashed } = diagnosis;
  const query = { container: crashed?.name, previous: crashed?.status?.state?.running ? true : undefined };
  return (
    <section aria-label="Diagnosis">
      <Alert variant={diagnosis.severity} isInline component="p" title={diagnosis.sentence}>
        {crashed && maySeeLog && <Link to={withQuery(objectAddress(PODS, pod.metadata, "logs"), query)}>Read its log</Link>}
      </Alert>
    </section>
  );
}
