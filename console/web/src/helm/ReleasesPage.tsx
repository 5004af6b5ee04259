// The Helm releases of a namespace, as `helm list --all` shows them.

import { Alert } from "@patternfly/react-core";
import type { ReactElement, ReactNode } from "react";
import { Link } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { formatCount } from "../lib/format";
import { Age } from "../ui/Age";
import { releaseAddress } from "../ui/addresses";
import { FilterInput } from "../ui/Inputs";
import { SmallTable } from "../ui/SmallTable";
import { Empty, WhenLoaded } from "../ui/States";
import { Status } from "../ui/Status";
import { useParameter } from "../ui/useParameter";
import { View } from "../ui/View";
import { type ReleaseRecord, useReleaseRecords, useReleaseSummary } from "./hooks";
import { latestRevisions, type ReleaseSummary, releaseHealth, releaseName, revisionNumber } from "./release";

/** Each row takes a request for up to 1 MiB. */
export const MAX_SHOWN_RECORDS = 100;

interface SummaryCellProps {
  record: ReleaseRecord;
  show: (summary: ReleaseSummary) => ReactNode;
  /** One cell of a row says why the record cannot be read. */
  hasError?: boolean;
}

export function SummaryCell({ record, show, hasError }: SummaryCellProps): ReactNode {
  const { data, error } = useReleaseSummary(record);
  if (data && !(data instanceof Error)) {
    return show(data) || "–";
  }
  return hasError && (data ?? error)?.message;
}

/** The columns that the list of releases and a release's history share. */
export const RECORD_COLUMNS: Record<string, (record: ReleaseRecord) => ReactNode> = {
  Status: (record) => <Status {...releaseHealth(record)} />,
  Chart: (record) => <SummaryCell record={record} show={({ chart, chartVersion }) => `${chart} ${chartVersion}`} hasError />,
  "App version": (record) => <SummaryCell record={record} show={({ appVersion }) => appVersion} />,
  Updated: (record) => <SummaryCell record={record} show={({ updated }) => <Age time={updated} suffix=" ago" />} />,
};

export function SecretsNotAllowed(): ReactElement {
  const title = "Helm keeps its releases in Secrets, which your roles do not allow you to read here.";
  return <Alert variant="info" isInline component="p" title={title} />;
}

function Releases({ releases }: { releases: ReleaseRecord[] }): ReactElement {
  const address = (record: ReleaseRecord): string => releaseAddress(record.metadata.namespace ?? "", releaseName(record));
  return (
    <>
      <SmallTable
        label="Helm releases"
        rows={releases.slice(0, MAX_SHOWN_RECORDS)}
        rowKey={address}
        mainColumn="Name"
        columns={{
          Name: (record) => <Link to={address(record)}>{releaseName(record)}</Link>,
          ...RECORD_COLUMNS,
          Revision: revisionNumber,
          Namespace: ({ metadata }) => metadata.namespace,
        }}
      />
      {releases.length > MAX_SHOWN_RECORDS && (
        <p className="subtle">
          These are the first {MAX_SHOWN_RECORDS} of {formatCount(releases.length)} releases. Use the filter, or choose a
          namespace.
        </p>
      )}
    </>
  );
}

export function ReleasesPage(): ReactElement {
  const records = useReleaseRecords(useNamespace());
  const [text, setText] = useParameter("filter");
  return (
    <View title="Helm releases" actions={<NamespacePicker />}>
      <div className="row">
        <FilterInput label="Filter by name" value={text} onChange={setText} />
      </div>
      <WhenLoaded loaded={records}>
        {(data) => {
          const releases = latestRevisions(data).filter((record) => releaseName(record).includes(text.trim().toLowerCase()));
          return (
            <>
              {!records.maySeeSecrets && <SecretsNotAllowed />}
              {releases.length > 0 && <Releases releases={releases} />}
              {releases.length === 0 && records.maySeeSecrets && (
                <Empty title={text ? "Nothing matches the filter" : "There are no Helm releases"} />
              )}
            </>
          );
        }}
      </WhenLoaded>
    </View>
  );
}
