// Finds what a reader cannot read: text that is cut off, and short words that are broken in the middle.

import type { Page } from "@playwright/test";
import { expect } from "./fixtures";

export const LAPTOP = { width: 1366, height: 768 };
export const PHONE = { width: 390, height: 844 };

/** Runs in the page. */
function findUnreadableText(): string[] {
  // These scroll or pan by design, and show their whole text elsewhere.
  const exempt = ".cm-editor, .xterm, .react-flow, .strip, .uplot, option, .pf-v6-screen-reader, [hidden], [inert]";
  const longestWholeWord = 20;
  const problems = new Set<string>();
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const range = document.createRange();
  while (texts.nextNode()) {
    const node = texts.currentNode;
    const text = node.textContent ?? "";
    const parent = node.parentElement;
    if (
      !text.trim() ||
      !parent?.checkVisibility({ visibilityProperty: true }) ||
      parent.closest(`${exempt}, .pf-v6-c-skip-to-content`)
    ) {
      continue;
    }
    range.selectNodeContents(node);
    const { left, right } = range.getBoundingClientRect();
    for (let box: Element | null = parent; box; box = box.parentElement) {
      const isClipping = box === document.body || getComputedStyle(box).overflowX !== "visible";
      const bounds = box.getBoundingClientRect();
      if (isClipping && (left < bounds.left - 1 || right > bounds.right + 1)) {
        problems.add(`cut off: ${text.slice(0, 60)}`);
      }
    }
    for (const { 0: word, index } of text.matchAll(/\S+/g)) {
      range.setStart(node, index);
      range.setEnd(node, index + word.length);
      const lines = new Set([...range.getClientRects()].map(({ top }) => top));
      if (/^[A-Za-z]+$/.test(word) && word.length <= longestWholeWord && lines.size > 1) {
        problems.add(`broken: ${word}`);
      }
    }
  }
  return [...problems];
}

export async function resize(page: Page, size: { width: number; height: number }): Promise<void> {
  await page.setViewportSize(size);
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
}

/** Checks both widths, and ends at the laptop's. */
export async function expectReadable(page: Page, name: string): Promise<void> {
  for (const size of [PHONE, LAPTOP]) {
    await resize(page, size);
    // The sidebar takes a moment to move.
    await expect.soft
      .poll(() => page.evaluate(findUnreadableText), { message: `${name} at ${size.width} pixels`, timeout: 30_000 })
      .toEqual([]);
  }
}
