// Lines of logs, and how those of several containers become one list. No I/O.

import { compareText } from "../lib/format";

export const MAX_LINES = 10_000;
export const MAX_LINE_CHARACTERS = 16_384;
const MAX_TOTAL_CHARACTERS = 8_000_000;

/** Colours, cursor movements and titles for terminals, and other control characters. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what it removes
const CONTROL_CODES = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(\x07|\x1b\\)|[\x00-\x08\x0a-\x1f\x7f]/g;

export interface LogLine {
  /** With nine decimals, so that it sorts as text. Empty if the node sent none. */
  time: string;
  source: string;
  text: string;
}

export function parseLine(raw: string, source: string): LogLine {
  const [stamp = "", seconds, fraction = "", zone] =
    /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d) /.exec(raw) ?? [];
  const utc = seconds && new Date(seconds + zone).toISOString().slice(0, 19);
  const rest = raw.slice(stamp.length);
  const text =
    rest.slice(0, MAX_LINE_CHARACTERS).replaceAll(CONTROL_CODES, "") + (rest.length > MAX_LINE_CHARACTERS ? " [cut]" : "");
  return { time: utc ? `${utc}.${fraction.padEnd(9, "0")}Z` : "", source, text };
}

/** In the order of time. Drops the oldest lines beyond the limits. */
export function mergeLines(lines: LogLine[], added: LogLine[]): LogLine[] {
  const merged = [...lines, ...added].sort((left, right) => compareText(left.time, right.time)).slice(-MAX_LINES);
  let characters = 0;
  const lastDropped = merged.findLastIndex(({ text }) => {
    characters += text.length;
    return characters > MAX_TOTAL_CHARACTERS;
  });
  return merged.slice(lastDropped + 1);
}
