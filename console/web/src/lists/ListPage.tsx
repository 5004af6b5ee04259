// The live list of any kind. All its filters are in the address.

import { Button } from "@patternfly/react-core";
import { type ReactElement, useMemo } from "react";
import { useNavigate } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { useCan } from "../access/rights";
import type { ServedResource } from "../api/discovery";
import { pluralTitle, resourceId } from "../api/resources";
import { formatCount } from "../lib/format";
import type { Row } from "../live/forms";
import { useTable } from "../live/hooks";
import type { Contents } from "../live/LiveList";
import { inNamespace } from "../ui/addresses";
import { Choice, FilterInput, Toggle } from "../ui/Inputs";
import { Empty, WhenLoaded } from "../ui/States";
import { useParameter, useSwitchParameter } from "../ui/useParameter";
import { View } from "../ui/View";
import { ObjectTable } from "./ObjectTable";
import { filterRows, plainText, stateColumn } from "./rows";
import { WithResource } from "./WithResource";

function narrow(table: Contents<Row> | undefined, text: string, state: string): { rows: Row[]; states: string[] } {
  const position = stateColumn(table?.columns ?? []);
  const all = table?.items ?? [];
  const stateOf = (row: Row): string => plainText(row.cells[position]);
  const states = position < 0 ? [] : [...new Set(all.map(stateOf))].filter(Boolean).sort();
  return { rows: filterRows(state ? all.filter((row) => stateOf(row) === state) : all, text), states };
}

function describeCount(shown: number, table: Contents<Row>): string {
  const all = formatCount(table.items.length);
  const count = shown === table.items.length ? `${all} in all` : `${formatCount(shown)} of ${all}`;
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
      <div className="row">
        <FilterInput label="Filter by any text" value={text} onChange={setText} />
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
              hasNamespace={resource.isNamespaced && !namespace}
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
