import type { ReactElement } from "react";
import { useCan } from "../access/rights";
import { CRON_JOBS, isKind, JOBS, PODS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { useObjects } from "../live/hooks";
import { DiagnosisAlert, usePodDiagnosis } from "../pods/PodDiagnosis";
import { useEventsOf } from "../pods/useEventsOf";
import { useOwnPods } from "../pods/useOwnPods";
import { useNow } from "../ui/Age";
import { isTrouble } from "../ui/tone";
import { diagnoseWorkload, newestFirst, worstPod } from "./diagnosis";
import { workloadHealth } from "./health";
import { ownedBy } from "./owners";

/** The object whose pods tell the story: the workload itself, or the latest Job of a CronJob. */
function usePodOwner(workload: KubeObject): KubeObject | undefined {
  const { namespace } = workload.metadata;
  const isCronJob = isKind(workload, CRON_JOBS);
  const mayListJobs = useCan({ verb: "list", resource: JOBS, namespace });
  const jobs = useObjects(isCronJob && mayListJobs ? { resource: JOBS, namespace } : null).data ?? [];
  return isCronJob ? ownedBy(workload, jobs).sort(newestFirst)[0] : workload;
}

function Trouble({ workload }: { workload: KubeObject }): ReactElement | null {
  const owner = usePodOwner(workload);
  const mayListPods = useCan({ verb: "list", resource: PODS, namespace: workload.metadata.namespace });
  const pods = useOwnPods(mayListPods ? owner : undefined).data ?? [];
  const pod = worstPod(pods, useNow());
  const podDiagnosis = usePodDiagnosis(pod);
  const events = useEventsOf(workload);
  const diagnosis = diagnoseWorkload({ workload, podOwner: owner, events, podDiagnosis });
  return diagnosis && <DiagnosisAlert diagnosis={diagnosis} pod={pod} hasPodLink />;
}

/** Loads the pods only of a workload that is in trouble. */
export function WorkloadDiagnosis({ workload }: { workload: KubeObject }): ReactElement | null {
  const health = workloadHealth(workload);
  return health && isTrouble(health.tone) ? <Trouble workload={workload} /> : null;
}
