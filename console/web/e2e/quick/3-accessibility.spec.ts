import { test } from "../support/fixtures";
import { allPages, expectAccessible, show } from "../support/pages";

test("axe finds no serious violation on any page", async ({ admin: page }) => {
  for (const shown of await allPages()) {
    await show(page, shown);
    await expectAccessible(page, shown.name);
  }
});
