// Helm's records of its releases. Each revision is one Secret, or one ConfigMap with `HELM_DRIVER=configmap`. No I/O.

import type { KubeObject, Metadata } from "../api/types";
import { formatBytes } from "../lib/format";
import { groupBy } from "../lib/group";
import { isObject, type JsonObject, textAt, valueAt } from "../lib/json";
import type { Health, Tone } from "../ui/tone";

/** A Secret holds at most 1 MiB, and real releases unpack to about ten times their size. */
const MAX_RELEASE_BYTES = 64 * 2 ** 20;

export const RELEASE_SELECTOR = "owner=helm,name,version";

/** What a release tells without showing any of its values. */
export interface ReleaseSummary {
  chart: string;
  chartVersion: string;
  appVersion: string;
  description: string;
  updated: string | undefined;
}

/** Any of these may contain passwords. */
export interface ReleaseContents {
  values: JsonObject;
  defaults: JsonObject;
  notes: string;
  manifest: string;
}

interface Labelled {
  metadata: Pick<Metadata, "name" | "namespace" | "labels">;
}

export function releaseName({ metadata }: Labelled): string {
  return metadata.labels?.name ?? "";
}

export function revisionNumber({ metadata }: Labelled): number {
  return Number(metadata.labels?.version) || 0;
}

const TONES = new Map<string, Tone>([
  ["deployed", "success"],
  ["failed", "danger"],
  ["superseded", "neutral"],
  ["uninstalled", "neutral"],
]);

/** All other states say that an operation has not ended. */
export function releaseHealth({ metadata }: Labelled): Health {
  const text = metadata.labels?.status ?? "unknown";
  return { text, tone: TONES.get(text) ?? "warning" };
}

/** The highest revision of each release, even if it has failed or is pending. */
export function latestRevisions<T extends Labelled>(records: T[]): T[] {
  const releases = groupBy(records, (record) => `${record.metadata.namespace}/${releaseName(record)}`);
  const latest = (revisions: T[]): T =>
    revisions.reduce((best, other) => (revisionNumber(other) > revisionNumber(best) ? other : best));
  return [...releases.keys()].sort().map((key) => latest(releases.get(key) ?? []));
}

async function gunzip(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  let size = 0;
  const limited = new TransformStream<Uint8Array, Uint8Array>({
    transform: (chunk, controller) => {
      size += chunk.length;
      if (size > MAX_RELEASE_BYTES) {
        controller.terminate();
      } else {
        controller.enqueue(chunk);
      }
    },
  });
  const text = await new Response(
    new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip")).pipeThrough(limited),
  ).text();
  if (size > MAX_RELEASE_BYTES) {
    throw new RangeError(`This release unpacks to more than ${formatBytes(MAX_RELEASE_BYTES)}. Use helm to read it.`);
  }
  return text;
}

/** Helm stores JSON that is gzipped, unless it is very old, and then in base64. A Secret adds its own base64. */
async function decode(record: KubeObject): Promise<unknown> {
  try {
    const stored = textAt(record, "data.release") ?? "";
    const bytes = Uint8Array.from(atob(record.kind === "Secret" ? atob(stored) : stored), (character) => character.charCodeAt(0));
    const isGzip = bytes[0] === 0x1f && bytes[1] === 0x8b;
    return JSON.parse(isGzip ? await gunzip(bytes) : new TextDecoder().decode(bytes));
  } catch (error) {
    // The parser's own message would quote the contents.
    throw error instanceof RangeError
      ? error
      : new Error(`The ${record.kind} ${record.metadata.name} does not hold a Helm release.`);
  }
}

export async function readSummary(record: KubeObject): Promise<ReleaseSummary> {
  const release = await decode(record);
  const text = (path: string): string => textAt(release, path) ?? "";
  return {
    chart: text("chart.metadata.name"),
    chartVersion: text("chart.metadata.version"),
    appVersion: text("chart.metadata.appVersion"),
    description: text("info.description"),
    updated: Number.isNaN(Date.parse(text("info.last_deployed"))) ? undefined : text("info.last_deployed"),
  };
}

export async function readContents(record: KubeObject): Promise<ReleaseContents> {
  const release = await decode(record);
  const object = (path: string): JsonObject => {
    const found = valueAt(release, path);
    return isObject(found) ? found : {};
  };
  return {
    values: object("config"),
    defaults: object("chart.values"),
    notes: textAt(release, "info.notes") ?? "",
    manifest: textAt(release, "manifest") ?? "",
  };
}
