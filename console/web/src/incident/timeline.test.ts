import { expect, test } from "vitest";
import type { Incident, IncidentSecond, ZoneState } from "../cluster/reports";
import { changesOf, chooseView } from "./timeline";

function at(second: number): string {
  return new Date(Date.UTC(2030, 0, 1, 0, 0, second)).toISOString();
}

function second(
  time: number,
  leader: string | null,
  term: number,
  state: ZoneState,
  readyNodes: number,
  pods: number,
): IncidentSecond {
  return { time: at(time), leader, term, entries: 0, zones: [{ name: "b", state, nodes: 1, readyNodes, pods }] };
}

test("the changes are told in words", () => {
  const seconds = [
    second(9, "m2", 1, "Healthy", 1, 2),
    second(10, null, 1, "Healthy", 1, 2),
    second(11, "m1", 2, "Healthy", 1, 2),
    second(12, "m1", 2, "Healthy", 1, 2),
    second(13, "m3", 3, "Lost", 0, 1),
  ];
  expect(
    changesOf({ observer: "m1", began: at(10), isOver: false, seconds }).map((change) => `${change.second} ${change.text}`),
  ).toEqual([
    "0 m2 is no longer the leader, and no new leader is elected yet.",
    "1 m1 becomes the leader, in term 2.",
    "3 m3 takes over from m1, in term 3.",
    "3 b is lost: the other zones confirm that its machines are gone.",
    "3 b has 0 of 1 node ready.",
    "3 b has 1 pod, 1 fewer.",
  ]);
});

test.each([
  ["a later incident", 40, 45, false, true],
  ["the same one, further", 12, 31, false, true],
  ["the same one, over", 10, 29, true, true],
  ["the same one, behind", 10, 29, false, false],
  ["a view that has missed the beginning", 20, 35, false, false],
  ["an earlier incident", 0, 5, true, false],
])("the view from 10 to 30 and %s", (_name, began, end, isOver, isTaken) => {
  const view = (from: number, to: number): Incident => ({
    observer: "",
    began: at(from),
    isOver: false,
    seconds: [second(to, null, 1, "Lost", 0, 0)],
  });
  const received = { ...view(began, end), isOver };
  expect(chooseView(view(10, 30), received) === received).toBe(isTaken);
});
