// Builds the page again, and fails if the committed bundle differs from the result.

import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { gunzipSync } from "node:zlib";
import { build } from "vite";

/**
 * Compressed files are unpacked, because two versions of Node.js need not compress to the same bytes.
 * @param {string} directory
 * @returns {Map<string, Buffer>} The contents of each file, by its path in the directory.
 */
function readBundle(directory) {
  const files = new Map();
  for (const name of readdirSync(directory, { recursive: true })) {
    const path = join(directory, name);
    if (statSync(path).isFile()) {
      const contents = readFileSync(path);
      files.set(name, name.endsWith(".gz") ? gunzipSync(contents) : contents);
    }
  }
  return files;
}

const outDir = mkdtempSync(join(tmpdir(), "console-bundle-"));
try {
  await build({ logLevel: "warn", build: { outDir } });
  const rebuilt = readBundle(outDir);
  const committed = readBundle(fileURLToPath(new URL("../../bundle", import.meta.url)));
  for (const name of new Set([...rebuilt.keys(), ...committed.keys()])) {
    if (!committed.has(name) || !rebuilt.get(name)?.equals(committed.get(name))) {
      console.error(`console/bundle/${name} is not what the sources give. Run \`make console\`, and commit the result.`);
      process.exitCode = 1;
    }
  }
} finally {
  rmSync(outDir, { recursive: true });
}
