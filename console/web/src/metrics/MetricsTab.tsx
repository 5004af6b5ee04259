import { ChartLineIcon } from "@patternfly/react-icons";
import type { ReactElement } from "react";
import { usePoll } from "../api/poll";
import { request } from "../api/request";
import { collectionPath, withQuery } from "../api/resources";
import type { KubeObject, List } from "../api/types";
import { formatBytes, formatCores } from "../lib/format";
import { Plot } from "../plot/Plot";
import { useHistory } from "../plot/samples";
import { Empty, WhenLoaded } from "../ui/States";
import { type Metrics, marksOf, toSample, type UsageSource } from "./usage";

const POLL_INTERVAL_MS = 5000;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

export function MetricsTab({ object, source }: { object: KubeObject; source: UsageSource }): ReactElement {
  const { resource, namespace, labelSelector, fieldSelector, line } = source;
  const path = withQuery(collectionPath(resource, namespace), { labelSelector, fieldSelector });
  const list = usePoll({
    key: ["metrics", path],
    load: (signal) => request<List<Metrics>>(path, { signal }),
    intervalMs: POLL_INTERVAL_MS,
  });
  const items = list.data?.items ?? [];
  const cpu = useHistory(`cpu ${path}`, toSample(items, line, "cpu"));
  const memory = useHistory(`memory ${path}`, toSample(items, line, "memory"));
  return (
    <WhenLoaded loaded={list}>
      {() =>
        cpu.times.length === 0 ? (
          <Empty title="No measurements yet" icon={ChartLineIcon}>
            Metrics are collected only for running pods, and appear shortly after a pod starts.
          </Empty>
        ) : (
          <>
            <div className="columns">
              <Plot title="CPU" data={cpu} marks={marksOf(object, "cpu")} format={formatCores} minTop={0.005} />
              <Plot
                title="Memory"
                data={memory}
                marks={marksOf(object, "memory")}
                format={formatBytes}
                minTop={2 ** 20}
                steps={POWERS_OF_TWO}
              />
            </div>
            <p className="subtle">The plots grow while this view is open. The cluster keeps no history.</p>
          </>
        )
      }
    </WhenLoaded>
  );
}
