// Pictures for a person to look at. They go to the folder `screenshots`.

import type { Page } from "@playwright/test";
import { expect } from "./fixtures";
import { expectAccessible } from "./pages";

const WIDE = { width: 1360, height: 860 };

const LOOKS = [
  { name: "dark", colorScheme: "dark", size: WIDE },
  { name: "narrow", colorScheme: "light", size: { width: 390, height: 860 } },
  { name: "light", colorScheme: "light", size: WIDE },
] as const;

/** Also checks the contrast of the dark theme, and that a narrow page does not scroll sideways. */
export async function photograph(page: Page, name: string): Promise<void> {
  for (const look of LOOKS) {
    await page.emulateMedia({ colorScheme: look.colorScheme });
    await page.setViewportSize(look.size);
    await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
    await page.screenshot({ path: `screenshots/${look.name}/${name}.png`, animations: "disabled" });
    const overflow = await page.locator("main").evaluate((main) => main.scrollWidth - main.clientWidth);
    expect.soft(overflow, `the overflow of ${name}, ${look.name}`).toBe(0);
    if (look.name === "dark") {
      await expectAccessible(page, `${name}, dark`);
    }
  }
}
