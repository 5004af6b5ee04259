import { expect, test } from "vitest";
import { formatAge, formatBytes, formatCores, parseAge } from "./format";
import { applyMergePatch, createMergePatch, type JsonObject } from "./json";
import { parseQuantity } from "./quantity";

test.each([
  [0, "0s"],
  [119, "119s"],
  [330, "5m30s"],
  [300, "5m"],
  [7200, "120m"],
  [12_600, "3h30m"],
  [180_000, "2d2h"],
  [864_000, "10d"],
])("%d seconds are %s", (seconds, text) => {
  expect(formatAge(seconds)).toBe(text);
  expect(parseAge(text)).toBe(seconds);
});

test.each([
  ["250m", 0.25],
  ["16Mi", 16 * 2 ** 20],
  ["1e3", 1000],
  ["2", 2],
  ["1/1", null],
  ["", null],
])("the quantity %s", (text, value) => {
  expect(parseQuantity(text)).toBe(value);
});

test("sizes and cores have three digits", () => {
  expect([0, 1536, 5 * 2 ** 30].map(formatBytes)).toEqual(["0 B", "1.5 KiB", "5 GiB"]);
  expect([0.0123, 1, 2.5].map(formatCores)).toEqual(["12.3m", "1 core", "2.5 cores"]);
});

test.each<[JsonObject, JsonObject, JsonObject]>([
  [{ a: 1 }, { a: 1 }, {}],
  [{ a: { b: 1, c: 2 } }, { a: { b: 3 } }, { a: { b: 3, c: null } }],
  [{ list: [1, 2] }, { list: [1] }, { list: [1] }],
  [{}, { constructor: "x" }, { constructor: "x" }],
])("the merge patch from %j to %j", (before, after, patch) => {
  expect(createMergePatch(before, after)).toEqual(patch);
  expect(applyMergePatch(before, patch)).toEqual(after);
});
