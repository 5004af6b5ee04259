import { Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import type { ReactElement, ReactNode } from "react";

interface SmallTableProps<T> {
  label: string;
  rows: T[];
  rowKey: (row: T) => string | number;
  /** The heading of each column, and what it shows of a row. */
  columns: Record<string, (row: T) => ReactNode>;
  /** The heading of the column with long texts, which gets the room that is left. */
  mainColumn?: string;
}

/** For a few rows whose cells may wrap. On a narrow screen, each row becomes a list. */
export function SmallTable<T>({ label, rows, rowKey, columns, mainColumn }: SmallTableProps<T>): ReactElement {
  return (
    <Table aria-label={label} role="table" variant="compact" className="small-table">
      <Thead noWrap>
        <Tr>
          {Object.keys(columns).map((heading) => (
            <Th key={heading}>{heading}</Th>
          ))}
        </Tr>
      </Thead>
      <Tbody>
        {rows.map((row) => (
          <Tr key={rowKey(row)}>
            {Object.entries(columns).map(([heading, cell]) => (
              <Td key={heading} dataLabel={heading}>
                <div className={heading === mainColumn ? "main-cell" : undefined}>{cell(row)}</div>
              </Td>
            ))}
          </Tr>
        ))}
      </Tbody>
    </Table>
  );
}
