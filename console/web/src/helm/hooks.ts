// The records of Helm releases that the user may read.

import { useMayList } from "../access/rights";
import { isForbidden } from "../api/errors";
import { usePoll } from "../api/poll";
import { request } from "../api/request";
import { CONFIG_MAPS, objectPath, type Resource, SECRETS } from "../api/resources";
import type { KubeObject, Loaded } from "../api/types";
import { createLimiter } from "../lib/limit";
import type { Row } from "../live/forms";
import { useTables } from "../live/hooks";
import { RELEASE_SELECTOR, type ReleaseSummary, readSummary } from "./release";

const limit = createLimiter(3);

/** One revision of a release, without its contents. */
export interface ReleaseRecord extends Row {
  resource: Resource;
}

export interface ReleaseRecords extends Loaded<ReleaseRecord[]> {
  maySeeSecrets: boolean;
}

/** Of all releases in the namespace, or only of the one with this name. */
export function useReleaseRecords(namespace: string | undefined, name?: string): ReleaseRecords {
  const mayList = useMayList(namespace);
  const resources = mayList && namespace !== undefined ? [SECRETS, CONFIG_MAPS].filter(mayList) : undefined;
  const labelSelector = name === undefined ? RELEASE_SELECTOR : `${RELEASE_SELECTOR},name=${name}`;
  const tables = useTables((resources ?? []).map((resource) => ({ resource, namespace, labelSelector })));
  const isComplete = resources && tables.every(({ data, error }) => data?.isComplete || isForbidden(error));
  const records = (resources ?? []).flatMap(
    (resource, index) => tables[index]?.data?.items.map((row) => ({ ...row, resource })) ?? [],
  );
  return {
    data: isComplete ? records : undefined,
    error: tables.find(({ error }) => error && !isForbidden(error))?.error,
    maySeeSecrets: resources?.[0] === SECRETS && !isForbidden(tables[0]?.error),
  };
}

export function fetchRecord({ resource, metadata }: ReleaseRecord, signal: AbortSignal): Promise<KubeObject> {
  return limit(() => request(objectPath(resource, metadata), { signal }));
}

/** Helm changes a record only together with its status. */
export function recordKey({ metadata }: ReleaseRecord): unknown[] {
  return [metadata.uid, metadata.labels?.status];
}

/** The values are dropped as soon as the record is decoded. */
export function useReleaseSummary(record: ReleaseRecord): Loaded<ReleaseSummary | Error> {
  const load = async (signal: AbortSignal): Promise<ReleaseSummary | Error> => {
    const stored = await fetchRecord(record, signal);
    // A record that cannot be decoded is a result, and no reason to try again.
    return readSummary(stored).catch((error: Error) => error);
  };
  return usePoll({ key: ["helm summary", ...recordKey(record)], load });
}
