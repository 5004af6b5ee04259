import { expect, test } from "vitest";
import type { KubeObject } from "../api/types";
import { dataWarning } from "./deletion";

function object(apiVersion: string, kind: string, spec: object = {}): KubeObject {
  return { apiVersion, kind, metadata: { name: "data" }, spec } as KubeObject;
}

function volume(policy: string): KubeObject {
  return object("v1", "PersistentVolume", { persistentVolumeReclaimPolicy: policy });
}

test("the warning for a claim follows the reclaim policy of its volume", () => {
  const claim = object("v1", "PersistentVolumeClaim", { volumeName: "pv" });
  expect(dataWarning(claim, volume("Delete"))).toContain("All data in its volume pv is deleted too, because");
  expect(dataWarning(claim, volume("Retain"))).toContain("Its volume pv and the data stay");
  expect(dataWarning(claim)).toContain("is deleted too, unless");
  expect(dataWarning(object("v1", "PersistentVolumeClaim"))).toContain("has no data");
});

test("only objects that data depends on have a warning", () => {
  const owning = object("apps/v1", "StatefulSet", { persistentVolumeClaimRetentionPolicy: { whenDeleted: "Delete" } });
  const definition = object("apiextensions.k8s.io/v1", "CustomResourceDefinition");
  for (const dangerous of [volume("Delete"), object("v1", "Namespace"), owning, definition]) {
    expect(dataWarning(dangerous)).toMatch(/deleted/);
  }
  expect(dataWarning(volume("Retain"))).toContain("The data stays");
  for (const harmless of [object("v1", "ConfigMap"), object("apps/v1", "StatefulSet"), object("example.com/v1", "Namespace")]) {
    expect(dataWarning(harmless)).toBeUndefined();
  }
});
