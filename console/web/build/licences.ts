// Collects the licences of the packages in the bundle, and refuses those that are not permissive.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Plugin } from "vite";

/** OFL-1.1 is the licence of the fonts. It sets no conditions for software that embeds them. */
const ALLOWED = new Set(["0BSD", "Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "OFL-1.1"]);

/** Only style sheets refer to these, so they are not among the modules. */
const FONT_PACKAGES = ["@fontsource-variable/red-hat-mono", "@fontsource-variable/red-hat-text"];

interface Manifest {
  name: string;
  version: string;
  license: string;
}

function packageFolder(moduleId: string): string | undefined {
  return /^(.*\/node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(moduleId)?.[1];
}

function notice(folder: string): string {
  const manifest: Manifest = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  if (!ALLOWED.has(manifest.license)) {
    throw new Error(`${manifest.name} has the licence ${manifest.license}, which the bundle may not contain`);
  }
  const files = readdirSync(folder).filter((name) => /^(licen[cs]e|notice)/i.test(name));
  const texts = files.sort().map((name) => readFileSync(join(folder, name), "utf8").replaceAll("\r", "").trim());
  const text = texts.length > 0 ? texts.join("\n\n") : "The package names this licence, and has no file with its text.";
  return `${manifest.name} ${manifest.version} (${manifest.license})\n\n${text}\n`;
}

export function thirdPartyLicences(): Plugin {
  return {
    name: "third-party-licences",
    generateBundle(_options, bundle): void {
      const bundled = Object.values(bundle).flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
      const styleSheets = [...this.getModuleIds()].filter((id) => id.endsWith(".css"));
      const folders = [...bundled, ...styleSheets].flatMap((id) => packageFolder(id) ?? []);
      const fonts = FONT_PACKAGES.map((name) => join(process.cwd(), "node_modules", name));
      const notices = [...new Set([...folders, ...fonts].map(notice))].sort();
      const source = ["Trireme's console contains these packages.\n", ...notices].join(`\n${"=".repeat(80)}\n`);
      this.emitFile({ type: "asset", fileName: "THIRD-PARTY-LICENCES.txt", source });
    },
  };
}
