import { expect, test } from "vitest";
import { stretchesOf } from "./drill";

test("the report has every second", () => {
  const failures = [
    { second: 1, failed: 3, targets: [0] },
    { second: 2, failed: 3, targets: [0] },
  ];
  const stretches = stretchesOf({ endedAtSecond: 60, observedSeconds: 75, targets: [{ service: "n/web" }], failures });
  expect(stretches.map(Object.values)).toEqual([
    ["0", true, 0, []],
    ["1", true, 3, ["n/web"]],
    ["2", true, 3, ["n/web"]],
    ["3-59", true, 0, []],
    ["60-74", false, 0, []],
  ]);
});
