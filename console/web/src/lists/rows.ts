// The columns, cells, filters and order of a list. No I/O.

import type { ReactNode } from "react";
import { compareText, formatAge, parseAge, secondsSince } from "../lib/format";
import { parseQuantity } from "../lib/quantity";
import type { Column, Row } from "../live/forms";
import { type Health, toneOf } from "../ui/tone";

export interface ShownColumn extends Column {
  text: (row: Row) => string;
  /** The name and the state come first at every width. A message gets the room that is left. */
  role?: "name" | "state" | "message";
  /** Shown instead of the text. */
  render?: (row: Row) => ReactNode;
  /** By default, rows are sorted by the text, or by the age or quantity in it. */
  sortValue?: (row: Row) => number;
  /** In characters. By default, it follows from the texts. */
  width?: number;
}

export type HealthReader = (row: Row) => Health | undefined;

/** The server sends ages as text. Those of built-in kinds have the type `string`. */
const AGE_COLUMNS = ["Age", "Last Seen", "First Seen", "Last Schedule"];
const STATE_COLUMNS = ["Status", "State", "Phase"];
/** What the server prints for a field that is not set. */
const UNSET = ["<none>", "<unset>", "<unknown>", "<nil>"];

export function newColumn(name: string, text: (row: Row) => string): ShownColumn {
  return { name, type: "string", description: "", priority: 0, text };
}

function plainText(cell: unknown): string {
  const text = typeof cell === "object" && cell !== null ? JSON.stringify(cell) : String(cell ?? "");
  return UNSET.includes(text) ? "" : text;
}

export function serverColumns(columns: Column[]): ShownColumn[] {
  return columns.map((column, position) => ({ ...column, text: (row) => plainText(row.cells[position]) }));
}

/** The server's column with a word such as `Running`. For events, it is their type. */
export function findStateColumn<T extends Column>(columns: T[]): T | undefined {
  const isEvents = columns[0]?.name === "Last Seen";
  return columns.find(({ name }) => (isEvents ? name === "Type" : STATE_COLUMNS.includes(name)));
}

/** Returns the function that gives the state of a row. Lists, filters and the object's page all use it. */
export function healthReader(columns: Column[]): HealthReader {
  const all = serverColumns(columns);
  const stateColumn = findStateColumn(all);
  const readyColumn = all.find(({ name }) => name === "Ready");
  const known = new Map<string, Health>();
  return (row) => {
    const text = stateColumn?.text(row);
    if (row.health || !text) {
      return row.health;
    }
    const [ready, total] = text === "Running" ? (readyColumn?.text(row).split("/") ?? []) : [];
    if (total !== undefined && ready !== total) {
      return { text: "Not ready", tone: "warning" };
    }
    const health = known.get(text) ?? { text, tone: toneOf(text) };
    known.set(text, health);
    return health;
  };
}

/** `null` if the cell is no age. */
function ageInCell(row: Row, column: ShownColumn, now: number): number | null {
  if (column.type !== "date" && !AGE_COLUMNS.includes(column.name)) {
    return null;
  }
  const received = parseAge(column.text(row));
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
  const text = column.text(row);
  const elapsed = Math.max(0, now - row.receivedAt) / 1000;
  return column.name === "Restarts"
    ? text.replace(/\((\w+) ago\)/, (_, ago) => `(${formatAge((parseAge(ago) ?? 0) + elapsed)} ago)`)
    : text;
}

/** Keeps the rows that have every word in their name, namespace, state or cells. */
export function filterRows(rows: Row[], text: string): Row[] {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) {
    return rows;
  }
  return rows.filter(({ metadata, cells, health }) => {
    const texts = [`${metadata.namespace ?? ""}/${metadata.name}`, health?.text, ...cells.map(plainText)];
    const searched = texts.join(" ").toLowerCase();
    return words.every((word) => searched.includes(word));
  });
}

function sortKey(row: Row, column: ShownColumn, now: number): number | string {
  if (column.sortValue) {
    return column.sortValue(row);
  }
  const text = column.text(row);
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
