import type { ReactElement } from "react";
import { textAt } from "../lib/json";
import { Age } from "../ui/Age";
import { SmallTable } from "../ui/SmallTable";
import { Status } from "../ui/Status";
import { conditionTone } from "../ui/tone";

/** A custom object may have anything in this place, so only texts are taken from it. */
export function ConditionTable({ conditions }: { conditions: unknown[] }): ReactElement {
  const rows = conditions.map((condition, index) => ({ index, text: (field: string): string => textAt(condition, field) ?? "" }));
  const hasHeartbeats = rows.some(({ text }) => text("lastHeartbeatTime"));
  return (
    <SmallTable<(typeof rows)[number]>
      label="Conditions"
      rows={rows}
      rowKey={({ index }) => index}
      mainColumn="Message"
      columns={{
        Type: ({ text }) => text("type"),
        Status: ({ text }) => <Status text={text("status")} tone={conditionTone(text("type"), text("status"))} />,
        Since: ({ text }) => <Age time={text("lastTransitionTime")} />,
        ...(hasHeartbeats && { Reported: ({ text }) => <Age time={text("lastHeartbeatTime")} suffix=" ago" /> }),
        Reason: ({ text }) => text("reason"),
        Message: ({ text }) => text("message"),
      }}
    />
  );
}
