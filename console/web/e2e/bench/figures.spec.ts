// Prints the console's figures. It leaves the cluster full, so give it one of its own, without real nodes:
//   trireme up --detach --runtime hollow --netns none --node-grace-seconds 3600

import { readFileSync } from "node:fs";
import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import type { Browser, Page } from "@playwright/test";
import { loginLink, trireme } from "../support/cluster";
import { expect, logIn, open, testWithoutSamples as test } from "../support/fixtures";
import { fillCluster, NODES, PODS } from "./fill";

const RUNS = 3;
const CONSOLES = 10;
const CPU_SECONDS = 20;
const TICKS_PER_SECOND = 100;

function report(figure: string, value: string): void {
  console.log(`${figure.padEnd(64)} ${value} (load average ${loadavg()[0]?.toFixed(1)})`);
}

function median(values: number[]): number {
  return values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? Number.NaN;
}

/** The page's own clock when such an element has been drawn. */
function timeWhen(page: Page, selector: string): Promise<number> {
  return page.evaluate(async (wanted) => {
    while (!document.querySelector(wanted)) {
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    await new Promise(requestAnimationFrame);
    return performance.now();
  }, selector);
}

/** Starts to count the processor time of the page's main thread, which other work on the machine hardly changes. */
async function countPageWork(page: Page): Promise<() => Promise<number>> {
  const devTools = await page.context().newCDPSession(page);
  await devTools.send("Performance.enable", { timeDomain: "threadTicks" });
  return async () => {
    const { metrics } = await devTools.send("Performance.getMetrics");
    return 1000 * (metrics.find(({ name }) => name === "TaskDuration")?.value ?? Number.NaN);
  };
}

/** From the one-time link, with an empty cache, to the zones on the screen. */
async function measureFirstPicture(browser: Browser, origin: string, cluster: string): Promise<void> {
  const times: number[] = [];
  const works: number[] = [];
  let bytes = 0;
  for (let run = 0; run < RUNS; run += 1) {
    const page = await browser.newPage();
    const work = await countPageWork(page);
    await page.goto(await loginLink(origin), { waitUntil: "commit" });
    const time = await timeWhen(page, ".map-zone");
    times.push(time);
    works.push(await work());
    await expect(page.locator(".map-risks").first()).toBeVisible();
    bytes = await page.evaluate((until) => {
      const entries = performance.getEntries().filter((entry) => entry instanceof PerformanceResourceTiming);
      return entries.filter((entry) => entry.responseEnd <= until).reduce((sum, entry) => sum + entry.transferSize, 0);
    }, time);
    await page.close();
  }
  report(
    `The map of ${cluster}`,
    `${median(times).toFixed(0)} ms, ${median(works).toFixed(0)} ms of work, ${(bytes / 1000).toFixed(0)} KB`,
  );
}

/** The share of a core that each master uses. */
async function masterLoads(): Promise<number[]> {
  const { masters } = JSON.parse(await trireme("status", "-o", "json"));
  const ticks = (): number[] =>
    masters.map(({ pid }: { pid: number }) => {
      const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
      return Number(fields[11]) + Number(fields[12]);
    });
  const before = ticks();
  await sleep(CPU_SECONDS * 1000);
  return ticks().map((after, index) => (after - (before[index] ?? 0)) / TICKS_PER_SECOND / CPU_SECONDS);
}

async function measureLoad(browser: Browser, origin: string, cluster: string): Promise<void> {
  const idle = await masterLoads();
  const context = await browser.newContext();
  for (let opened = 0; opened < CONSOLES; opened += 1) {
    await logIn(await context.newPage(), origin);
  }
  const loaded = await masterLoads();
  await context.close();
  const added = loaded.map((load, index) => `${((load - (idle[index] ?? 0)) * 100).toFixed(1)}%`);
  report(`${CONSOLES} maps of ${cluster}, more CPU on each master`, added.join(", "));
}

/** The time between frames while the list scrolls by five rows in each. */
function scrollFrames(page: Page): Promise<number[]> {
  return page.locator(".object-table").evaluate(async (list) => {
    const gaps: number[] = [];
    let last = await new Promise(requestAnimationFrame);
    while (gaps.length < 200) {
      list.scrollTop += 190;
      const now = await new Promise(requestAnimationFrame);
      gaps.push(now - last);
      last = now;
    }
    return gaps.sort((left, right) => left - right);
  });
}

/** Of the largest renderer, with its share of the memory that processes have in common. */
async function rendererMebibytes(browser: Browser): Promise<number> {
  const { processInfo } = await (await browser.newBrowserCDPSession()).send("SystemInfo.getProcessInfo");
  const renderers = processInfo.filter(({ type }) => type === "renderer");
  return Math.max(
    ...renderers.map(({ id }) => Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${id}/smaps_rollup`, "utf8"))?.[1]) / 1024),
  );
}

test("a small cluster", async ({ browser, forwarder }) => {
  await measureFirstPicture(browser, forwarder.origin, "a small cluster");
  await measureLoad(browser, forwarder.origin, "a small cluster");
});

test("a large cluster", async ({ browser, forwarder, page }) => {
  test.setTimeout(30 * 60_000);
  const cluster = `${NODES} nodes and ${PODS} pods`;
  await fillCluster();
  await measureFirstPicture(browser, forwarder.origin, cluster);

  await logIn(page, forwarder.origin);
  await expect(page.locator(".map-risks").first()).toBeVisible();
  await page.screenshot({ path: "screenshots/light-1366/large-map.png" });
  const work = await countPageWork(page);
  const start = await page.evaluate(() => performance.now());
  await open(page, "/list/pods?namespace=default");
  const firstRows = await timeWhen(page, "tbody a");
  const allRows = await timeWhen(page, `table[aria-rowcount="${PODS + 1}"]`);
  report(
    "The list of all pods: the first rows, and all",
    `${(firstRows - start).toFixed(0)} ms, ${(allRows - start).toFixed(0)} ms`,
  );
  const listWork = await work();
  report("The page's work for that", `${listWork.toFixed(0)} ms`);
  const gaps = await scrollFrames(page);
  report("The page's work for a frame while it scrolls", `${(((await work()) - listWork) / gaps.length).toFixed(1)} ms`);
  report(
    "A frame while it scrolls: median, p95",
    `${median(gaps).toFixed(0)} ms, ${gaps[Math.floor(gaps.length * 0.95)]?.toFixed(0)} ms`,
  );
  report("Memory of the page's process", `${(await rendererMebibytes(browser)).toFixed(0)} MiB`);
  await page.screenshot({ path: "screenshots/light-1366/large-list.png" });
  await page.goto("about:blank");

  await measureLoad(browser, forwarder.origin, cluster);
});
