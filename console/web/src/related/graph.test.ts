import { expect, test } from "vitest";
import type { KubeObject } from "../api/types";
import { relatedGraph } from "./graph";

function object(apiVersion: string, kind: string, name: string, spec: unknown, owner?: KubeObject): KubeObject {
  const ownerReferences = owner && [{ apiVersion: owner.apiVersion, kind: owner.kind, name: owner.metadata.name, uid: "" }];
  const labels = { app: name.split("-")[0] ?? "" };
  return { apiVersion, kind, metadata: { name, namespace: "shop", labels, ownerReferences }, spec } as KubeObject;
}

const POD_SPEC = {
  nodeName: "node",
  volumes: [{ configMap: { name: "settings" } }, { configMap: { name: "kube-root-ca.crt" } }],
};
const operator = object("example.com/v1", "Shop", "custom", {});
const deployment = object("apps/v1", "Deployment", "deployment", {}, operator);
const replicaSet = object("apps/v1", "ReplicaSet", "set", {}, deployment);
const pod = object("v1", "Pod", "web-1", POD_SPEC, replicaSet);
const route = object("gateway.networking.k8s.io/v1", "HTTPRoute", "route", {
  parentRefs: [{ name: "gateway" }],
  rules: [{ backendRefs: [{ name: "service" }] }],
});
const settings = object("v1", "ConfigMap", "settings", {});
const ALL = [
  deployment,
  replicaSet,
  pod,
  route,
  object("v1", "Pod", "web-2", POD_SPEC, replicaSet),
  object("v1", "Pod", "other", POD_SPEC),
  object("v1", "Service", "service", { selector: { app: "web" } }),
];

test.each([
  [pod, "custom deployment gateway node route service set settings web-1"],
  [deployment, "custom deployment gateway node route service set settings web-1 web-2"],
  [route, "custom deployment gateway node route service set settings web-1 web-2"],
  [settings, "custom deployment gateway other route service set settings web-1 web-2"],
])("case %#", (root, names) => {
  const { vertices } = relatedGraph(root, ALL, 50);
  expect(vertices[0]?.name).toBe(root.metadata.name);
  expect(vertices.map(({ name }) => name).sort()).toEqual(names.split(" "));
});

test("a large graph is cut, and says by how much", () => {
  const graph = relatedGraph(deployment, ALL, 2);
  expect(graph.omitted).toBe(8);
  expect(graph.edges.map(({ relation }) => relation)).toEqual(["owns"]);
});
