// Data that has no watch. TanStack Query shares it among components, and pauses while the tab is hidden.

import { QueryClient, queryOptions, type UseQueryOptions, useQuery } from "@tanstack/react-query";
import { asError, isTransient } from "./errors";
import type { Loaded } from "./types";

const RETRY_INTERVAL_MS = 2000;
/** Rights change rarely. */
const REFUSED_INTERVAL_MS = 30_000;

export const NOT_LOADED: Loaded<never> = { data: undefined, error: undefined };

// A cluster on this machine works while the browser thinks that it is offline.
export const queryClient = new QueryClient({ defaultOptions: { queries: { networkMode: "always", retry: false } } });

export interface Poll<T> {
  key: unknown[];
  load: (signal: AbortSignal) => Promise<T>;
  /** Without it, the data is loaded once. */
  intervalMs?: number;
  isEnabled?: boolean;
}

function nextInterval(error: Error | undefined, intervalMs: number | undefined): number | false {
  if (!error) {
    return intervalMs ?? false;
  }
  return isTransient(error) ? Math.min(intervalMs ?? Infinity, RETRY_INTERVAL_MS) : REFUSED_INTERVAL_MS;
}

/** An error is part of the result, so that it stays on the page during the next attempt. */
export function pollOptions<T>({ key, load, intervalMs, isEnabled = true }: Poll<T>): UseQueryOptions<Loaded<T>> {
  return queryOptions<Loaded<T>>({
    queryKey: key,
    queryFn: async ({ signal }) => {
      try {
        return { data: await load(signal), error: undefined };
      } catch (error) {
        signal.throwIfAborted();
        const last = isTransient(error) ? queryClient.getQueryData<Loaded<T>>(key)?.data : undefined;
        return { data: last, error: asError(error) };
      }
    },
    enabled: isEnabled,
    staleTime: intervalMs ?? 60_000,
    refetchInterval: (query) => nextInterval(query.state.data?.error, intervalMs),
  });
}

export function usePoll<T>(poll: Poll<T>): Loaded<T> {
  return useQuery(pollOptions(poll)).data ?? NOT_LOADED;
}

/** Gives up the requests that wait for a master that is gone, and repeats them and those that have failed. */
export async function repeatStalledPolls(): Promise<void> {
  const queries = queryClient.getQueryCache().findAll({ type: "active" });
  const stalled = queries.filter(({ state }) => state.fetchStatus === "fetching" || (state.data as Loaded<unknown>)?.error);
  await queryClient.cancelQueries({ predicate: (query) => stalled.includes(query) });
  await queryClient.refetchQueries({ predicate: (query) => stalled.includes(query) });
}
