// Pictures for a person to look at. They go to the directory `screenshots`.

import type { Page } from "@playwright/test";
import { expectReadable, LAPTOP, PHONE, resize } from "./layout";
import { expectAccessible } from "./pages";

/** A page scrolls inside the window, so a picture of all of it needs a taller window. */
const MAX_HEIGHT_PX = 2600;

/** Takes both themes at both widths, and checks each of them. It ends with the light theme at the laptop's width. */
export async function photograph(page: Page, name: string): Promise<void> {
  await expectReadable(page, name);
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    for (const size of [PHONE, LAPTOP]) {
      await resize(page, size);
      const below = await page.locator("main").evaluate((main) => main.scrollHeight - main.clientHeight);
      // The drawer takes its height from the window's.
      if ((await page.locator(".drawer").count()) === 0) {
        await resize(page, { width: size.width, height: Math.min(size.height + below, MAX_HEIGHT_PX) });
      }
      await page.screenshot({ path: `screenshots/${colorScheme}-${size.width}/${name}.png`, animations: "disabled" });
      await expectAccessible(page, `${name}, ${colorScheme}, at ${size.width} pixels`);
    }
  }
  await resize(page, LAPTOP);
}
