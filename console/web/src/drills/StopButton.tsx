import { Button } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { useCan } from "../access/rights";
import { patch } from "../api/request";
import { objectPath } from "../api/resources";
import { Problem } from "../ui/States";
import { useTask } from "../ui/useTask";
import { DRILLS, type Drill, isCutting } from "./drill";

/** It does not ask first: stopping is the safe direction. */
export function StopButton({ drill }: { drill: Drill }): ReactElement | null {
  const mayStop = useCan({ verb: "patch", resource: DRILLS, name: drill.metadata.name });
  const task = useTask();
  if (!mayStop || !isCutting(drill)) {
    return null;
  }
  const stop = (): Promise<unknown> => patch(objectPath(DRILLS, drill.metadata), { spec: { stop: true } });
  return (
    <>
      <Button variant="danger" isLoading={task.isRunning} onClick={() => task.run(stop)}>
        Stop the drill
      </Button>
      <Problem error={task.error} />
    </>
  );
}
