// The commands that a user would type.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect } from "@playwright/test";

export function required(variable: string): string {
  const value = process.env[variable];
  if (!value) {
    throw new Error(`${variable} is not set; see playwright.config.ts`);
  }
  return value;
}

export async function run(program: string, words: string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  const { stdout } = await promisify(execFile)(program, words, { env: { ...process.env, ...env } });
  return stdout.trim();
}

export function trireme(...words: string[]): Promise<string> {
  return run(required("TRIREME_BIN"), words);
}

export function kubectl(...words: string[]): Promise<string> {
  return run("kubectl", words);
}

/** The namespace of `application.yaml`. */
export const APPLICATION = "storefront-production";

export function inApplication(...words: string[]): Promise<string> {
  return kubectl("-n", APPLICATION, ...words);
}

/** As `kubectl create token`, which the kubectl of Debian 12 lacks. */
export async function tokenOf(namespace: string, account: string): Promise<string> {
  const path = `/api/v1/namespaces/${namespace}/serviceaccounts/${account}/token`;
  const creating = promisify(execFile)("kubectl", ["create", "--raw", path, "-f", "-"]);
  creating.child.stdin?.end(JSON.stringify({ apiVersion: "authentication.k8s.io/v1", kind: "TokenRequest", spec: {} }));
  return JSON.parse((await creating).stdout).status.token;
}

export function pathOf(file: string): string {
  return fileURLToPath(new URL(file, import.meta.url));
}

/** Playwright calls this again after a spec has failed. */
export async function applySamples(): Promise<void> {
  const files = ["../../../../docs/getting-started/demo.yaml", "samples.yaml"].map(pathOf);
  await kubectl("apply", "--validate=false", ...files.flatMap((file) => ["-f", file]));
  // The route needs its CRD to be established.
  await expect(() => kubectl("apply", "--validate=false", "-f", pathOf("application.yaml"))).toPass({ timeout: 60_000 });
  if ((await inApplication("get", "secrets", "-l", "owner=helm", "-o", "name")) === "") {
    const release = ["upgrade", "--install", "-n", APPLICATION, "payments", pathOf("chart"), "--set=password=open-sesame"];
    await run("helm", release);
    await run("helm", [...release, "--set=currency=USD"]);
  }
  await inApplication("rollout", "status", "deployment/storefront-catalogue-service");
}

export interface Forwarder {
  origin: string;
  link: string;
  process: ChildProcess;
}

/** Runs `trireme console`. The caller ends the process. */
export async function startForwarder(env: NodeJS.ProcessEnv = {}): Promise<Forwarder> {
  const words = ["console", "--print", "--port", "0"];
  const child = spawn(required("TRIREME_BIN"), words, { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "ignore"] });
  const lines = createInterface(child.stdout);
  const [link] = await Promise.race([once(lines, "line"), once(lines, "close")]);
  if (!link) {
    throw new Error("trireme console ended without a link");
  }
  return { origin: new URL(link).origin, link, process: child };
}

/** A new one-time link, to this origin. */
export async function loginLink(origin: string): Promise<string> {
  const link = new URL(await trireme("console", "--direct", "--print"));
  return origin + link.pathname + link.hash;
}
