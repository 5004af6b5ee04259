import { defineConfig } from "vitest/config";
import { gzipAssets, recordSources, withoutPatternFlyFonts } from "./build/bundle.ts";
import { thirdPartyLicences } from "./build/licences.ts";

export default defineConfig({
  base: "/console/",
  html: { cspNonce: "__CSP_NONCE__" },
  plugins: [withoutPatternFlyFonts(), thirdPartyLicences(), recordSources(), gzipAssets()],
  build: {
    outDir: "../bundle",
    emptyOutDir: true,
    // One style sheet has one order of rules, whichever page loads first.
    cssCodeSplit: false,
    // The content security policy allows no fonts in `data:` addresses.
    assetsInlineLimit: (file: string): boolean => file.endsWith(".svg"),
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 1000,
    // Directives such as "use client" are for rendering on a server.
    rolldownOptions: { checks: { moduleLevelDirective: false, pluginTimings: false } },
  },
  test: { include: ["src/**/*.test.ts"], pool: "threads", isolate: false, maxWorkers: 1 },
});
