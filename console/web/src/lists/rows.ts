// The columns, cells, filters and order of a list. No I/O.

import { compareText, formatAge, parseAge, secondsSince } from "../lib/format";
import { parseQuantity } from "../lib/quantity";
import type { Column, Row } from "../live/forms";

export interface ShownColumn extends Column {
  /** Among the server's cells. The namespace has none. */
  position: number | null;
}

/** The server sends ages as text. Those of built-in kinds have the type `string`. */
const AGE_COLUMNS = ["Age", "Last Seen", "First Seen", "Last Schedule"];
const STATE_COLUMNS = ["Status", "State", "Phase"];
const NAMESPACE_COLUMN: ShownColumn = { name: "Namespace", type: "string", description: "", priority: 0, position: null };

export function shownColumns(columns: Column[], show: { namespace: boolean; wide: boolean }): ShownColumn[] {
  const shown = columns
    .map((column, position): ShownColumn => ({ ...column, position }))
    .filter((column) => show.wide || column.priority === 0);
  return show.namespace ? shown.toSpliced(1, 0, NAMESPACE_COLUMN) : shown;
}

/** The column with a word such as `Running`. For events, it is their type. */
export function stateColumn(columns: Column[]): number {
  const isEvents = columns[0]?.name === "Last Seen";
  return columns.findIndex(({ name }) => (isEvents ? name === "Type" : STATE_COLUMNS.includes(name)));
}

export function plainText(cell: unknown): string {
  return typeof cell === "object" && cell !== null ? JSON.stringify(cell) : String(cell ?? "");
}

function rawText(row: Row, column: ShownColumn): string {
  return column.position === null ? (row.metadata.namespace ?? "") : plainText(row.cells[column.position]);
}

/** `null` if the cell is no age. */
function ageInCell(row: Row, column: ShownColumn, now: number): number | null {
  if (column.type !== "date" && !AGE_COLUMNS.includes(column.name)) {
    return null;
  }
  const received = parseAge(rawText(row, column));
  if (received !== null && column.name === "Age" && row.metadata.creationTimestamp) {
    return secondsSince(row.metadata.creationTimestamp, now);
  }
  return received === null ? null : received + Math.max(0, now - row.receivedAt) / 1000;
}

/** The server sends a row only when its object changes, so the ages in it go on here. */
export function cellText(row: Row, column: ShownColumn, now: number): string {
  const age = ageInCell(row, column, now);
  if (age !== null) {
    return formatAge(age);
  }
  const text = rawText(row, column);
  const elapsed = Math.max(0, now - row.receivedAt) / 1000;
  return column.name === "Restarts"
    ? text.replace(/\((\w+) ago\)/, (_, ago) => `(${formatAge((parseAge(ago) ?? 0) + elapsed)} ago)`)
    : text;
}

/** Keeps the rows that have every word in their name, namespace or cells. */
export function filterRows(rows: Row[], text: string): Row[] {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) {
    return rows;
  }
  return rows.filter(({ metadata, cells }) => {
    const searched = `${metadata.namespace ?? ""}/${metadata.name} ${cells.map(plainText).join(" ")}`.toLowerCase();
    return words.every((word) => searched.includes(word));
  });
}

function sortKey(row: Row, column: ShownColumn, now: number): number | string {
  const text = rawText(row, column);
  const number = column.name === "Name" ? null : parseQuantity(text.replace(/ \(.*/, ""));
  return ageInCell(row, column, now) ?? number ?? text;
}

function compareKeys(left: number | string, right: number | string): number {
  if (typeof left === "number") {
    return typeof right === "number" ? left - right : -1;
  }
  return typeof right === "number" ? 1 : compareText(left, right);
}

/** The order is the name of a column, with `-` before it for the reverse. Equal rows go by namespace and name. */
export function sortRows(rows: Row[], columns: ShownColumn[], order: string, now: number): Row[] {
  const byName = rows.toSorted(
    ({ metadata: left }, { metadata: right }) =>
      compareText(left.namespace ?? "", right.namespace ?? "") || compareText(left.name, right.name),
  );
  const column = columns.find(({ name }) => name === order.replace(/^-/, ""));
  if (!column) {
    return byName;
  }
  const direction = order.startsWith("-") ? -1 : 1;
  const keyed = byName.map((row) => ({ row, key: sortKey(row, column, now) }));
  return keyed.sort((left, right) => direction * compareKeys(left.key, right.key)).map(({ row }) => row);
}

/** In characters, judged by a sample. The browser cannot measure rows that it does not draw. */
export function columnWidth(rows: Row[], column: ShownColumn): number {
  const step = Math.ceil(rows.length / 200);
  let longest = column.name.length + 3;
  for (let index = 0; index < rows.length; index += step) {
    const row = rows[index];
    longest = Math.max(longest, row ? rawText(row, column).length : 0);
  }
  // Rounding up keeps the columns still while the cells change.
  return Math.min(Math.ceil(longest / 4) * 4, 60);
}
