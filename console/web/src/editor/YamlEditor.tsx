import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { lintKeymap } from "@codemirror/lint";
import { unifiedMergeView } from "@codemirror/merge";
import { search, searchKeymap } from "@codemirror/search";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap } from "@codemirror/view";
import { type ReactElement, useEffect, useEffectEvent, useRef } from "react";
import { usePoll } from "../api/poll";
import { request } from "../api/request";
import { groupVersionPath, type Resource } from "../api/resources";
import { baseSetup, READ_ONLY, YAML } from "../code/setup";
import { descriptions, editingHelp } from "./help";
import type { KindSchema, Schema } from "./schema";

const helpSlot = new Compartment();

function useSchema(resource: Resource | undefined): KindSchema | undefined {
  const path = resource ? `/openapi/v3${groupVersionPath(resource)}` : "";
  const load = async (signal: AbortSignal): Promise<KindSchema | null> => {
    const definitions =
      (await request<{ components?: { schemas?: Record<string, Schema> } }>(path, { signal })).components?.schemas ?? {};
    const root = Object.values(definitions).find((schema) =>
      schema["x-kubernetes-group-version-kind"]?.some(({ group, kind }) => group === resource?.group && kind === resource.kind),
    );
    return root ? { root, definitions } : null;
  };
  return usePoll({ key: ["schema", path, resource?.kind], load, isEnabled: resource !== undefined }).data ?? undefined;
}

/** Replaces only the part that differs, so that the cursor and the scroll position stay. */
function setText(view: EditorView, text: string): void {
  const old = view.state.doc.toString();
  const shorter = Math.min(old.length, text.length);
  let start = 0;
  while (start < shorter && old[start] === text[start]) {
    start += 1;
  }
  let end = 0;
  while (end < shorter - start && old.at(-1 - end) === text.at(-1 - end)) {
    end += 1;
  }
  if (old !== text) {
    view.dispatch({ changes: { from: start, to: old.length - end, insert: text.slice(start, text.length - end) } });
  }
}

interface YamlEditorProps {
  /** Without it, the editor has no help from a schema. */
  resource?: Resource;
  text: string;
  /** Without it, the text cannot be changed. */
  onChange?: (text: string) => void;
  isHidden?: boolean;
}

export function YamlEditor({ resource, text, onChange, isHidden }: YamlEditorProps): ReactElement {
  const element = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const schema = useSchema(resource);
  const isEditable = onChange !== undefined;
  const report = useEffectEvent((changed: string) => onChange?.(changed));
  const firstText = useEffectEvent(() => text);

  useEffect(() => {
    const keys = keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap, ...lintKeymap]);
    const changes = EditorView.updateListener.of((update) => {
      if (update.docChanged) {
        report(update.state.doc.toString());
      }
    });
    const extensions = [baseSetup("YAML"), YAML, search(), keys, helpSlot.of([]), isEditable ? [history(), changes] : READ_ONLY];
    const created = new EditorView({ parent: element.current ?? undefined, doc: firstText(), extensions });
    view.current = created;
    if (isEditable) {
      created.focus();
    }
    return () => created.destroy();
  }, [isEditable]);

  useEffect(() => {
    view.current?.dispatch({ effects: helpSlot.reconfigure([descriptions(schema), isEditable ? editingHelp(schema) : []]) });
  }, [schema, isEditable]);

  useEffect(() => {
    if (view.current) {
      setText(view.current, text);
    }
  }, [text]);

  return <div ref={element} className="code fill panel" hidden={isHidden} />;
}

export function YamlDiff({ before, after }: { before: string; after: string }): ReactElement {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const diff = unifiedMergeView({ original: before, mergeControls: false, collapseUnchanged: { margin: 4 } });
    const view = new EditorView({
      parent: element.current ?? undefined,
      doc: after,
      extensions: [baseSetup("Changes"), YAML, READ_ONLY, diff],
    });
    return () => view.destroy();
  }, [before, after]);
  return <div ref={element} className="code fill panel" />;
}
