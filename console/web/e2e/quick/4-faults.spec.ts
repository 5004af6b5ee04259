// These come last, because they break the cluster for a while.

import { readdirSync } from "node:fs";
import type { Page } from "@playwright/test";
import { kubectl, trireme } from "../support/cluster";
import { expect, link, logIn, open, pageLink, region, taskTest as test } from "../support/fixtures";
import { expectReadable } from "../support/layout";
import { expectAccessible } from "../support/pages";

/** The page fetches its other parts soon after the first picture, from the master that has served it. */
async function waitForAllParts(page: Page): Promise<void> {
  const assets = readdirSync(new URL("../../../bundle/assets", import.meta.url));
  const parts = assets.filter((name) => name.endsWith(".js.gz") && !name.startsWith("oidc")).map((name) => name.slice(0, -3));
  const fetched = (): string[] => performance.getEntriesByType("resource").map((entry) => entry.name.replace(/.*\//, ""));
  await expect.poll(() => page.evaluate(fetched)).toEqual(expect.arrayContaining(parts));
}

test("the page goes on at another master when its own dies", async ({ page, request, forwarder }) => {
  const { masters } = await (await request.get(`${forwarder.origin}/console/api/config`)).json();
  await logIn(page, masters[0]);
  const serving = page.getByRole("status", { name: "Master that serves the page" });
  await expect(serving).toHaveText(/^master-/);
  const first = await serving.innerText();
  await open(page, "/list/configmaps?namespace=shop");
  await page.getByLabel("Filter by any text").fill("after");
  await expect(page.getByText("Nothing matches the filters")).toBeVisible();

  await waitForAllParts(page);
  await trireme("kill", first);
  try {
    await expect(serving).toHaveText(new RegExp(`^(?!${first})master-`));
    await expect(() => kubectl("-n", "shop", "create", "configmap", `after-${Date.now()}`)).toPass();
    await expect(page.getByRole("link", { name: /^after-/ }).first()).toBeVisible();
    await expect(page.getByLabel("Filter by any text")).toHaveValue("after");
    await page.getByRole("link", { name: "Raft group" }).click();
    await expect(page.getByRole("table", { name: "Members" }).getByRole("row", { name: first })).toContainText("not responding");
  } finally {
    await trireme("start", first);
  }
  await expect(page.getByText("3 of 3")).toBeVisible();
});

test("the map shows how the pods of a zone move when it is cut off", async ({ admin: page }) => {
  // The zone of the master behind the forwarder, so that the page's connections hang too.
  const serving = page.getByRole("status", { name: "Master that serves the page" });
  await expect(serving).toHaveText(/^master-/);
  const zone = (await page.locator(".map-zone", { hasText: await serving.innerText() }).getAttribute("aria-label")) ?? "";
  const readyPods = { name: /^Pod default\/demo-.*, ready$/ };
  await expect(page.getByRole("link", readyPods)).toHaveCount(6);
  await expect(region(page, zone).getByRole("link", readyPods)).not.toHaveCount(0);

  await kubectl("-n", "shop", "set", "env", "deployment/web", "POOL_SIZE=500");
  await kubectl("-n", "shop", "rollout", "status", "deployment/web");
  await waitForAllParts(page);
  await trireme("cut", zone);
  try {
    await expect(region(page, zone).getByText("Lost", { exact: true })).toBeVisible();
    await expect(region(page, zone).getByRole("link", readyPods)).toHaveCount(0);
    await expect(page.getByRole("link", readyPods)).toHaveCount(6);
    await pageLink(page, "Pods").click();
    await expect(page.getByRole("alert").filter({ hasText: "Outage" })).toContainText(`${zone} is lost`);
    await expect(page.locator(".cluster-name .tone-danger")).toBeVisible();
    await expectReadable(page, "an outage");
    await link(page, "See the incident").click();
    await expect(page.getByRole("table", { name: "Changes" })).toContainText(`${zone} is lost`);
    await expectAccessible(page, "incident");
  } finally {
    await trireme("heal");
  }
});

test("what changed before the outage?", async ({ task: page }) => {
  await pageLink(page, "Deployments").click();
  await link(page, "web").click();
  await page.getByRole("tab", { name: "Timeline" }).click();
  await expect(page.getByRole("list", { name: "Timeline" })).toContainText(/ZoneLost.*\(current\).*env\[POOL_SIZE\].*500/);
});
