import { expect, test } from "vitest";
import { MAX_LINES, mergeLines, parseLine } from "./lines";

test.each([
  ["2030-01-01T12:00:00.5Z hello", "2030-01-01T12:00:00.500000000Z", "hello"],
  ["2030-01-01T13:00:00+01:00 \x1b[31mred\x1b[0m\r", "2030-01-01T12:00:00.000000000Z", "red"],
  ["no time\ta tab", "", "no time\ta tab"],
])("the line %j", (raw, time, text) => {
  expect(parseLine(raw, "s")).toEqual({ time, source: "s", text });
});

test("lines are merged by time, and the oldest are dropped", () => {
  const old = Array.from({ length: MAX_LINES }, (_, index) => ({ time: index === 0 ? "1" : "3", source: "a", text: "" }));
  const merged = mergeLines(old, [{ time: "2", source: "b", text: "" }]);
  expect(merged).toHaveLength(MAX_LINES);
  expect(merged[0]?.source).toBe("b");
});
