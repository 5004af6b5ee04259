// Vite plug-ins that give the bundle the form in which the server embeds it.

import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { Plugin } from "vite";
import { HASH_FILE, hashSources } from "./sources.js";

/** PatternFly names eight font files. The console brings two smaller ones. */
export function withoutPatternFlyFonts(): Plugin {
  return {
    name: "without-patternfly-fonts",
    enforce: "pre",
    transform: {
      filter: { id: /@patternfly\/react-core\/dist\/styles\/base\.css$/ },
      handler: (css: string): string => css.replaceAll(/@font-face\s*\{[^}]*\}/g, ""),
    },
  };
}

export function recordSources(): Plugin {
  return {
    name: "record-sources",
    generateBundle(): void {
      this.emitFile({ type: "asset", fileName: HASH_FILE, source: `${hashSources()}\n` });
    },
  };
}

/** Replaces each asset by its gzipped form, which the server sends as it is. */
export function gzipAssets(): Plugin {
  return {
    name: "gzip-assets",
    writeBundle(options, bundle): void {
      for (const name of Object.keys(bundle).filter((name) => name.startsWith("assets/"))) {
        const path = join(options.dir ?? "", name);
        writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
        rmSync(path);
      }
    },
  };
}
