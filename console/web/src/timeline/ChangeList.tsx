import type { ReactElement } from "react";
import { counted } from "../lib/format";
import type { FieldChange } from "./changes";
import "./timeline.css";

const MAX_CHANGES = 50;
const MAX_VALUE_CHARACTERS = 2000;

function shown(value: unknown): string {
  const text = typeof value === "string" && value !== "" ? value : JSON.stringify(value, null, 1).replaceAll(/\n */g, " ");
  return text.length > MAX_VALUE_CHARACTERS ? `${text.slice(0, MAX_VALUE_CHARACTERS)} [cut]` : text;
}

/** A diff, field by field. */
export function ChangeList({ changes }: { changes: FieldChange[] }): ReactElement {
  return (
    <ul className="changes mono">
      {changes.slice(0, MAX_CHANGES).map(({ path, before, after }) => (
        <li key={path}>
          {path}
          {before !== undefined && <del>{shown(before)}</del>}
          {after !== undefined && <ins>{shown(after)}</ins>}
        </li>
      ))}
      {changes.length > MAX_CHANGES && <li>and {counted(changes.length - MAX_CHANGES, "more change")}</li>}
    </ul>
  );
}
