// CodeMirror shows the lines. It draws only the visible ones, and only as text. PatternFly's log viewer would put long lines and
// search hits into the page as HTML.

import { Compartment, type Extension } from "@codemirror/state";
import { Decoration, EditorView, MatchDecorator, ViewPlugin } from "@codemirror/view";
import { type ReactElement, useEffect, useEffectEvent, useRef } from "react";
import { baseSetup, READ_ONLY } from "../code/setup";
import type { LogLine } from "./lines";

const settings = new Compartment();

/** `code.css` has this many colours. */
const SOURCE_COLOURS = 8;

function marking(regexp: RegExp, classOf: (match: RegExpExecArray) => string): Extension {
  const decorator = new MatchDecorator({ regexp, decoration: (match) => Decoration.mark({ class: classOf(match) }) });
  return ViewPlugin.define(
    (view) => ({
      marks: decorator.createDeco(view),
      update(update): void {
        this.marks = decorator.updateDeco(update, this.marks);
      },
    }),
    { decorations: (plugin) => plugin.marks },
  );
}

interface LogViewProps {
  lines: LogLine[];
  /** When it changes, all lines are drawn again. */
  format: (line: LogLine) => string;
  /** Whether each line starts with its time, and whether its source follows. */
  hasTimes: boolean;
  hasSources: boolean;
  highlight: string;
  isWrapped: boolean;
  isFollowing: boolean;
  onScrollBack: () => void;
}

export function LogView({
  lines,
  format,
  hasTimes,
  hasSources,
  highlight,
  isWrapped,
  isFollowing,
  onScrollBack,
}: LogViewProps): ReactElement {
  const element = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const drawn = useRef({ lines: [] as LogLine[], format });
  const colours = useRef(new Map<string, number>());
  const scrollBack = useEffectEvent(onScrollBack);

  useEffect(() => {
    const created = new EditorView({
      parent: element.current ?? undefined,
      extensions: [baseSetup("Log"), READ_ONLY, settings.of([])],
    });
    const scroller = created.scrollDOM;
    scroller.addEventListener("wheel", (event) => event.deltaY < 0 && scrollBack(), { passive: true });
    scroller.addEventListener("keydown", (event) => ["ArrowUp", "PageUp", "Home"].includes(event.key) && scrollBack());
    scroller.addEventListener("pointerdown", () => scrollBack());
    view.current = created;
    return () => created.destroy();
  }, []);

  useEffect(() => {
    const hits = highlight
      ? marking(new RegExp(highlight.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi"), () => "code-match")
      : [];
    // Each source takes the next colour when it is first seen.
    const classOfPrefix = ([, source = ""]: RegExpExecArray): string => {
      const colour = colours.current.get(source) ?? colours.current.size % SOURCE_COLOURS;
      colours.current.set(source, colour);
      return `log-source-${colour}`;
    };
    const prefixWords = Number(hasTimes) + Number(hasSources);
    const pattern = new RegExp(`^(\\S+ ){${prefixWords}}`, "g");
    const prefixes = prefixWords > 0 ? marking(pattern, hasSources ? classOfPrefix : () => "code-key") : [];
    view.current?.dispatch({ effects: settings.reconfigure([hits, prefixes, isWrapped ? EditorView.lineWrapping : []]) });
  }, [highlight, hasTimes, hasSources, isWrapped]);

  useEffect(() => {
    const editor = view.current;
    if (!editor) {
      return;
    }
    // Mostly, some lines are dropped at the start and some are added at the end. Changing only those keeps the selection.
    const old = drawn.current;
    const dropped = lines[0] && old.format === format ? old.lines.indexOf(lines[0]) : -1;
    const isContinued = dropped >= 0 && old.lines.slice(dropped).every((line, index) => line === lines[index]);
    const { doc } = editor.state;
    const added = isContinued ? lines.slice(old.lines.length - dropped) : lines;
    const removal = { from: 0, to: isContinued ? doc.line(dropped + 1).from : doc.length };
    editor.dispatch({ changes: [removal, { from: doc.length, insert: added.map((line) => `${format(line)}\n`).join("") }] });
    drawn.current = { lines, format };
    if (isFollowing) {
      editor.dispatch({ effects: EditorView.scrollIntoView(editor.state.doc.length, { y: "nearest" }) });
    }
  }, [lines, format, isFollowing]);

  return <div ref={element} className="code fill panel" />;
}
