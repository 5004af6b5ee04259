// Everyday tasks. Each starts on the first page, and may take three clicks. One more, about an outage, is among the faults.

import { APPLICATION, inApplication, kubectl } from "../support/cluster";
import { button, expect, link, pageLink, region, taskTest as test } from "../support/fixtures";

const CATALOGUE = "storefront-catalogue-service";
const CRON_JOB = "storefront-monthly-invoice-reconciliation-and-export";

test("why is this pod pending?", async ({ task: page }) => {
  await page.locator(".figures > div", { hasText: "Pods without a node" }).getByRole("link").click();
  await link(page, "storefront-order-history-database-0").click();
  await expect(region(page, "Diagnosis")).toContainText(/Pending because it fits on no node: .*PersistentVolumeClaim/i);
});

test("which Deployment is broken, and what does its log say?", async ({ task: page }) => {
  await pageLink(page, "Deployments").click();
  await expect(page.getByRole("row", { name: CATALOGUE }).locator(".tone-success")).toHaveText("Healthy");
  const broken = page.getByRole("row", { name: "storefront-recommendation-engine" });
  await expect(broken.locator(".tone-danger")).toHaveText("Unavailable");
  await broken.getByRole("link").click();
  await expect(region(page, "Diagnosis")).toContainText(/0 of 1 pod is ready: the container engine .* exited with code 7\./);
  await link(page, "Read its log").click();
  await expect(page.getByRole("textbox", { name: "Log", exact: true })).toContainText("the model file is missing");
});

test("which node is full, and would the other zones have room for its pods?", async ({ task: page }) => {
  const memory = await kubectl("get", "node/node-2", "-o", "jsonpath={.status.allocatable.memory}");
  const request = memory.replace(/\d+/, (amount) => (Number(amount) * 0.93).toFixed(2));
  const container = { name: "cache", image: "demo:1", command: ["sleep", "86400"], resources: { requests: { memory: request } } };
  const overrides = { spec: { nodeName: "node-2", terminationGracePeriodSeconds: 0, containers: [container] } };
  await inApplication("run", "session-cache", "--image=demo:1", `--overrides=${JSON.stringify(overrides)}`);
  await expect(region(page, "zone-b")).toContainText("node-2 full");
  await expect(region(page, "zone-b")).toContainText("The other zones keep room for");
  await page.locator(".figures > div", { hasText: "Full nodes" }).getByRole("link", { name: "1" }).click();
  await expect(page.getByRole("row", { name: "node-2" })).toContainText(/zone-b.*9\d% requested, full.*% used/);
  await link(page, "node-2").click();
  await expect(page.getByRole("row", { name: `${APPLICATION}/session-cache` }).first()).toContainText(/\(9[23]%\)/);
  await inApplication("delete", "pod/session-cache");
});

test("what are the recent warnings, and what are they about?", async ({ task: page }) => {
  await pageLink(page, "Events").click();
  await page.getByLabel("Filter by any text").fill("warning recommendation back-off");
  await expect(page.getByText(/^Back-off restarting failed container/).first()).toBeInViewport({ ratio: 1 });
  await page
    .getByRole("link", { name: /^pod\/storefront-recommendation-engine/ })
    .first()
    .click();
  await expect(region(page, "Diagnosis")).toContainText("exited with code 7");
});

test("why does a path of the Ingress fail?", async ({ task: page }) => {
  await pageLink(page, "Ingresses").click();
  await link(page, "storefront-public-website").click();
  await expect(page.getByRole("row", { name: "/basket" })).toContainText("The Service does not exist");
  await expect(page.getByRole("row", { name: "/catalogue" })).toContainText(/:8080, .*:8080/);
});

test("which namespace requests the most CPU?", async ({ task: page }) => {
  await pageLink(page, "Namespaces").click();
  await button(page, "CPU").click();
  await button(page, "CPU").click();
  await expect(page.getByRole("row").nth(1)).toContainText(/default.*60m requested.*used, no limits/);
  await expect(page.getByRole("row").nth(2)).toContainText(/storefront-production.*54m requested.*limits 640m/);
});

test("run a CronJob now", async ({ task: page }) => {
  await page.keyboard.press("/");
  await page.getByLabel("Name or label").fill("invoice");
  await link(page, CRON_JOB).click();
  await button(page, "Run").click();
  await button(page.getByRole("dialog"), "Run").click();
  await expect(page.getByRole("table", { name: "Jobs" }).getByRole("row", { name: "-manual-" })).toContainText("Complete");
  expect(await inApplication("get", "jobs", "-l", "team=billing", "-o", "jsonpath={..ownerReferences[0].name}")).toBe(CRON_JOB);
});

test("with which values is a Helm release installed, and what has its last upgrade changed?", async ({ task: page }) => {
  await pageLink(page, "Helm releases").click();
  await expect(page.getByRole("row", { name: "payments" })).toContainText(/deployed.*payment-gateway 1\.4\.0.*2\.7\.1/);
  await link(page, "payments").click();
  await expect(page.getByRole("table", { name: "History" })).toContainText(/Upgrade complete.*superseded.*Install complete/);
  expect(await page.content()).not.toContain("open-sesame");
  await button(page, "Show values").click();
  await expect(page.getByRole("textbox", { name: "YAML" })).toContainText("password: open-sesame");
  await expect(page.getByRole("insertion")).toHaveText("USD");
});

test("evacuate a zone", async ({ task: page }) => {
  await button(page, "Evacuate zone-c").click();
  await button(page.getByRole("dialog"), "Evacuate").click();
  await expect(page.getByText("Warning: zone-c is evacuated.")).toBeVisible();
  expect(await kubectl("get", "evacuation/current", "-o", "jsonpath={.spec.zone} {.spec.cause}")).toBe("zone-c Manual");
});

test("end the evacuation, which keeps other zones from being evacuated", async ({ task: page }) => {
  await button(page, "Evacuate zone-a").click();
  await expect(page.getByRole("dialog")).toContainText("zone-c is evacuated, and only one zone can be");
  await page.keyboard.press("Escape");
  await button(page, "End the evacuation of zone-c").click();
  await button(page.getByRole("dialog"), "End the evacuation").click();
  await expect.poll(() => kubectl("get", "evacuations", "-o", "name")).toBe("");
});

test("open a shell in a pod", async ({ task: page }) => {
  await page
    .getByRole("link", { name: new RegExp(`^Pod ${APPLICATION}/${CATALOGUE}.*, ready$`) })
    .first()
    .click();
  await button(page, "Shell").click();
  await expect(page.locator(".xterm-rows")).toContainText("#");
  await page.keyboard.type("echo currency=$SHOP_currency\n");
  await expect(page.locator(".xterm-rows")).toContainText("currency=EUR");
});
