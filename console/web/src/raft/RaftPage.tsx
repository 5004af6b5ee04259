// The masters as members of the Raft group.

import type { ReactElement } from "react";
import { type Member, type RaftGroup, useRaftGroup } from "../cluster/reports";
import { formatBytes, formatCount, formatSeconds } from "../lib/format";
import { Plot } from "../plot/Plot";
import { type Sample, useHistory } from "../plot/samples";
import { useNow } from "../ui/Age";
import { type Figure, Figures } from "../ui/Figures";
import { SmallTable } from "../ui/SmallTable";
import { WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import { View } from "../ui/View";

function shown(value: number | null, format: (value: number) => string): string {
  return value === null ? "–" : format(value);
}

function figuresOf({ leader, term, members }: RaftGroup): Figure[] {
  const voters = members.filter((member) => member.voter);
  const answering = voters.filter((member) => member.answers).length;
  const spare = answering - (Math.floor(voters.length / 2) + 1);
  return [
    { label: "Leader", value: leader ?? "none", tone: leader ? "success" : "danger" },
    { label: "Term", value: formatCount(term) },
    {
      label: "Voters responding",
      value: `${answering} of ${voters.length}`,
      tone: answering === voters.length ? "success" : "warning",
    },
    spare < 0
      ? { label: "Quorum", value: "lost", tone: "danger" }
      : { label: "Failures tolerated", value: spare, tone: spare > 0 ? "success" : "warning" },
  ];
}

function MemberState({ member }: { member: Member }): ReactElement {
  const role = member.answers ? (member.role ?? "responding") : "not responding";
  const tone = member.problem ? "warning" : "success";
  return (
    <>
      <Status text={member.voter ? role : `${role}, non-voting`} tone={member.answers ? tone : "danger"} />
      {member.problem && <p className="subtle">{member.problem}</p>}
    </>
  );
}

function Group({ group, isFresh }: { group: RaftGroup; isFresh: boolean }): ReactElement {
  const time = Math.floor(useNow() / 1000);
  const sample = (value: (member: Member) => number | null): Sample => ({
    time,
    values: new Map(group.members.map((member) => [member.name, isFresh ? value(member) : null])),
  });
  const lags = useHistory(
    "raft lag",
    sample((member) => member.lag),
  );
  const syncs = useHistory(
    "raft sync",
    sample((member) => member.syncP99Seconds),
  );
  return (
    <>
      <Figures figures={figuresOf(group)} />
      <SmallTable
        label="Members"
        rows={group.members}
        rowKey={(member) => member.name}
        columns={{
          Master: (member) => <strong>{member.name}</strong>,
          Zone: (member) => member.zone || "–",
          Role: (member) => <MemberState member={member} />,
          "Applied entry": (member) => shown(member.applied, formatCount),
          Lag: (member) => shown(member.lag, formatCount),
          "Sync, mean": (member) => shown(member.syncMeanSeconds, formatSeconds),
          "Sync, p99": (member) => shown(member.syncP99Seconds, formatSeconds),
          Size: (member) => shown(member.sizeBytes, formatBytes),
        }}
      />
      <div className="columns">
        <Plot title="Lag, in entries" data={lags} format={formatCount} minTop={10} />
        <Plot title="Sync time, p99 of the last 256" data={syncs} format={formatSeconds} minTop={0.005} />
      </div>
    </>
  );
}

export function RaftPage(): ReactElement {
  const group = useRaftGroup();
  return (
    <View title="Raft group" description="A write is committed once a majority of the masters has synced it to disk.">
      <WhenLoaded loaded={group}>{(data) => <Group group={data} isFresh={!group.error} />}</WhenLoaded>
    </View>
  );
}
