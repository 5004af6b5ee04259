// One row of a list: as cells side by side, or stacked in one cell where those do not fit.

import { memo, type ReactElement, type ReactNode } from "react";
import { RowMenu } from "../actions/RowMenu";
import type { Resource } from "../api/resources";
import type { Row } from "../live/forms";
import { useTimedText } from "../ui/Age";
import { cellText, type ShownColumn } from "./rows";

function CellText({ row, column }: { row: Row; column: ShownColumn }): string {
  return useTimedText((now) => cellText(row, column, now)) || "–";
}

function content(row: Row, column: ShownColumn): ReactNode {
  return column.render ? column.render(row) : <CellText row={row} column={column} />;
}

function StackedCells({ row, columns }: { row: Row; columns: ShownColumn[] }): ReactElement {
  return (
    <td>
      <div className="stacked">
        {columns
          .filter((column) => column.text(row) !== "")
          .map((column) => (
            <div key={column.name} className={`cell-${column.role ?? "other"}`}>
              {!column.role && <span className="subtle">{column.name} </span>}
              {content(row, column)}
            </div>
          ))}
      </div>
    </td>
  );
}

interface ObjectRowProps {
  resource: Resource;
  row: Row;
  index: number;
  columns: ShownColumn[];
  isStacked: boolean;
  /** `undefined` if the list has no actions. */
  isSelected: boolean | undefined;
  onSelect: (row: Row, isSelected: boolean) => void;
  measure: (element: HTMLElement | null) => void;
}

/** PatternFly's own cells measure themselves when they appear, which forces a layout. */
export const ObjectRow = memo(function ObjectRow(props: ObjectRowProps): ReactElement {
  const { resource, row, index, columns, isStacked, isSelected, onSelect, measure } = props;
  const state = columns.find(({ role }) => role === "state")?.text(row) ?? "";
  return (
    <tr ref={measure} data-index={index} aria-rowindex={index + 2} className={isSelected ? "is-selected" : undefined}>
      {isSelected !== undefined && (
        <td className="control">
          <input
            type="checkbox"
            aria-label={`Select ${row.metadata.name}`}
            checked={isSelected}
            onChange={(event) => onSelect(row, event.target.checked)}
          />
        </td>
      )}
      {isStacked ? (
        <StackedCells row={row} columns={columns} />
      ) : (
        columns.map((column) => <td key={column.name}>{content(row, column)}</td>)
      )}
      {isSelected !== undefined && (
        <td className="control">
          <RowMenu resource={resource} target={row.metadata} state={state} />
        </td>
      )}
    </tr>
  );
});
