import { expect, test } from "vitest";
import type { Pod } from "../api/types";
import { planDrain } from "./drain";

function pod(name: string, owner: string | null, rest: Partial<Pod> = {}): Pod {
  const ownerReferences = owner ? [{ apiVersion: "", kind: owner, name: "", uid: "", controller: true }] : [];
  return { apiVersion: "v1", kind: "Pod", metadata: { name, ownerReferences }, ...rest };
}

test("a drain spares the pods of DaemonSets, and names what would be lost", () => {
  const plan = planDrain([
    pod("web", "ReplicaSet"),
    pod("agent", "DaemonSet"),
    pod("alone", null),
    pod("done", null, { status: { phase: "Succeeded" } }),
    pod("cache", "ReplicaSet", { spec: { containers: [], volumes: [{ name: "v", emptyDir: {} }] } }),
  ]);
  const names = (pods: Pod[]): string => pods.map(({ metadata }) => metadata.name).join(" ");
  expect([plan.evicted, plan.staying, plan.unmanaged, plan.withLocalData].map(names)).toEqual([
    "web alone done cache",
    "agent",
    "alone",
    "cache",
  ]);
});
