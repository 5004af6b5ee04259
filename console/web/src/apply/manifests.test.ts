import { expect, test } from "vitest";
import { decodeFile, readManifests } from "./manifests";

function object(kind: string, name: string): string {
  return `apiVersion: v1\nkind: ${kind}\nmetadata:\n  name: ${name}\n`;
}

const TWO = `${object("ConfigMap", "a")}data:\n  text: |\n    ---\n    é\n---\n${object("Service", "b")}`;

test.each([
  ["empty documents and comments", `# Source: chart\n---\n---\n${object("Service", "a")}--- # end\n`, "Service a"],
  ["a namespace after its objects", `${object("Service", "a")}---\n${object("Namespace", "b")}`, "Namespace b, Service a"],
  ["a List", '{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"}}]}', "Pod a"],
  ["a list of one kind", "apiVersion: v1\nkind: SecretList\nitems:\n- metadata: {name: a}", "Secret a"],
  ["a kind whose name ends in List", object("AllowList", "a"), "AllowList a"],
  ["dashes inside a value", TWO, "ConfigMap a, Service b"],
])("a file with %s", (_, text, expected) => {
  expect(
    readManifests(text)
      .map(({ kind, metadata }) => `${kind} ${metadata.name}`)
      .join(", "),
  ).toBe(expected);
});

test.each([
  ["# nothing", "There are no objects"],
  [`${object("Service", "a")}---\nreplicas: 3`, "Document 2 is not a Kubernetes object"],
  ["apiVersion: v1\nkind: Pod\nmetadata: {generateName: a-}", "Document 1 has no text in metadata.name"],
  [`${object("Service", "a")}---\na: [`, /not valid.*line 6/],
])("%j is refused", (text, message) => {
  expect(() => readManifests(text)).toThrow(message);
});

test("what kubectl get adds to the metadata is left out", () => {
  const [read] = readManifests(`${object("Service", "a")}  uid: x\n  resourceVersion: "1"\n  managedFields: [{}]\n`);
  expect(read?.metadata).toEqual({ name: "a" });
});

test("a file means the same however it is saved", () => {
  const windows = `\ufeff${TWO.replaceAll("\n", "\r\n")}`;
  for (const bytes of [Buffer.from(windows), Buffer.from(windows, "utf16le"), Buffer.from(windows, "utf16le").swap16()]) {
    expect(decodeFile(bytes)).toBe(TWO);
  }
  expect(() => decodeFile(Buffer.from(TWO, "latin1"))).toThrow("Save it as UTF-8");
});
