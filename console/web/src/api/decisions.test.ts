import { expect, test } from "vitest";
import { type Answer, chooseMaster, otherMasters } from "./failover";
import { defineResource, objectPath, PODS, pluralTitle } from "./resources";
import { fieldEquals, matchesSelector, selectorText } from "./selectors";

const MASTERS = ["https://a:6443", "https://b:443"];

test.each([
  ["http://127.0.0.1:6480", "http://127.0.0.1:6480", []],
  ["https://a:6443", "https://a:6443", ["https://b"]],
  ["https://a:6443", "https://b", ["https://a:6443"]],
  ["https://removed", "https://b", ["https://a:6443"]],
])("a page from %s that uses %s may turn to %j", (page, current, others) => {
  expect(otherMasters(page, current, MASTERS)).toEqual(others);
});

test("a ready master wins, and among equals the current one", () => {
  const answer = (origin: string, isReady: boolean): Answer => ({
    origin,
    isReady,
    config: { master: "", masters: [], issuers: [] },
  });
  expect(chooseMaster(answer("a", false), [null, answer("c", true)])?.origin).toBe("c");
  expect(chooseMaster(answer("a", false), [answer("b", false)])?.origin).toBe("a");
  expect(chooseMaster(null, [null])).toBeNull();
});

test("names cannot leave their place in a path or a selector", () => {
  expect(objectPath(PODS, { namespace: "a/b", name: "c?d#" })).toBe("/api/v1/namespaces/a%2Fb/pods/c%3Fd%23");
  expect(fieldEquals("metadata.name", "a,b=c")).toBe("metadata.name=a\\,b\\=c");
});

test.each([
  ["networkpolicies", "NetworkPolicy", "NetworkPolicies"],
  ["endpoints", "Endpoints", "Endpoints"],
])("the title of %s", (plural, kind, title) => {
  expect(pluralTitle(defineResource("v1", plural, kind, "Namespaced"))).toBe(title);
});

test.each([
  ["In", "tier in (web)", [true, false, false]],
  ["NotIn", "tier notin (web)", [false, true, true]],
  ["Exists", "tier", [true, true, false]],
  ["DoesNotExist", "!tier", [false, false, true]],
])("the operator %s", (operator, text, matches) => {
  const selector = { matchExpressions: [{ key: "tier", operator, values: ["web"] }] };
  expect(selectorText(selector)).toBe(text);
  expect([{ tier: "web" }, { tier: "db" }, undefined].map((labels) => matchesSelector(selector, labels))).toEqual(matches);
});
