import { kubectl } from "../support/cluster";
import { button, expect, open, region, test } from "../support/fixtures";
import { expectAccessible } from "../support/pages";
import { photograph } from "../support/screenshots";

test("a drill is checked, confirmed, watched and stopped", async ({ admin: page }) => {
  await kubectl("rollout", "status", "deployment/demo");
  await expect(page.getByText("Healthy", { exact: true })).toHaveCount(3);
  await page.getByRole("link", { name: "Try it in a drill of zone-b" }).click();
  await page.getByLabel("Duration").fill("2h");
  await button(page, "Check with a dry run").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("The drill cannot run");
  await page.getByLabel("Duration").fill("10m");
  await page.getByLabel("Abort when").fill("300");
  await button(page, "Check with a dry run").click();
  await expect(page.getByRole("dialog")).toContainText("default/demo");
  expect(await kubectl("get", "drills", "-o", "name")).toBe("");
  await button(page, "Cut the zone off").click();
  await expect(page.getByRole("table", { name: "Seconds" })).toContainText("cut off");

  await open(page, "/");
  await expect(region(page, "zone-b").getByText("Lost", { exact: true })).toBeVisible();
  await expect(region(page, "zone-b").getByRole("link", { name: /^Pod .*, ready$/ })).toHaveCount(0);
  await expect(page.getByRole("link", { name: /^Pod default\/demo-.*, ready$/ })).toHaveCount(6);
  await photograph(page, "map-drill");
  await button(page, "Stop the drill").click();

  await page.getByRole("link", { name: "Drills" }).click();
  await expect(page.getByRole("table", { name: "Drills" })).toContainText("Stopped");
  await page.getByRole("link", { name: /^drill-/ }).click();
  await expect(page.getByRole("table", { name: "Seconds" })).toContainText("reconnected");
  await expectAccessible(page, "drill");
  await photograph(page, "drill");
  await page.getByRole("link", { name: "Last incident" }).click();
  await expect(page.getByRole("table", { name: "Changes" })).toContainText("zone-b is lost");
  await photograph(page, "incident");
});
