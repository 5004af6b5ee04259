// How the columns of a list share its width. The browser cannot do that, because it draws only some of the rows. No I/O.

import type { Row } from "../live/forms";
import type { ShownColumn } from "./rows";

const CHARACTER_PX = 7.6;
const PADDING_PX = 18;
/** The arrow beside a heading, or the dot before a state. */
const ICON_CHARACTERS = 3;
const MAX_CHARACTERS = 64;
/** A column wraps its text, but does not get narrower than this. Other columns are as wide as their longest word. */
const MIN_CHARACTERS = { name: 22, message: 36, state: MAX_CHARACTERS };
/** A longer word, such as a hash, is broken. */
const MAX_WORD_CHARACTERS = 24;

/** In pixels. */
export interface WidthRange {
  min: number;
  wanted: number;
}

function toPixels(characters: number): number {
  return Math.ceil(characters * CHARACTER_PX + PADDING_PX);
}

/** A browser wraps text at spaces and after hyphens. */
function longestWord(text: string): number {
  return text.split(/\s|(?<=-)/).reduce((longest, word) => Math.max(longest, word.length), 0);
}

export function widthRange(rows: Row[], column: ShownColumn): WidthRange {
  if (column.width) {
    return { min: toPixels(column.width), wanted: toPixels(column.width) };
  }
  let longest = "";
  for (const row of rows) {
    const text = column.text(row);
    if (text.length > longest.length) {
      longest = text;
    }
  }
  // Rounding up keeps the columns still while the cells change.
  const text = Math.ceil((longest.length + (column.role === "state" ? ICON_CHARACTERS : 1)) / 2) * 2;
  const heading = longestWord(column.name) + ICON_CHARACTERS;
  const wanted = Math.max(heading, Math.min(text, column.role === "message" ? 2 * MAX_CHARACTERS : MAX_CHARACTERS));
  const floor = column.role ? MIN_CHARACTERS[column.role] : Math.min(longestWord(longest) + 1, MAX_WORD_CHARACTERS);
  return { min: toPixels(Math.max(heading, Math.min(wanted, floor))), wanted: toPixels(wanted) };
}

/** Each column gives up the same part of what it can spare. `null` if the columns do not fit side by side. */
export function fitWidths(ranges: WidthRange[], availablePx: number): number[] | null {
  const min = ranges.reduce((sum, range) => sum + range.min, 0);
  const wanted = ranges.reduce((sum, range) => sum + range.wanted, 0);
  if (min > availablePx) {
    return null;
  }
  if (wanted <= availablePx) {
    return ranges.map((range) => Math.floor((range.wanted * availablePx) / wanted));
  }
  const share = (availablePx - min) / (wanted - min);
  return ranges.map((range) => Math.floor(range.min + share * (range.wanted - range.min)));
}
