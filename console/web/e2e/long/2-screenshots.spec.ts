import { button, expect, heading, open, replaceLine, test } from "../support/fixtures";
import { allPages, show } from "../support/pages";
import { photograph } from "../support/screenshots";

test("every page fits a narrow screen, and is readable in the dark theme", async ({ admin: page }) => {
  for (const shown of await allPages()) {
    await show(page, shown);
    await photograph(page, shown.name);
  }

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
