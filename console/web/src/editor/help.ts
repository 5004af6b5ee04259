// Help from the schema in the editor: completion, descriptions under the pointer, and marks on mistakes.

import { autocompletion, type CompletionContext, type CompletionResult } from "@codemirror/autocomplete";
import { type Diagnostic, linter, lintGutter } from "@codemirror/lint";
import type { EditorState, Extension } from "@codemirror/state";
import { hoverTooltip, type Tooltip } from "@codemirror/view";
import { type Document, isMap, isNode, isScalar } from "yaml";
import { findMistakes, type KindSchema, type Path, pathOfLastLine, schemaAt } from "./schema";
import { toDocument, toDocuments } from "./text";

function pathAt(state: EditorState, position: number): Path {
  return pathOfLastLine(state.sliceDoc(0, position).split("\n"));
}

function complete({ state, pos, explicit }: CompletionContext, kind: KindSchema): CompletionResult | null {
  const before = state.sliceDoc(state.doc.lineAt(pos).from, pos);
  const [isMatch, key, typed = ""] = /^ *(?:- +)*(?:(\w+): +)?(\w*)$/.exec(before) ?? [];
  if (isMatch === undefined || (!explicit && !typed && !key)) {
    return null;
  }
  const path = pathAt(state, pos);
  const from = pos - typed.length;
  if (key) {
    const field = schemaAt(kind, [...path, key]);
    const values = field?.enum ?? (field?.type === "boolean" ? [true, false] : []);
    return { from, options: values.map((value) => ({ label: String(value) })), validFor: /^\w*$/ };
  }
  const parent = schemaAt(kind, path);
  const options = Object.keys(parent?.properties ?? {}).map((name) => {
    const field = schemaAt(kind, [...path, name]);
    const detail = [field?.type, parent?.required?.includes(name) && "required"].filter(Boolean).join(", ");
    return { label: name, apply: `${name}: `, detail, info: field?.description };
  });
  return { from, options, validFor: /^\w*$/ };
}

function describe(state: EditorState, position: number, kind: KindSchema): Tooltip | null {
  const line = state.doc.lineAt(position);
  const [, indent = "", key = ""] = /^( *(?:- +)*)(\w+):/.exec(line.text) ?? [];
  const from = line.from + indent.length;
  const isOnKey = key !== "" && position >= from && position <= from + key.length;
  const field = isOnKey ? schemaAt(kind, [...pathAt(state, from), key]) : undefined;
  if (!field?.description) {
    return null;
  }
  const dom = document.createElement("div");
  dom.className = "code-help";
  dom.textContent = `${key}${field.type ? ` (${field.type})` : ""}\n${field.description}`;
  return { pos: from, end: from + key.length, create: () => ({ dom }) };
}

/** Where the key of a field stands, or an item of a list. */
function rangeOf(document: Document, path: Path): { from: number; to: number } {
  const parent = document.getIn(path.slice(0, -1), true);
  const node = isMap(parent)
    ? parent.items.find(({ key }) => isScalar(key) && String(key.value) === path.at(-1))?.key
    : document.getIn(path, true);
  const [from = 0, to = 0] = (isNode(node) && node.range) || [];
  return { from, to };
}

function check(text: string, kind: KindSchema | undefined): Diagnostic[] {
  const document = toDocument(text);
  if (document.errors.length > 0 || !kind) {
    const errors = kind ? document.errors : toDocuments(text).flatMap((each) => each.errors);
    return errors.map(({ pos: [from, to], message }) => ({
      from: Math.min(from, text.length),
      to: Math.min(to, text.length),
      severity: "error",
      message: message.split(" at line")[0] ?? message,
    }));
  }
  try {
    return findMistakes(document.toJS(), kind).map(({ path, message }) => ({
      ...rangeOf(document, path),
      severity: "error",
      message,
    }));
  } catch (error) {
    // Such as an alias without its anchor.
    return [{ from: 0, to: 0, severity: "error", message: String(error) }];
  }
}

export function descriptions(kind: KindSchema | undefined): Extension {
  return kind ? hoverTooltip((view, position) => describe(view.state, position, kind)) : [];
}

/** Without a schema, it still checks the syntax. */
export function editingHelp(kind: KindSchema | undefined): Extension {
  const completion = kind ? autocompletion({ override: [(context) => complete(context, kind)], icons: false }) : [];
  return [completion, linter((view) => check(view.state.doc.toString(), kind), { delay: 300 }), lintGutter()];
}
