import { kubectl, trireme } from "../support/cluster";
import { act, button, expect, heading, open, region, replaceLine, test } from "../support/fixtures";
import { runningPod } from "../support/pages";

test("a Deployment is scaled and restarted, and its log follows the new pods", async ({ admin: page }) => {
  const before = await runningPod();
  await open(page, "/object/deployments.apps/shop/web/logs?search=started");
  const lines = page.locator(".cm-line", { hasText: "started on" });
  await expect(lines).toHaveCount(2);
  await act(page, "Scale", (dialog) => dialog.getByLabel("Replicas").fill("3"));
  await expect(lines).toHaveCount(3);
  await act(page, "Restart");
  await expect(lines).toHaveCount(6);
  expect(await runningPod()).not.toBe(before);
  await page.getByRole("tab", { name: "Related" }).click();
  for (const name of ["Service web", "Secret database", `Pod ${await runningPod()}`]) {
    await expect(region(page, "Related objects").getByRole("link", { name, exact: true })).toBeVisible();
  }
  await kubectl("-n", "shop", "scale", "deployment/web", "--replicas=2");
});

test("a custom object is created with help from its schema, listed, found and deleted", async ({ admin: page }) => {
  await open(page, "/create/zonepolicies.trireme.io");
  await replaceLine(page, "name: example", "name: default\nspec:\n  settleSecond: 2");
  await expect(page.locator(".cm-lintRange-error")).toHaveText("settleSecond");
  await button(page, "Review").click();
  await expect(page.getByText('unknown field "spec.settleSecond"')).toBeVisible();
  await replaceLine(page, "settleSecond: 2", "settleSeconds: 2");
  await button(page, "Review").click();
  await expect(page.getByRole("textbox", { name: "Changes" })).toContainText("onLoss: replace");
  await button(page, "Create").click();
  await expect(heading(page, "default")).toBeVisible();

  await page.keyboard.press("/");
  await page.getByLabel("Name or label").fill("zonepolicy default");
  await page.getByRole("table", { name: "Results" }).getByRole("link", { name: "default" }).click();
  await expect(region(page, "Summary")).toContainText("On-Loss");
  await act(page, "Delete");
  await expect(page.getByText("There are no ZonePolicies")).toBeVisible();
});

test("a node is drained and uncordoned", async ({ admin: page }) => {
  await kubectl("rollout", "status", "deployment/demo");
  const taken = await kubectl("-n", "shop", "get", "pod/checkout", "-o", "jsonpath={.spec.nodeName}");
  const node = taken === "node-3" ? "node-2" : "node-3";
  const podsOnNode = (): Promise<string> =>
    kubectl("get", "pods", "-A", "--field-selector", `spec.nodeName=${node}`, "-o", "name");
  expect(await podsOnNode()).toContain("pod/demo-");
  await open(page, `/object/nodes/-/${node}`);
  await act(page, "Drain", async (dialog) => {
    await expect(dialog).toContainText("This cordons the node");
    // The catalogue has an emptyDir, and may run here.
    for (const consent of await dialog.getByLabel("Evict these too").all()) {
      await consent.check();
    }
  });
  await expect(page.getByText(`${node} is drained`)).toBeVisible();
  expect(await podsOnNode()).toBe("");
  await page.keyboard.press("Escape");
  await act(page, "Uncordon");
  await expect.poll(() => kubectl("get", "node", node, "-o", "jsonpath={.spec.unschedulable}")).toBe("");
  await kubectl("rollout", "restart", "deployment/demo");
  await kubectl("rollout", "status", "deployment/demo");
});

test("while no master answers, the page says so and keeps its data", async ({ admin: page }) => {
  const masters = ["master-1", "master-2", "master-3"];
  await open(page, "/list/pods?namespace=shop");
  await expect(page.getByRole("link", { name: "checkout" })).toBeVisible();
  await Promise.all(masters.map((master) => trireme("pause", master)));
  try {
    await expect(page.getByText("Disconnected: no master is responding")).toBeVisible();
    await expect(page.getByRole("link", { name: "checkout" })).toBeVisible();
  } finally {
    await Promise.all(masters.map((master) => trireme("resume", master)));
  }
  await expect(() => kubectl("-n", "shop", "label", "--overwrite", "pod/checkout", "seen=again")).toPass();
  await page.getByLabel("Label selector").fill("seen=again");
  await expect(page.getByRole("row")).toHaveCount(2);
  await expect(page.getByText("Disconnected")).toHaveCount(0);
});
