// Components that show the same list share one watch.

import type { Loaded } from "../api/types";
import type { Form, Item } from "./forms";
import { type Contents, LiveList, type Source } from "./LiveList";

/** A list without readers stays for a moment, so that going back to a page is instant. */
const LINGER_MS = 5000;

interface Entry {
  list: LiveList<Item>;
  stop: AbortController;
  readers: number;
  lingerTimer?: ReturnType<typeof setTimeout>;
}

const entries = new Map<string, Entry>();

export function listKey(form: Form<Item>, source: Source): string {
  const { resource, namespace, name, labelSelector, fieldSelector } = source;
  const selection = [namespace || "", name, labelSelector || "", fieldSelector || ""];
  return JSON.stringify([form.mediaType, resource.group, resource.version, resource.plural, ...selection]);
}

/** `undefined` if the list does not run. */
export function readList(key: string): Loaded<Contents<Item>> | undefined {
  return entries.get(key)?.list.state.get();
}

function startList(form: Form<Item>, source: Source): Entry {
  const entry = { list: new LiveList(source, form), stop: new AbortController(), readers: 0 };
  void entry.list.run(entry.stop.signal);
  return entry;
}

function stopList(key: string): void {
  const entry = entries.get(key);
  clearTimeout(entry?.lingerTimer);
  entry?.stop.abort();
  entries.delete(key);
}

/** Starts the list if it does not run. Returns the function that ends the subscription. */
export function subscribeToList(form: Form<Item>, source: Source, listener: () => void): () => void {
  const key = listKey(form, source);
  const entry = entries.get(key) ?? startList(form, source);
  entries.set(key, entry);
  clearTimeout(entry.lingerTimer);
  entry.readers += 1;
  const unsubscribe = entry.list.state.subscribe(listener);
  return () => {
    unsubscribe();
    entry.readers -= 1;
    if (entry.readers === 0 && !entry.stop.signal.aborted) {
      entry.lingerTimer = setTimeout(() => stopList(key), LINGER_MS);
    }
  };
}

/** The next user of this tab must not see what the last one has loaded. */
export function stopAllLists(): void {
  for (const key of [...entries.keys()]) {
    stopList(key);
  }
}
