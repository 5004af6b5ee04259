// The report of a drill. It grows while the drill runs.

import { Breadcrumb, BreadcrumbItem } from "@patternfly/react-core";
import { type ReactElement, useMemo } from "react";
import { Link, useParams } from "react-router";
import { counted, formatCount } from "../lib/format";
import { useObject } from "../live/hooks";
import { Plot } from "../plot/Plot";
import { Figures } from "../ui/Figures";
import { SmallTable } from "../ui/SmallTable";
import { Empty, WhenLoaded } from "../ui/States";
import { Status, StatusLabel } from "../ui/Status";
import { View } from "../ui/View";
import {
  CALLS_PER_SECOND,
  DRILLS,
  type Drill,
  type DrillStatus,
  describeClients,
  failedCallsBySecond,
  phaseOf,
  stretchesOf,
} from "./drill";
import { StopButton } from "./StopButton";

function Seconds({ status }: { status: DrillStatus }): ReactElement {
  const data = useMemo(() => {
    const values = failedCallsBySecond(status);
    return { times: values.map((_, second) => second), series: [{ label: "Failed calls", values }] };
  }, [status]);
  return (
    <>
      <Plot title="Failed calls per second" data={data} format={formatCount} minTop={CALLS_PER_SECOND} isPerSecond />
      <SmallTable
        label="Seconds"
        rows={stretchesOf(status)}
        rowKey={(stretch) => stretch.seconds}
        columns={{
          Second: (stretch) => stretch.seconds,
          Zone: (stretch) => (stretch.isCut ? "cut off" : "reconnected"),
          "Failed calls": ({ failed }) => (
            <Status text={failed > 0 ? `${failed}` : "none"} tone={failed > 0 ? "danger" : "success"} />
          ),
          Services: (stretch) => stretch.services.join(", "),
        }}
      />
    </>
  );
}

function Report({ drill }: { drill: Drill }): ReactElement {
  const status = drill.status ?? {};
  const { observedSeconds = 0, failures = [], targets = [] } = status;
  const calls = observedSeconds * targets.length * CALLS_PER_SECOND;
  const failed = failures.reduce((sum, failure) => sum + failure.failed, 0);
  const tone = failed > 0 ? "warning" : "success";
  return (
    <>
      <Figures
        figures={[
          { label: "Zone", value: drill.spec.zone },
          { label: "Cut off for", value: `${status.endedAtSecond ?? observedSeconds} s of ${drill.spec.duration}` },
          { label: "Failed calls", value: `${formatCount(failed)} of ${formatCount(calls)}`, tone },
          { label: "Calls failed in", value: counted(failures.length, "second"), tone },
        ]}
      />
      {!["Pending", "Refused"].includes(phaseOf(drill)) && <p>{describeClients(status)}</p>}
      {calls > 0 && <Seconds status={status} />}
    </>
  );
}

export function DrillPage(): ReactElement {
  const { name = "" } = useParams();
  const loaded = useObject({ resource: DRILLS, name });
  const drill = loaded.data;
  const breadcrumb = (
    <Breadcrumb>
      <BreadcrumbItem>
        <Link to="/drills">Drills</Link>
      </BreadcrumbItem>
    </Breadcrumb>
  );
  return (
    <View
      title={name}
      breadcrumb={breadcrumb}
      badge={drill && <StatusLabel text={phaseOf(drill)} />}
      description={drill?.status?.message}
      actions={drill && <StopButton drill={drill} />}
    >
      <WhenLoaded loaded={loaded}>
        {(data) => (data ? <Report drill={data} /> : <Empty title="There is no such drill" />)}
      </WhenLoaded>
    </View>
  );
}
