// The specs need a running local cluster with three masters, three nodes and the image demo:1. TRIREME_BIN, TRIREME_DATA_DIR and
// KUBECONFIG name it. `kubectl`, `helm` and `chromium` must be on PATH.

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { defineConfig } from "@playwright/test";

/** Generous, for a busy machine. No spec depends on how long something takes. */
const WAIT_MS = 90_000;

function findChromium(): string {
  const candidates = (process.env.PATH ?? "").split(delimiter).map((folder) => join(folder, "chromium"));
  const found = candidates.find((path) => existsSync(path));
  if (!found) {
    throw new Error("chromium is not on PATH");
  }
  return found;
}

export default defineConfig({
  workers: 1,
  retries: 0,
  forbidOnly: true,
  timeout: 600_000,
  reporter: "list",
  expect: { timeout: WAIT_MS },
  use: {
    actionTimeout: WAIT_MS,
    viewport: { width: 1366, height: 768 },
    reducedMotion: "reduce",
    screenshot: "only-on-failure",
    // The masters' certificates come from the cluster's own authority.
    ignoreHTTPSErrors: true,
    launchOptions: { executablePath: findChromium(), args: ["--disable-gpu", "--disable-quic"] },
  },
  projects: ["quick", "long", "bench"].map((name) => ({ name, testDir: `e2e/${name}` })),
});
