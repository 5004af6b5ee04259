import { button, expect, heading, open, replaceLine, test } from "../support/fixtures";
import { allPages, show } from "../support/pages";
import { photograph } from "../support/screenshots";

test("every page is readable in both themes, on a laptop and on a phone", async ({ admin: page }) => {
  for (const shown of await allPages()) {
    await show(page, shown);
    await photograph(page, shown.name);
  }

  await page.getByRole("button", { name: /^Close Shell/ }).click();
  await open(page, "/list/persistentvolumeclaims?namespace=");
  await page.getByLabel("Select all").check();
  await photograph(page, "selection");
  await button(page, "Delete").click();
  await expect(page.getByRole("table", { name: "Plan" })).toContainText("reclaim policy is Retain");
  await photograph(page, "plan");
  await button(page, "Cancel").click();

  await open(page, "/object/deployments.apps/shop/web/yaml");
  await button(page, "Edit").click();
  await replaceLine(page, "revisionHistoryLimit: 10", "revisionHistoryLimit: 5");
  await button(page, "Review changes").click();
  await expect(button(page, "Apply")).toBeEnabled();
  await photograph(page, "diff");
  await button(page, "Discard").click();

  await page.getByRole("button", { name: /^User / }).click();
  await page.getByRole("menuitem", { name: "Log out" }).click();
  await expect(heading(page, "Log in to Trireme")).toBeVisible();
  await photograph(page, "login");
});
