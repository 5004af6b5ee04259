import { expect, test } from "vitest";
import { findMistakes, type KindSchema, pathOfLastLine, schemaAt } from "./schema";
import { fromYaml, toYaml } from "./text";

const KIND: KindSchema = {
  root: {
    type: "object",
    properties: {
      labels: { type: "object", additionalProperties: { type: "string" } },
      free: { type: "object", properties: {}, "x-kubernetes-preserve-unknown-fields": true },
      ports: { type: "array", items: { allOf: [{ $ref: "#/components/schemas/Port" }] } },
    },
  },
  definitions: { Port: { type: "object", properties: { port: { type: "integer", description: "A number." } } } },
};

test.each([
  ["", []],
  ["spec:\n  replicas: 1\n  ", ["spec"]],
  ["spec:\n  a: 1\nstatus:\n\n  # note: x\n  b", ["status"]],
  ["spec:\n  containers:\n    - name: a\n      ", ["spec", "containers", 0]],
  ["spec:\n  containers:\n  - name: a\n    env:\n    - name: b\n  - ", ["spec", "containers", 0]],
  ["spec:\n  containers:\n  - env:\n    - name: b\n      va", ["spec", "containers", 0, "env", 0]],
  ["spec:\n  containers:\n  - name: a\n  vol", ["spec"]],
])("the path at the end of %j", (text, path) => {
  expect(pathOfLastLine(text.split("\n"))).toEqual(path);
});

test("references are followed", () => {
  expect(schemaAt(KIND, ["ports", 0, "port"])?.description).toBe("A number.");
});

test.each([
  ["{labels: {a: b}, free: {x: 1}, ports: [{port: 1}]}", []],
  ["ports: [{port: 1}, {prot: 2}]", ['ports.1.prot: There is no field "prot" here.']],
  ["labels: {a: yes}", ["labels.a: This must be of type string."]],
  ["constructor: 1", ['constructor: There is no field "constructor" here.']],
])("the mistakes in %s", (text, mistakes) => {
  expect(findMistakes(fromYaml(text), KIND).map(({ path, message }) => `${path.join(".")}: ${message}`)).toEqual(mistakes);
});

test("YAML means what it means to kubectl, and texts survive it", () => {
  expect(fromYaml("mode: 0644\ntime: 2030-01-01T00:00:00Z\nclock: 12:30")).toEqual({
    mode: 420,
    time: "2030-01-01T00:00:00Z",
    clock: "12:30",
  });
  const tricky = { data: ["yes", "010", "1e3", "", "null", "a: b", "two\nlines\n", " x", "~"] };
  expect(fromYaml(toYaml(tricky))).toEqual(tricky);
  expect(() => fromYaml("a: 1\n---\nb: 2")).toThrow("takes one object");
});
