import { expect, test } from "vitest";
import type { Row } from "../live/forms";
import { cellText, filterRows, healthReader, type ShownColumn, serverColumns, sortRows } from "./rows";

const NOW = Date.parse("2030-01-01T12:00:00Z");
const SERVER_COLUMNS = ["Name", "Restarts", "Size", "Age"].map((name) => ({
  name,
  type: "string",
  description: "",
  priority: 0,
}));
const COLUMNS = serverColumns(SERVER_COLUMNS);

function row(namespace: string, name: string, cells: string[], created: string): Row {
  return {
    metadata: { namespace, name, creationTimestamp: `2030-01-01T${created}Z` },
    cells: [name, ...cells],
    receivedAt: NOW - 60_000,
  };
}

const CRASHING = row("b", "api", ["10 (5s ago)", "500Mi", "4m"], "11:55:00");
const ROWS = [CRASHING, row("a", "web", ["9", "1Gi", "0s"], "11:59:00")];

test("ages go on after the server has sent them", () => {
  expect(COLUMNS.map((column) => cellText(CRASHING, column, NOW))).toEqual(["api", "10 (65s ago)", "500Mi", "5m"]);
});

test.each([
  ["", "web"],
  ["Name", "api"],
  ["-Name", "web"],
  ["Restarts", "web"],
  ["Size", "api"],
  ["Age", "web"],
])("the order %j begins with %s", (order, first) => {
  expect(sortRows(ROWS, COLUMNS, order, NOW)[0]?.metadata.name).toBe(first);
});

test.each([
  ["", 2],
  ["WEB 1gi", 1],
  ["b/api", 1],
  ["web 500", 0],
])("the filter %j keeps %d", (text, count) => {
  expect(filterRows(ROWS, text)).toHaveLength(count);
});

test.each([
  ["Running", "2/2", "Running success"],
  ["Running", "1/2", "Not ready warning"],
  ["Completed", "0/1", "Completed neutral"],
  ["Init:CrashLoopBackOff", "0/1", "Init:CrashLoopBackOff danger"],
  ["ContainerCannotRun", "0/1", "ContainerCannotRun danger"],
])("a pod that is %s with %s containers ready is shown as %s", (status, ready, expected) => {
  const columns = ["Name", "Ready", "Status"].map((name) => ({ name, type: "string", description: "", priority: 0 }));
  const health = healthReader(columns)(row("a", "web", [ready, status], "11:59:00"));
  expect(`${health?.text} ${health?.tone}`).toBe(expected);
});

test("a field that is not set is empty, instead of kubectl's <none>", () => {
  expect(cellText(row("a", "web", ["<none>"], "11:59:00"), COLUMNS[1] as ShownColumn, NOW)).toBe("");
});
