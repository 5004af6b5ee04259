// What runs in a namespace. It is the first page of a user who may not see the map.

import { CubesIcon, LockIcon } from "@patternfly/react-icons";
import type { ReactElement } from "react";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { useMayList } from "../access/rights";
import { isForbidden } from "../api/errors";
import { CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, JOBS, PODS, STATEFUL_SETS } from "../api/resources";
import { NamespaceCapacitySection } from "../capacity/sections";
import { useTables } from "../live/hooks";
import type { Source } from "../live/LiveList";
import { Empty, Loading } from "../ui/States";
import { View } from "../ui/View";
import { TableSection } from "./TableSection";

const WORKLOADS = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, CRON_JOBS, JOBS, PODS];

function Workloads({ sources, namespace }: { sources: Source[]; namespace: string }): ReactElement {
  const tables = useTables(sources);
  const place = namespace ? `in ${namespace}` : "in all namespaces";
  if (tables.every(({ error }) => isForbidden(error))) {
    return (
      <Empty title="Choose a namespace" icon={LockIcon}>
        Your roles do not allow you to see the workloads {place}. Choose or type one of your namespaces above.
      </Empty>
    );
  }
  const shown = sources.filter((_, index) => {
    const table = tables[index];
    return table?.data?.items.length || (table?.error && !isForbidden(table.error));
  });
  if (shown.length === 0) {
    return tables.some(({ data, error }) => !data && !error) ? (
      <Loading />
    ) : (
      <Empty title={`No workloads ${place}`} icon={CubesIcon} />
    );
  }
  return (
    <>
      {namespace && <NamespaceCapacitySection namespace={namespace} />}
      {shown.map((source) => (
        <TableSection key={source.resource.plural} source={source} />
      ))}
    </>
  );
}

export function WorkloadsPage(): ReactElement {
  const namespace = useNamespace();
  const mayList = useMayList(namespace);
  return (
    <View title="Workloads" actions={<NamespacePicker />}>
      {mayList && namespace !== undefined ? (
        <Workloads sources={WORKLOADS.filter(mayList).map((resource) => ({ resource, namespace }))} namespace={namespace} />
      ) : (
        <Loading />
      )}
    </View>
  );
}
