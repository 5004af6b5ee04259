import { Button } from "@patternfly/react-core";
import { BoltIcon } from "@patternfly/react-icons";
import type { ReactElement } from "react";
import { Link, useSearchParams } from "react-router";
import { useCan } from "../access/rights";
import { compareText } from "../lib/format";
import { useObjects } from "../live/hooks";
import { Age } from "../ui/Age";
import { SmallTable } from "../ui/SmallTable";
import { Empty, WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import { View } from "../ui/View";
import { DRILLS, type Drill, isCutting, phaseOf } from "./drill";
import { StartDialog } from "./StartDialog";
import { StopButton } from "./StopButton";

function DrillTable({ drills }: { drills: Drill[] }): ReactElement {
  if (drills.length === 0) {
    return <Empty title="No drill has run yet" icon={BoltIcon} />;
  }
  return (
    <SmallTable
      label="Drills"
      rows={drills.toSorted((left, right) =>
        compareText(right.metadata.creationTimestamp ?? "", left.metadata.creationTimestamp ?? ""),
      )}
      rowKey={(drill) => drill.metadata.name}
      columns={{
        Name: ({ metadata }) => <Link to={`/drills/${metadata.name}`}>{metadata.name}</Link>,
        Zone: ({ spec }) => spec.zone,
        Duration: ({ spec }) => (spec.dryRun ? "dry run" : spec.duration),
        Phase: (drill) => <Status text={phaseOf(drill)} />,
        Message: ({ status }) => status?.message,
        Age: ({ metadata }) => <Age time={metadata.creationTimestamp} />,
      }}
    />
  );
}

export function DrillsPage(): ReactElement {
  const drills = useObjects({ resource: DRILLS });
  const mayStart = useCan({ verb: "create", resource: DRILLS });
  const [parameters, setParameters] = useSearchParams();
  const zoneToStart = parameters.get("start");
  const running = drills.data?.find(isCutting);
  const startButton = mayStart && <Button onClick={() => setParameters({ start: "" })}>Start a drill</Button>;
  return (
    <View
      title="Drills"
      description="A drill cuts one zone off for a while, and records what clients see."
      actions={running ? <StopButton drill={running} /> : startButton}
    >
      <WhenLoaded loaded={drills}>{(data) => <DrillTable drills={data} />}</WhenLoaded>
      {mayStart && zoneToStart !== null && (
        <StartDialog firstZone={zoneToStart} onClose={() => setParameters({}, { replace: true })} />
      )}
    </View>
  );
}
