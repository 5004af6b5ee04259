import { expect, test } from "vitest";
import { fitWidths } from "./widths";

const RANGES = [
  { min: 100, wanted: 400 },
  { min: 100, wanted: 100 },
];

test.each([
  [1000, [800, 200]],
  [350, [250, 100]],
  [200, [100, 100]],
  [199, null],
])("%d pixels are shared as %j", (available, widths) => {
  expect(fitWidths(RANGES, available)).toEqual(widths);
});
