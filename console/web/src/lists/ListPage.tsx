// The live list of any kind. All its filters are in the address.

import { Button } from "@patternfly/react-core";
import { FilterIcon } from "@patternfly/react-icons";
import { type ReactElement, useMemo, useState } from "react";
import { useNavigate } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { useCan } from "../access/rights";
import type { ServedResource } from "../api/discovery";
import { pluralTitle, resourceId } from "../api/resources";
import { counted, formatCount } from "../lib/format";
import type { Row } from "../live/forms";
import { useTable } from "../live/hooks";
import type { Contents } from "../live/LiveList";
import { inNamespace, NEEDS_ATTENTION } from "../ui/addresses";
import { Choice, FilterInput, Toggle } from "../ui/Inputs";
import { Empty, WhenLoaded } from "../ui/States";
import { isTrouble } from "../ui/tone";
import { useParameter, useSwitchParameter } from "../ui/useParameter";
import { View } from "../ui/View";
import { ObjectTable } from "./ObjectTable";
import { filterRows, healthReader } from "./rows";
import { WithResource } from "./WithResource";

function narrow(table: Contents<Row> | undefined, text: string, state: string): { rows: Row[]; states: string[] } {
  const healthOf = healthReader(table?.columns ?? []);
  const states = new Set<string>();
  const rows: Row[] = [];
  for (const row of table?.items ?? []) {
    const health = healthOf(row);
    if (health) {
      states.add(health.text);
    }
    if (!state || health?.text === state || (state === NEEDS_ATTENTION && health && isTrouble(health.tone))) {
      rows.push(row);
    }
  }
  return { rows: filterRows(rows, text), states: states.size > 0 ? [NEEDS_ATTENTION, ...[...states].sort()] : [] };
}

function describeCount(shown: number, table: Contents<Row>): string {
  const { length } = table.items;
  const count = shown === length ? counted(length, "object") : `${formatCount(shown)} of ${counted(length, "object")}`;
  return table.isComplete ? count : `${count}, loading more`;
}

function List({ resource }: { resource: ServedResource }): ReactElement {
  const chosen = useNamespace();
  const namespace = resource.isNamespaced ? chosen : "";
  const [text, setText] = useParameter("filter");
  const [labelSelector, setLabelSelector] = useParameter("labels");
  const [fieldSelector, setFieldSelector] = useParameter("fields");
  const [state, setState] = useParameter("state");
  const [order, setOrder] = useParameter("order");
  const [isWide, setWide] = useSwitchParameter("wide");
  const [areFiltersShown, setFiltersShown] = useState(Boolean(labelSelector || fieldSelector || state));
  const navigate = useNavigate();
  const mayCreate = useCan({ verb: "create", resource, namespace }) && resource.verbs.includes("create");
  const table = useTable(namespace === undefined ? null : { resource, namespace, labelSelector, fieldSelector });
  const { rows, states } = useMemo(() => narrow(table.data, text, state), [table.data, text, state]);

  const title = pluralTitle(resource);
  const isFiltered = Boolean(text || labelSelector || fieldSelector || state);
  const emptyTitle = `There are no ${title}${namespace ? ` in ${namespace}` : ""}`;
  const actions = (
    <>
      {resource.isNamespaced && <NamespacePicker />}
      {mayCreate && <Button onClick={() => navigate(inNamespace(`/create/${resourceId(resource)}`, chosen))}>Create</Button>}
    </>
  );
  return (
    <View
      title={title}
      badge={<span className="subtle">{table.data && describeCount(rows.length, table.data)}</span>}
      actions={actions}
    >
      <div className={`row filters ${areFiltersShown ? "" : "is-folded"}`}>
        <FilterInput label="Filter by any text" value={text} onChange={setText} />
        <Button
          className="filters-toggle"
          variant="control"
          aria-label="More filters"
          aria-expanded={areFiltersShown}
          icon={<FilterIcon />}
          onClick={() => setFiltersShown(!areFiltersShown)}
        />
        <FilterInput
          label="Label selector"
          placeholder="Labels, such as app=web"
          value={labelSelector}
          onChange={setLabelSelector}
        />
        {fieldSelector && <FilterInput label="Field selector" value={fieldSelector} onChange={setFieldSelector} />}
        {(states.length > 0 || state) && (
          <Choice label="State" emptyText="Any state" options={states} value={state} onChange={setState} />
        )}
        {table.data?.columns.some(({ priority }) => priority > 0) && (
          <Toggle label="More columns" value={isWide} onChange={setWide} />
        )}
      </div>
      <WhenLoaded loaded={table}>
        {({ columns }) =>
          rows.length === 0 ? (
            <Empty title={isFiltered ? "Nothing matches the filters" : emptyTitle} />
          ) : (
            <ObjectTable
              resource={resource}
              rows={rows}
              columns={columns}
              namespace={namespace}
              isWide={isWide}
              isFilling
              order={order || (resource.kind === "Event" ? "Last Seen" : "")}
              onOrder={setOrder}
            />
          )
        }
      </WhenLoaded>
    </View>
  );
}

export function ListPage(): ReactElement {
  return <WithResource>{(resource) => <List resource={resource} />}</WithResource>;
}
