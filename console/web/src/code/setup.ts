// What all of the console's CodeMirror views share: colours, the nonce, and a name for screen readers.

import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorState, type Extension } from "@codemirror/state";
import { EditorView, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { styleNonce } from "../lib/nonce";
import "./code.css";

const HIGHLIGHTS = HighlightStyle.define([
  { tag: tags.propertyName, class: "code-key" },
  { tag: tags.string, class: "code-string" },
  { tag: [tags.comment, tags.meta], class: "subtle" },
]);

export const READ_ONLY: Extension = EditorState.readOnly.of(true);

export const YAML: Extension = [yaml(), syntaxHighlighting(HIGHLIGHTS), lineNumbers()];

export function baseSetup(label: string): Extension {
  return [EditorView.cspNonce.of(styleNonce()), EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" })];
}
