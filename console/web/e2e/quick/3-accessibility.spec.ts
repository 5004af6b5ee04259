import { test } from "../support/fixtures";
import { expectReadable } from "../support/layout";
import { allPages, expectAccessible, show } from "../support/pages";

/** The long tests check all pages, in both themes. */
const MAIN_PAGES = ["map", "pods", "events", "nodes", "pod", "deployment", "timeline", "logs", "yaml", "release", "shell"];

test("the main pages are not cut off on a laptop or a phone, and axe finds no serious violation", async ({ admin: page }) => {
  for (const shown of (await allPages()).filter(({ name }) => MAIN_PAGES.includes(name))) {
    await show(page, shown);
    await expectReadable(page, shown.name);
    await expectAccessible(page, shown.name);
  }
});
