// The flags for OpenID Connect are fixed when a cluster starts, so this spec starts a small one of its own.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { OAuth2Server } from "oauth2-mock-server";
import { required, run, startForwarder } from "../support/cluster";
import { expect, heading, testWithoutSamples as test } from "../support/fixtures";

const TOKEN_SECONDS = 20;

async function startProvider(folder: string): Promise<OAuth2Server> {
  const key = join(folder, "key.pem");
  const certificate = join(folder, "provider.pem");
  const subject = ["-subj", "/CN=provider", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"];
  await run("openssl", [
    "req",
    "-x509",
    "-newkey",
    "rsa:2048",
    "-nodes",
    "-days",
    "1",
    "-keyout",
    key,
    "-out",
    certificate,
    ...subject,
  ]);
  const provider = new OAuth2Server(key, certificate);
  await provider.issuer.keys.generate("RS256");
  await provider.start(0, "127.0.0.1");
  provider.issuer.url = `https://127.0.0.1:${provider.address().port}`;
  provider.service.on("beforeTokenSigning", ({ payload }) => {
    Object.assign(payload, { sub: "developer", exp: payload.iat + TOKEN_SECONDS });
  });
  return provider;
}

test("a login with OpenID Connect uses PKCE, returns to its page, and renews its token", async ({ page }) => {
  const folder = mkdtempSync(join(tmpdir(), "console-oidc-"));
  const env = { TRIREME_DATA_DIR: join(folder, "cluster"), KUBECONFIG: undefined };
  const provider = await startProvider(folder);
  const shape = ["--masters=1", "--nodes=1", "--netns=none", "--runtime=hollow", "--port-base=27443"];
  const oidc = [
    `--oidc-issuer-url=${provider.issuer.url}`,
    "--oidc-client-id=console",
    `--oidc-ca-file=${join(folder, "provider.pem")}`,
  ];
  let stopForwarder = (): unknown => undefined;
  try {
    await run(required("TRIREME_BIN"), ["up", "--detach", ...shape, ...oidc, "--oidc-username-prefix=oidc:"], env);
    const forwarder = await startForwarder(env);
    stopForwarder = () => forwarder.process.kill();

    await page.goto(`${forwarder.origin}/console/kinds?filter=pod`);
    const authorization = page.waitForRequest(/\/authorize/);
    await page.getByRole("button", { name: "Log in with 127.0.0.1" }).click();
    expect((await authorization).url()).toContain("code_challenge_method=S256");
    await expect(heading(page, "All kinds")).toBeVisible();
    expect(page.url()).toBe(`${forwarder.origin}/console/kinds?filter=pod`);

    const token = (): Promise<string> => page.evaluate(() => JSON.parse(sessionStorage["trireme.session"]).token);
    const first = await token();
    await expect.poll(token).not.toBe(first);

    // A second tab gets each new token from the first one, and never the refresh token.
    const second = await page.context().newPage();
    await second.goto(`${forwarder.origin}/console/kinds`);
    await expect(heading(second, "All kinds")).toBeVisible();
    const stored = (): Promise<string> => second.evaluate(() => JSON.stringify(sessionStorage));
    const borrowed = await stored();
    await expect.poll(stored).not.toBe(borrowed);
    expect(await stored()).toMatch(/^(?!.*refresh_token).*isBorrowed/);
    await second.close();

    // As a laptop that sleeps for longer than a token lasts, and then does not reach the provider at once.
    const providerUrls = `${provider.issuer.url}/**`;
    await page.route(providerUrls, (route) => route.abort());
    const devTools = await page.context().newCDPSession(page);
    await devTools.send("Emulation.setScriptExecutionDisabled", { value: true });
    await sleep((TOKEN_SECONDS + 1) * 1000);
    const refusal = page.waitForResponse((response) => response.status() === 401);
    await devTools.send("Emulation.setScriptExecutionDisabled", { value: false });
    await page.getByRole("link", { name: "Overview" }).click();
    await refusal;
    await sleep(1000);
    const expired = await token();
    await page.unroute(providerUrls);
    await expect.poll(token).not.toBe(expired);
    await expect(page.getByText("Choose a namespace")).toBeVisible();

    await page.reload();
    await expect(page.getByRole("button", { name: "User oidc:developer" })).toBeVisible();
  } finally {
    stopForwarder();
    await provider.stop();
    await run(required("TRIREME_BIN"), ["down", "--purge"], env);
    rmSync(folder, { recursive: true });
  }
});
