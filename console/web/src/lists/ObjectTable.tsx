// The server's table for one kind. Only the visible rows are drawn.

import { Table, Tbody, Th, Thead, Tr } from "@patternfly/react-table";
import { useVirtualizer } from "@tanstack/react-virtual";
import { memo, type ReactElement, useMemo, useState } from "react";
import { Link } from "react-router";
import { pluralTitle, type Resource } from "../api/resources";
import { type Column, keyOf, type Row } from "../live/forms";
import { useTimedText } from "../ui/Age";
import { objectAddress } from "../ui/addresses";
import { Status } from "../ui/Status";
import { cellText, columnWidth, type ShownColumn, shownColumns, sortRows, stateColumn } from "./rows";
import "./lists.css";

/** `lists.css` has the same height. */
const ROW_HEIGHT_PX = 38;
const CELL_PADDING_CH = 3;

interface CellProps {
  row: Row;
  column: ShownColumn;
  address: string | undefined;
  isState: boolean;
}

function Cell({ row, column, address, isState }: CellProps): ReactElement {
  const text = useTimedText((now) => cellText(row, column, now));
  if (address) {
    return (
      <td title={text}>
        <Link to={address}>{text || row.metadata.name}</Link>
      </td>
    );
  }
  return <td title={text}>{isState && text ? <Status text={text} /> : text}</td>;
}

interface RowProps {
  resource: Resource;
  row: Row;
  index: number;
  columns: ShownColumn[];
  statePosition: number;
}

/** PatternFly's own cells measure themselves when they appear, which forces a layout. */
const ObjectRow = memo(function ObjectRow({ resource, row, index, columns, statePosition }: RowProps): ReactElement {
  const linked = columns.find(({ name }) => name === "Name" || name === "Reason") ?? columns[0];
  return (
    <tr aria-rowindex={index + 2}>
      {columns.map((column) => (
        <Cell
          key={column.position}
          row={row}
          column={column}
          address={column === linked ? objectAddress(resource, row.metadata) : undefined}
          isState={column.position === statePosition}
        />
      ))}
    </tr>
  );
});

function Spacer({ height }: { height: number }): ReactElement | null {
  return height > 0 ? <tr aria-hidden style={{ height }} /> : null;
}

interface VisibleRowsProps extends Omit<RowProps, "row" | "index"> {
  scroller: HTMLElement | null;
  rows: Row[];
}

function VisibleRows({ scroller, resource, rows, columns, statePosition }: VisibleRowsProps): ReactElement {
  const virtualizer = useVirtualizer({
    count: rows.length,
    getScrollElement: () => scroller,
    estimateSize: () => ROW_HEIGHT_PX,
    overscan: 8,
  });

  const visible = virtualizer.getVirtualItems();
  return (
    <Tbody>
      <Spacer height={visible[0]?.start ?? 0} />
      {visible.map(({ index }) => {
        const row = rows[index];
        return (
          row && (
            <ObjectRow
              key={keyOf(row)}
              resource={resource}
              row={row}
              index={index}
              columns={columns}
              statePosition={statePosition}
            />
          )
        );
      })}
      <Spacer height={virtualizer.getTotalSize() - (visible.at(-1)?.end ?? 0)} />
    </Tbody>
  );
}

interface ObjectTableProps {
  resource: Resource;
  rows: Row[];
  columns: Column[];
  hasNamespace: boolean;
  isWide?: boolean;
  /** Takes the rest of the page. Otherwise it is as high as its rows, up to a limit. */
  isFilling?: boolean;
  order: string;
  onOrder: (order: string) => void;
}

export function ObjectTable(props: ObjectTableProps): ReactElement {
  const { resource, hasNamespace, isWide = false, isFilling, order, onOrder } = props;
  const [scroller, setScroller] = useState<HTMLElement | null>(null);
  const columns = useMemo(
    () => shownColumns(props.columns, { namespace: hasNamespace, wide: isWide }),
    [props.columns, hasNamespace, isWide],
  );
  const rows = useMemo(() => sortRows(props.rows, columns, order, Date.now()), [props.rows, columns, order]);
  const widths = useMemo(() => columns.map((column) => columnWidth(props.rows, column) + CELL_PADDING_CH), [props.rows, columns]);
  const sortBy = {
    index: columns.findIndex(({ name }) => name === order.replace(/^-/, "")),
    direction: order.startsWith("-") ? ("desc" as const) : ("asc" as const),
  };
  return (
    <div ref={setScroller} className={`object-table ${isFilling ? "fill" : "limited"}`}>
      <Table
        aria-label={pluralTitle(resource)}
        aria-rowcount={rows.length + 1}
        role="table"
        variant="compact"
        gridBreakPoint=""
        isStickyHeader
      >
        <Thead noWrap>
          <Tr aria-rowindex={1}>
            {columns.map(({ name, position, description }, columnIndex) => (
              <Th
                key={position}
                title={description}
                style={{ width: `${widths[columnIndex]}ch` }}
                sort={{
                  sortBy,
                  columnIndex,
                  onSort: (_event, _index, direction) => onOrder(direction === "desc" ? `-${name}` : name),
                }}
              >
                {name}
              </Th>
            ))}
          </Tr>
        </Thead>
        <VisibleRows
          scroller={scroller}
          resource={resource}
          rows={rows}
          columns={columns}
          statePosition={stateColumn(props.columns)}
        />
      </Table>
    </div>
  );
}
