// The rows that the user has selected for an action.

import { useCallback, useMemo, useState } from "react";
import { keyOf, type Row } from "../live/forms";

export interface Selection {
  /** Only rows that the list shows now. An action never reaches a row that a filter hides. */
  rows: Row[];
  has: (row: Row) => boolean;
  set: (row: Row, isSelected: boolean) => void;
  setAll: (isSelected: boolean) => void;
}

/** An object that replaces a selected one under the same name is not selected. */
function idOf(row: Row): string {
  return row.metadata.uid ?? keyOf(row);
}

export function useSelection(shown: Row[]): Selection {
  const [ids, setIds] = useState(new Set<string>());
  const rows = useMemo(() => (ids.size > 0 ? shown.filter((row) => ids.has(idOf(row))) : []), [shown, ids]);
  const set = useCallback((row: Row, isSelected: boolean): void => {
    setIds((before) => {
      const after = new Set(before);
      if (isSelected) {
        after.add(idOf(row));
      } else {
        after.delete(idOf(row));
      }
      return after;
    });
  }, []);
  return {
    rows,
    has: (row) => ids.has(idOf(row)),
    set,
    setAll: (isSelected) => setIds(new Set(isSelected ? shown.map(idOf) : [])),
  };
}
