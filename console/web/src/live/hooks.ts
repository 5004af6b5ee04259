// Live lists and objects for components.

import { useMemo, useSyncExternalStore } from "react";
import { NOT_LOADED } from "../api/poll";
import type { KubeObject, Loaded } from "../api/types";
import { type Form, type Item, OBJECT_FORM, type Row, TABLE_FORM } from "./forms";
import type { Contents, Source } from "./LiveList";
import { listKey, readList, subscribeToList } from "./registry";

type LoadedList<T> = Loaded<Contents<T>>;

interface ListGroup<T> {
  subscribe: (listener: () => void) => () => void;
  get: () => LoadedList<T>[];
}

function groupLists<T extends Item>(form: Form<T>, sources: Source[]): ListGroup<T> {
  const keys = sources.map((source) => listKey(form, source));
  let last: LoadedList<Item>[] = [];
  return {
    subscribe: (listener) => {
      const subscriptions = sources.map((source) => subscribeToList(form, source, listener));
      return () => {
        for (const unsubscribe of subscriptions) {
          unsubscribe();
        }
      };
    },
    // React needs the same array for as long as nothing changes.
    get: () => {
      const current = keys.map((key) => readList(key) ?? NOT_LOADED);
      if (current.some((list, index) => list !== last[index])) {
        last = current;
      }
      return last as LoadedList<T>[];
    },
  };
}

function useLists<T extends Item>(form: Form<T>, sources: Source[]): LoadedList<T>[] {
  const keys = sources.map((source) => listKey(form, source)).join();
  // biome-ignore lint/correctness/useExhaustiveDependencies: the keys stand for the form and the sources
  const group = useMemo(() => groupLists(form, sources), [keys]);
  return useSyncExternalStore(group.subscribe, group.get);
}

export function useTables(sources: Source[]): LoadedList<Row>[] {
  return useLists(TABLE_FORM, sources);
}

export function useObjectLists(sources: Source[]): LoadedList<KubeObject>[] {
  return useLists(OBJECT_FORM, sources);
}

/** Loads nothing while the source is `null`. */
export function useTable(source: Source | null): LoadedList<Row> {
  return useTables(source ? [source] : [])[0] ?? NOT_LOADED;
}

export function useObjects<T extends KubeObject>(source: Source<T> | null): Loaded<T[]> {
  const { data, error } = useObjectLists(source ? [source] : [])[0] ?? NOT_LOADED;
  return { data: data?.isComplete ? (data.items as T[]) : undefined, error };
}

/** The data is `null` if there is no such object. */
export function useObject<T extends KubeObject>(source: (Source<T> & { name: string }) | null): Loaded<T | null> {
  const { data, error } = useObjects(source);
  return { data: data && (data[0] ?? null), error };
}
