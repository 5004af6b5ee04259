import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import type { KubeObject } from "../api/types";
import { latestRevisions, readContents, readSummary } from "./release";

const RELEASE = JSON.stringify({ chart: { metadata: { name: "shop" } }, config: { greeting: "grüß" } });

function record(kind: string, payload: Buffer): KubeObject {
  const stored = payload.toString("base64");
  return {
    apiVersion: "v1",
    kind,
    metadata: { name: "r" },
    data: { release: kind === "Secret" ? btoa(stored) : stored },
  } as KubeObject;
}

test.each([
  ["Secret", gzipSync(RELEASE)],
  ["ConfigMap", gzipSync(RELEASE)],
  ["Secret", Buffer.from(RELEASE)],
])("a release in a %s is read", async (kind, payload) => {
  expect((await readContents(record(kind, payload))).values).toEqual({ greeting: "grüß" });
});

test("a damaged release is refused without showing its contents", async () => {
  await expect(readSummary(record("Secret", Buffer.from("password")))).rejects.toThrow(
    /^The Secret r does not hold a Helm release\.$/,
  );
});

test("a release that unpacks beyond the limit is refused", async () => {
  await expect(readSummary(record("Secret", gzipSync(Buffer.alloc(65 * 2 ** 20))))).rejects.toThrow("more than 64 MiB");
});

test("the latest revision is found by its number, for each namespace", () => {
  const records = [
    ["a", "9"],
    ["a", "10"],
    ["b", "1"],
  ].map(([namespace = "", version = ""]) => ({
    metadata: { name: `${namespace}${version}`, namespace, labels: { name: "shop", version } },
  }));
  expect(latestRevisions(records).map(({ metadata }) => metadata.name)).toEqual(["a10", "b1"]);
});
