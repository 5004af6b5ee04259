// What every spec gets. A spec fails on any error of the page, any violation of the policy, and any request to another site.

import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { applySamples, type Forwarder, loginLink, startForwarder } from "./cluster";

export { expect };

function collectProblems(page: Page): string[] {
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(`error: ${error.stack ?? error.message}`));
  page.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") {
      problems.push(`dialog: ${dialog.message()}`);
    }
    void dialog.accept();
  });
  page.on("console", (message) => {
    // Chromium logs each refused request as an error too, and those are part of the specs.
    const isRequest = /^(Failed to load resource|WebSocket connection to)/.test(message.text());
    if (message.type() === "error" && !isRequest) {
      problems.push(`console: ${message.text()}`);
    }
  });
  page.on("request", (request) => {
    const { hostname, protocol } = new URL(request.url());
    if (protocol.startsWith("http") && !/^(localhost|127\.|100\.64\.)/.test(hostname)) {
      problems.push(`request: ${request.url()}`);
    }
  });
  return problems;
}

interface Fixtures {
  /** A page in which the administrator is logged in, through the forwarder. */
  admin: Page;
}

interface WorkerFixtures {
  forwarder: Forwarder;
  samples: undefined;
}

export const testWithoutSamples = base.extend<Fixtures, WorkerFixtures>({
  forwarder: [
    async ({ browserName: _ }, use) => {
      const forwarder = await startForwarder();
      await use(forwarder);
      forwarder.process.kill();
    },
    { scope: "worker" },
  ],
  page: async ({ page }, use) => {
    const problems = collectProblems(page);
    await use(page);
    expect(problems).toEqual([]);
  },
  admin: async ({ page, forwarder }, use) => {
    await logIn(page, forwarder.origin);
    await use(page);
  },
});

export const test = testWithoutSamples.extend({
  samples: [
    async ({ browserName: _ }, use) => {
      await applySamples();
      await use(undefined);
    },
    { scope: "worker", auto: true },
  ],
});

const MAX_CLICKS = 3;

/** `task` is the administrator's first page. The spec fails if it takes more than three clicks from there. */
export const taskTest = test.extend<{ task: Page }>({
  task: async ({ admin: page }, use) => {
    const clicks = await page.evaluateHandle(() => {
      const counter = { count: 0 };
      addEventListener("pointerdown", () => counter.count++, { capture: true });
      return counter;
    });
    await use(page);
    expect(await clicks.evaluate(({ count }) => count), "the clicks that the task took").toBeLessThanOrEqual(MAX_CLICKS);
  },
});

export function link(within: Page | Locator, name: string): Locator {
  return within.getByRole("link", { name, exact: true });
}

/** A link in the sidebar. */
export function pageLink(page: Page, name: string): Locator {
  return link(page.getByRole("navigation", { name: "Pages" }), name);
}

export function heading(page: Page, name: string): Locator {
  return page.getByRole("heading", { level: 1, name, exact: true });
}

export function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

export function region(page: Page, name: string): Locator {
  return page.getByRole("region", { name, exact: true });
}

export async function logIn(page: Page, origin: string): Promise<void> {
  await page.goto(await loginLink(origin));
  await expect(heading(page, "Map")).toBeVisible();
}

/** Goes to an address as the browser's own buttons do, without loading the page again. */
export async function open(page: Page, address: string): Promise<void> {
  await page.evaluate((path) => {
    history.pushState(null, "", path);
    dispatchEvent(new PopStateEvent("popstate"));
  }, `/console${address}`);
}

/** Clicks an action of an object, and confirms its dialog. */
export async function act(page: Page, name: string, fill?: (dialog: Locator) => Promise<void>): Promise<void> {
  await button(page, name).click();
  const dialog = page.getByRole("dialog");
  await fill?.(dialog);
  await button(dialog, name).click();
}

/** Selects a whole line of the editor, without its indentation, and types over it. */
export async function replaceLine(page: Page, old: string, typed: string): Promise<void> {
  await page.getByRole("textbox", { name: "YAML" }).getByText(old, { exact: true }).click();
  await page.keyboard.press("End");
  await page.keyboard.press("Shift+Home");
  await page.keyboard.insertText(typed);
}
