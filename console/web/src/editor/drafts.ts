// Edits that are not applied yet. They outlive their editor, so that another view or a new login loses nothing.

import { useIdentity } from "../access/identity";
import type { JsonObject } from "../lib/json";
import { createStore, useStore } from "../lib/store";

export interface Draft {
  /** The object from which the edit began. */
  base: JsonObject;
  text: string;
}

const drafts = createStore(new Map<string, Draft>());

addEventListener("beforeunload", (event) => {
  if (drafts.get().size > 0) {
    event.preventDefault();
  }
});

/** Each user has their own. */
export function useDraft(subject: string): [Draft | undefined, (draft: Draft | undefined) => void] {
  const key = `${useIdentity().data?.username} ${subject}`;
  const set = (draft: Draft | undefined): void => {
    const changed = new Map(drafts.get());
    if (draft) {
      changed.set(key, draft);
    } else {
      changed.delete(key);
    }
    drafts.set(changed);
  };
  return [useStore(drafts).get(key), set];
}
