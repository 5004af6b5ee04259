import { expect, test } from "vitest";
import type { Event, KubeObject } from "../api/types";
import type { Revision } from "../workloads/revisions";
import { fieldChanges } from "./changes";
import { eventsAbout, revisionEntries } from "./entries";

const A = { name: "A", value: "1" };
const B = { name: "B", value: "2" };

test.each([
  [{ env: [B] }, { env: [A, B] }, ["env[A]"]],
  [{}, { env: [A] }, ["env[A]"]],
  [{ env: [A, B] }, { env: [A, { ...B, value: "" }] }, ["env[B].value"]],
  [{ env: [A, B] }, { env: [B, A] }, ["env"]],
  [{ env: [A, A] }, { env: [A] }, ["env"]],
  [{ args: ["a"] }, { args: ["a", "b"] }, ["args"]],
  [{ labels: {} }, { labels: { constructor: "x" } }, ["labels.constructor"]],
])("from %j to %j, these fields change: %j", (before, after, paths) => {
  expect(fieldChanges(before, after).map(({ path }) => path)).toEqual(paths);
});

function revision(number: number, image: string, hour: number, formerNumbers: number[] = []): Revision {
  const created = `2030-01-01T0${hour}:00:00Z`;
  return { number, formerNumbers, name: `web-${image}`, created, template: { image }, images: [image] } as Revision;
}

test("a rollback is a revision of its own, at the time of its event if that still exists", () => {
  const revisions = [revision(3, "old", 1, [1]), revision(2, "new", 2)];
  const event = { message: "Scaled up replica set web-old from 0 to 1", lastTimestamp: "2030-01-01T03:00:00Z" } as Event;
  const [first, second, third] = revisionEntries(revisions, [event]);
  expect([first?.time, second?.time, third?.time].map((time) => time?.slice(11, 13))).toEqual(["01", "02", "03"]);
  expect(third).toMatchObject({ text: "Back to the template of revision 1.", changes: [{ before: "new", after: "old" }] });
  expect(revisionEntries(revisions, []).map(({ isTimeUnknown }) => isTimeUnknown)).toEqual([false, false, true]);
});

test.each([
  ["ReplicaSet", "web-5d9", "web-5d9-x7k2p", true],
  ["ReplicaSet", "web-5d9", "web-5d9-api-x7k2p", false],
  ["ReplicaSet", "w".repeat(60), `${"w".repeat(58)}x7k2p`, true],
  ["StatefulSet", "db", "db-12", true],
  ["StatefulSet", "db", "db-backup-0", false],
  ["Job", "import", "import-3-x7k2p", true],
  ["Deployment", "web", "web-admin", false],
])("the %s %s has the events of a deleted pod %s: %s", (kind, name, podName, isOwn) => {
  const owner: KubeObject = { apiVersion: "apps/v1", kind, metadata: { name, uid: "1" } };
  const event = { involvedObject: { kind: "Pod", name: podName, uid: "2" } } as Event;
  expect(eventsAbout([owner], [event])).toHaveLength(Number(isOwn));
});
