import { expect, test } from "vitest";
import { describeLoad, describeSpare, isFull, type Load } from "./load";

const CPU: Load = { resource: "cpuMillis", allocatable: 2000, requested: 500, limit: 3000, used: 100 };

test.each([
  [CPU, "25% requested; 5% used, limits 150%", false],
  [{ ...CPU, requested: 1800, limit: 0, used: undefined }, "90% requested; no limits", true],
  [{ ...CPU, used: 1900 }, "25% requested; 95% used, limits 150%", true],
  [{ ...CPU, allocatable: undefined }, "500m requested; 100m used, limits 3 cores", false],
  [{ ...CPU, allocatable: 0 }, "500m requested; 100m used, limits 3 cores", false],
  [{ ...CPU, resource: "pods", allocatable: 110, requested: 110 } as Load, "110 of 110; ", true],
])("the load %j", (load, text, full) => {
  const { requests, details } = describeLoad(load);
  expect([`${requests}; ${details}`, isFull(load)]).toEqual([text, full]);
});

test("only the resources that the other zones lack are named", () => {
  expect(describeSpare({ cpuMillis: -1500, memoryBytes: 1024, pods: 3 })).toEqual({
    text: "The other zones lack room for 1.5 cores of CPU.",
    tone: "danger",
  });
});
