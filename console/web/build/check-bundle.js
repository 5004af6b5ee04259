// Fails if the committed bundle was not built from the present sources.

import { existsSync, readFileSync } from "node:fs";
import { HASH_FILE, hashSources } from "./sources.js";

const file = new URL(`../../bundle/${HASH_FILE}`, import.meta.url);
const recorded = existsSync(file) ? readFileSync(file, "utf8").trim() : null;
if (recorded !== hashSources()) {
  console.error("console/bundle is out of date. Run `npm run build` in console/web, and commit the result.");
  process.exit(1);
}
