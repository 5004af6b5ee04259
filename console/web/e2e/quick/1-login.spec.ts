import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { APPLICATION, inApplication, kubectl, loginLink, tokenOf } from "../support/cluster";
import { button, expect, heading, link, open, pageLink, region, test } from "../support/fixtures";
import { expectAccessible, runningPod } from "../support/pages";

test("a link logs in once, and logging out ends its session", async ({ page, context, forwarder }) => {
  const address = await loginLink(forwarder.origin);
  await page.goto(address);
  await expect(heading(page, "Map")).toBeVisible();
  expect(page.url()).toBe(`${forwarder.origin}/console/`);
  expect(await context.cookies()).toEqual([]);

  const { token } = JSON.parse(await page.evaluate(() => sessionStorage["trireme.session"]));
  const listNodes = async (): Promise<number> =>
    (await context.request.get(`${forwarder.origin}/api/v1/nodes`, { headers: { Authorization: `Bearer ${token}` } })).status();
  expect(await listNodes()).toBe(200);
  await page.getByRole("button", { name: /^User / }).click();
  await page.getByRole("menuitem", { name: "Log out" }).click();
  await expect(heading(page, "Log in to Trireme")).toBeVisible();
  await expect.poll(listNodes).toBe(401);

  await page.goto(address);
  await expect(page.getByRole("alert")).toContainText("This link was already used");
  await expectAccessible(page, "login");
});

test("a user who may only view one namespace is offered only that", async ({ page, forwarder }) => {
  await page.goto(`${forwarder.origin}/console/`);
  await page.getByLabel("Token").fill("wrong");
  await button(page, "Log in with the token").click();
  await expect(page.getByRole("alert")).toContainText("does not accept this token");
  await page.getByLabel("Token").fill(await tokenOf("shop", "viewer"));
  await button(page, "Log in with the token").click();

  await expect(heading(page, "Workloads")).toBeVisible();
  const navigation = page.getByRole("navigation", { name: "Pages" });
  await expect(navigation.getByRole("link", { name: "Pods" })).toBeVisible();
  await expect(navigation.getByRole("link", { name: /^(Map|Raft|Drills|Nodes|Secrets)/ })).toHaveCount(0);

  await page.getByRole("link", { name: await runningPod() }).click();
  await expect(page.getByRole("tab", { name: "Logs" })).toBeVisible();
  await page.getByRole("tab", { name: "YAML" }).click();
  await expect(page.getByRole("textbox", { name: "YAML" })).toContainText("kind: Pod");
  await expect(button(page, "Shell")).toHaveCount(0);
  await expect(page.getByRole("button", { name: /Edit|Delete/ })).toHaveCount(0);

  await open(page, "/list/pods");
  await page.getByRole("button", { name: "Namespace: shop" }).click();
  await page.getByLabel("Namespace name").fill("default");
  await page.keyboard.press("Enter");
  await expect(page.getByText("Your roles do not allow this")).toBeVisible();
  await expect(page.getByText('in the namespace "default"')).toBeVisible();
});

test("neither another site nor a page behind the proxy can use the login", async ({ context, forwarder }) => {
  // This page is not the one of the fixture, because here the browser must refuse things.
  const page = await context.newPage();
  const answer = await page.goto(await loginLink(forwarder.origin));
  expect(answer?.headers()["content-security-policy"]).toMatch(/default-src 'none'; script-src 'nonce-[^']+' 'strict-dynamic';/);
  await expect(heading(page, "Map")).toBeVisible();
  const refused = await page.evaluate(() => {
    document.body.insertAdjacentHTML("beforeend", '<img src="data:," onerror="document.title = 1">');
    return new Promise((resolve) => addEventListener("securitypolicyviolation", (event) => resolve(event.effectiveDirective)));
  });
  expect(refused).toBe("script-src-attr");

  await kubectl("-n", "shop", "create", "role", "public", "--verb=get", "--resource=pods/proxy");
  await kubectl("-n", "shop", "create", "rolebinding", "public", "--role=public", "--user=system:anonymous");
  const proxied = `${forwarder.origin}/api/v1/namespaces/shop/pods/${await runningPod()}:8080/proxy/`;
  await expect.poll(async () => (await page.goto(proxied))?.status()).toBe(200);
  await expect(heading(page, "A page of a pod")).toBeVisible();
  await expect(page.evaluate(() => sessionStorage["trireme.session"])).rejects.toThrow(/sandboxed/);
  await kubectl("-n", "shop", "delete", "role,rolebinding", "public");

  const site = createServer((_request, response) => response.end("<!doctype html><title>Another site</title>"));
  await new Promise<void>((resolve) => site.listen(0, "127.0.0.1", resolve));
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
  site.close();
  const secrets = `${forwarder.origin}/api/v1/secrets`;
  const blind = page.waitForRequest(secrets);
  await expect(page.evaluate((url) => fetch(url, { credentials: "include" }), secrets)).rejects.toThrow(/Failed to fetch/);
  expect(Object.keys(await (await blind).allHeaders()).filter((name) => /authorization|cookie/.test(name))).toEqual([]);
  const framing = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await page.setContent(`<iframe src="${forwarder.origin}/console/"></iframe>`);
  await framing;
});

test("a new tab shares the login and the logout, and the header names the cluster", async ({ admin: page, context }) => {
  await page.getByRole("button", { name: /^Cluster \w{8}$/ }).click();
  await page.getByRole("dialog").getByLabel("Name").fill("production-eu-central");
  await button(page.getByRole("dialog"), "Rename").click();
  await expect(page).toHaveTitle("Map · production-eu-central · Trireme");

  const opening = context.waitForEvent("page");
  await pageLink(page, "Nodes").click({ modifiers: ["Control"] });
  const second = await opening;
  await expect(link(second, "node-1")).toBeVisible();
  await second.getByRole("button", { name: /^User / }).click();
  await second.getByRole("menuitem", { name: "Log out" }).click();
  await expect(heading(page, "Log in to Trireme")).toBeVisible();
});

test("a narrow role gets no Helm values and no report, and polls what it may not watch", async ({ page, forwarder }) => {
  await inApplication("create", "serviceaccount", "reader");
  await inApplication("create", "role", "reader", "--verb=get,list", "--resource=pods");
  await inApplication("create", "rolebinding", "reader", "--role=reader", `--serviceaccount=${APPLICATION}:reader`);
  const token = await tokenOf(APPLICATION, "reader");
  const report = (name: string) =>
    page.request.get(`${forwarder.origin}/console/api/${name}`, { headers: { Authorization: `Bearer ${token}` } });
  for (const name of ["capacity", "capacity/nodes/node-1", "capacity/namespaces/shop", "capacity/namespaces/"]) {
    expect((await report(name)).status(), name).toBe(403);
  }
  expect((await (await report("overview")).json()).zones).toEqual([]);

  let watches = 0;
  page.on("websocket", () => {
    watches += 1;
  });
  await page.goto(`${forwarder.origin}/console/`);
  await page.getByLabel("Token").fill(token);
  await button(page, "Log in with the token").click();
  await expect(region(page, "Capacity")).toContainText("54m requested");
  await inApplication("run", "a-late-pod", "--image=demo:1", "--restart=Never", "--command", "--", "true");
  await expect(link(page, "a-late-pod")).toBeVisible();
  expect(watches).toBe(1);

  await open(page, `/helm/${APPLICATION}/payments`);
  await expect(page.getByText("Helm keeps its releases in Secrets, which your roles do not allow")).toBeVisible();
});
