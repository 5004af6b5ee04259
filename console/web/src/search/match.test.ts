import { expect, test } from "vitest";
import { SERVICES } from "../api/resources";
import { matcherFor } from "./match";

test.each([
  ["FRONT", true],
  ["app=web", true],
  ["app=we", false],
  ["app=", true],
  ["constructor=", false],
  ["service shop front", true],
  ["pod front", false],
])("the search %j", (query, isFound) => {
  expect(matcherFor(query, SERVICES)({ name: "frontend", namespace: "shop", labels: { app: "web" } })).toBe(isFound);
});
