// One Helm release: its history, and the values, notes and manifest of one revision.

import { Breadcrumb, BreadcrumbItem, Button } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { Link, useParams } from "react-router";
import { usePoll } from "../api/poll";
import { withQuery } from "../api/resources";
import type { Loaded } from "../api/types";
import { toYaml } from "../editor/text";
import { YamlEditor } from "../editor/YamlEditor";
import { ChangeList } from "../timeline/ChangeList";
import { fieldChanges } from "../timeline/changes";
import { inNamespace, releaseAddress } from "../ui/addresses";
import { SmallTable } from "../ui/SmallTable";
import { Empty, WhenLoaded } from "../ui/States";
import { StatusLabel } from "../ui/Status";
import { useParameter } from "../ui/useParameter";
import { Section, View } from "../ui/View";
import { fetchRecord, type ReleaseRecord, recordKey, useReleaseRecords } from "./hooks";
import { MAX_SHOWN_RECORDS, RECORD_COLUMNS, SecretsNotAllowed, SummaryCell } from "./ReleasesPage";
import { type ReleaseContents, readContents, releaseHealth, releaseName, revisionNumber } from "./release";

const PARTS = ["values", "chart defaults", "notes", "manifest"] as const;

type Part = (typeof PARTS)[number];

function useContents(record: ReleaseRecord | undefined): Loaded<ReleaseContents | undefined> {
  const load = async (signal: AbortSignal): Promise<ReleaseContents | undefined> =>
    record && readContents(await fetchRecord(record, signal));
  return usePoll({ key: ["helm contents", ...(record ? recordKey(record) : [])], load, isEnabled: record !== undefined });
}

interface ContentsProps {
  record: ReleaseRecord;
  previous: ReleaseRecord | undefined;
}

function ShownPart({ record, previous, part }: ContentsProps & { part: Part }): ReactElement {
  const loaded = useContents(record);
  const before = useContents(part === "values" ? previous : undefined).data;
  return (
    <WhenLoaded loaded={loaded}>
      {(contents) => {
        if (!contents || part === "notes") {
          return <pre className="data-value mono">{contents?.notes || "The chart has no notes."}</pre>;
        }
        const changes = before ? fieldChanges(before.values, contents.values) : [];
        const text = part === "manifest" ? contents.manifest : toYaml(part === "values" ? contents.values : contents.defaults);
        return (
          <>
            {previous && changes.length > 0 && (
              <div>
                Changed since revision {revisionNumber(previous)}:
                <ChangeList changes={changes} />
              </div>
            )}
            <YamlEditor text={text} />
          </>
        );
      }}
    </WhenLoaded>
  );
}

function Contents({ record, previous }: ContentsProps): ReactElement {
  const [shown, setShown] = useState<Part>();
  return (
    <Section title={`Revision ${revisionNumber(record)}`}>
      <div className="row">
        {PARTS.map((part) => (
          <Button
            key={part}
            variant={part === shown ? "primary" : "secondary"}
            onClick={() => setShown(part === shown ? undefined : part)}
          >
            {part === shown ? "Hide" : "Show"} {part}
          </Button>
        ))}
      </div>
      {shown ? (
        <ShownPart record={record} previous={previous} part={shown} />
      ) : (
        <p className="subtle">These may contain passwords, so they are hidden until you ask.</p>
      )}
    </Section>
  );
}

function Release({ history, latest }: { history: ReleaseRecord[]; latest: ReleaseRecord }): ReactElement {
  const [revision] = useParameter("revision");
  const record = history.find((candidate) => String(revisionNumber(candidate)) === revision) ?? latest;
  const address = releaseAddress(latest.metadata.namespace ?? "", releaseName(latest));
  return (
    <>
      <Contents record={record} previous={history[history.indexOf(record) + 1]} />
      <Section title="History">
        <SmallTable
          label="History"
          rows={history.slice(0, MAX_SHOWN_RECORDS)}
          rowKey={({ metadata }) => metadata.uid ?? metadata.name}
          mainColumn="Description"
          columns={{
            Revision: (row) => (
              <Link to={withQuery(address, { revision: revisionNumber(row) })}>Revision {revisionNumber(row)}</Link>
            ),
            ...RECORD_COLUMNS,
            Description: (row) => <SummaryCell record={row} show={({ description }) => description} />,
          }}
        />
      </Section>
    </>
  );
}

export default function ReleasePage(): ReactElement {
  const { namespace = "", name = "" } = useParams();
  const records = useReleaseRecords(namespace, name);
  const history = (records.data ?? []).toSorted((left, right) => revisionNumber(right) - revisionNumber(left));
  const [latest] = history;
  const breadcrumb = (
    <Breadcrumb>
      <BreadcrumbItem>
        <Link to={inNamespace("/helm", namespace)}>Helm releases in {namespace}</Link>
      </BreadcrumbItem>
    </Breadcrumb>
  );
  const missing = records.maySeeSecrets ? <Empty title="There is no such release" /> : <SecretsNotAllowed />;
  return (
    <View title={name} breadcrumb={breadcrumb} badge={latest && <StatusLabel {...releaseHealth(latest)} />}>
      <WhenLoaded loaded={records}>{() => (latest ? <Release history={history} latest={latest} /> : missing)}</WhenLoaded>
    </View>
  );
}
