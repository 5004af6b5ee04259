// The hash of everything that the bundle is made from. This is JavaScript, because Node.js runs it without a build.

import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("..", import.meta.url));
const SOURCES = ["build", "index.html", "package-lock.json", "package.json", "src", "tsconfig.json", "vite.config.ts"];

export const HASH_FILE = "sources.sha256";

/**
 * @param {string} path relative to the root
 * @returns {string[]}
 */
function filesAt(path) {
  if (!statSync(join(ROOT, path)).isDirectory()) {
    return [path];
  }
  const names = readdirSync(join(ROOT, path)).filter((name) => !name.startsWith(".") && !name.endsWith(".test.ts"));
  return names.sort().flatMap((name) => filesAt(`${path}/${name}`));
}

/** @returns {string} */
export function hashSources() {
  const hash = createHash("sha256");
  for (const file of SOURCES.flatMap(filesAt)) {
    const content = readFileSync(join(ROOT, file));
    hash.update(`${file} ${content.length}\n`).update(content);
  }
  return hash.digest("hex");
}
