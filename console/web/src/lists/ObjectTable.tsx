// The server's table for one kind. Only the visible rows are drawn, and the table never scrolls sideways.

import { Table, Tbody, Th, Thead, Tr } from "@patternfly/react-table";
import { useVirtualizer } from "@tanstack/react-virtual";
import { type ReactElement, useCallback, useMemo, useState } from "react";
import { SelectionBar } from "../actions/SelectionBar";
import { pluralTitle, type Resource } from "../api/resources";
import { useCapacityColumns } from "../capacity/columns";
import { type Column, keyOf, type Row } from "../live/forms";
import { Choice } from "../ui/Inputs";
import { useWidth } from "../ui/useWidth";
import { listColumns } from "./columns";
import { ObjectRow } from "./ObjectRow";
import { healthReader, type ShownColumn, sortRows } from "./rows";
import { type Selection, useSelection } from "./selection";
import { fitWidths, widthRange } from "./widths";
import "./lists.css";

/** Of a row whose text does not wrap. */
const ROW_HEIGHT_PX = 38;
/** The checkbox and the menu of a row each have a column of this width. */
const CONTROL_WIDTH_PX = 36;
const STACKED_BELOW_PX = 600;

function Spacer({ height }: { height: number }): ReactElement | null {
  return height > 0 ? <tr aria-hidden style={{ height }} /> : null;
}

interface VisibleRowsProps {
  scroller: HTMLElement | null;
  resource: Resource;
  rows: Row[];
  columns: ShownColumn[];
  isStacked: boolean;
  selection: Selection | undefined;
}

function ignoreSelection(): void {}

function VisibleRows({ scroller, resource, rows, columns, isStacked, selection }: VisibleRowsProps): ReactElement {
  const getItemKey = useCallback((index: number) => (rows[index] ? keyOf(rows[index]) : index), [rows]);
  const virtualizer = useVirtualizer({
    count: rows.length,
    getScrollElement: () => scroller,
    estimateSize: () => ROW_HEIGHT_PX,
    getItemKey,
    overscan: 8,
    useFlushSync: false,
  });

  const visible = virtualizer.getVirtualItems();
  return (
    <Tbody>
      <Spacer height={visible[0]?.start ?? 0} />
      {visible.map(({ index, key }) => {
        const row = rows[index];
        return (
          row && (
            <ObjectRow
              key={key}
              resource={resource}
              row={row}
              index={index}
              columns={columns}
              isStacked={isStacked}
              isSelected={selection?.has(row)}
              onSelect={selection?.set ?? ignoreSelection}
              measure={virtualizer.measureElement}
            />
          )
        );
      })}
      <Spacer height={virtualizer.getTotalSize() - (visible.at(-1)?.end ?? 0)} />
    </Tbody>
  );
}

interface OrderProps {
  order: string;
  onOrder: (order: string) => void;
}

interface HeadingsProps extends OrderProps {
  columns: ShownColumn[];
  /** `null` if the rows are stacked. */
  widths: number[] | null;
}

function Headings({ columns, widths, order, onOrder }: HeadingsProps): ReactElement {
  if (!widths) {
    const orders = columns.flatMap(({ name }) => [name, `-${name}`]);
    const describe = (option: string): string => (option.startsWith("-") ? `By ${option.slice(1)}, descending` : `By ${option}`);
    return (
      <Th modifier="wrap" aria-label="Objects">
        <Choice label="Order" emptyText="Default order" options={orders} describe={describe} value={order} onChange={onOrder} />
      </Th>
    );
  }
  const sortBy = {
    index: columns.findIndex(({ name }) => name === order.replace(/^-/, "")),
    direction: order.startsWith("-") ? ("desc" as const) : ("asc" as const),
  };
  return (
    <>
      {columns.map(({ name, description }, columnIndex) => (
        <Th
          key={name}
          title={description}
          modifier="wrap"
          style={{ width: widths[columnIndex] }}
          sort={{ sortBy, columnIndex, onSort: (_event, _index, direction) => onOrder(direction === "desc" ? `-${name}` : name) }}
        >
          {name}
        </Th>
      ))}
    </>
  );
}

interface ObjectTableProps extends OrderProps {
  resource: Resource;
  /** Empty or `undefined` for all namespaces. */
  namespace: string | undefined;
  rows: Row[];
  columns: Column[];
  isWide?: boolean;
  /** Takes the rest of the page. Otherwise it is as high as its rows, up to a limit. */
  isFilling?: boolean;
}

export function ObjectTable(props: ObjectTableProps): ReactElement {
  const { resource, namespace, isWide = false, isFilling, order, onOrder } = props;
  const [scroller, setScroller] = useState<HTMLElement | null>(null);
  const hasNamespace = resource.isNamespaced && !namespace;
  const added = useCapacityColumns(resource, namespace, isFilling ? "list" : "section");
  const columns = useMemo(
    () => listColumns(resource, props.columns, { hasNamespace, isWide, added }),
    [resource, props.columns, hasNamespace, isWide, added],
  );
  const rows = useMemo(() => sortRows(props.rows, columns, order, Date.now()), [props.rows, columns, order]);
  const ranges = useMemo(() => columns.map((column) => widthRange(props.rows, column)), [props.rows, columns]);
  const selected = useSelection(rows);
  const selection = resource.kind === "Event" ? undefined : selected;
  const width = useWidth(scroller);
  const widths = width < STACKED_BELOW_PX ? null : fitWidths(ranges, width - (selection ? 2 * CONTROL_WIDTH_PX : 0));
  return (
    <>
      <div ref={setScroller} className={`object-table ${isFilling ? "fill" : "limited"}`}>
        <Table
          aria-label={pluralTitle(resource)}
          aria-rowcount={rows.length + 1}
          role="table"
          variant="compact"
          gridBreakPoint=""
          isStickyHeader
        >
          <Thead>
            <Tr aria-rowindex={1}>
              {selection && (
                <Th className="control" modifier="wrap" aria-label="Selection">
                  <input
                    type="checkbox"
                    aria-label="Select all"
                    checked={selection.rows.length === rows.length}
                    onChange={(event) => selection.setAll(event.target.checked)}
                  />
                </Th>
              )}
              <Headings columns={columns} widths={widths} order={order} onOrder={onOrder} />
              {selection && <Th className="control" modifier="wrap" aria-label="Actions" />}
            </Tr>
          </Thead>
          <VisibleRows
            scroller={scroller}
            resource={resource}
            rows={rows}
            columns={columns}
            isStacked={widths === null}
            selection={selection}
          />
        </Table>
      </div>
      {selection && selection.rows.length > 0 && (
        <SelectionBar
          resource={resource}
          namespace={namespace}
          rows={selection.rows}
          healthOf={healthReader(props.columns)}
          onClear={() => selection.setAll(false)}
        />
      )}
    </>
  );
}
