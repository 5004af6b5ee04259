import { inApplication, kubectl } from "../support/cluster";
import { act, button, expect, link, open, pageLink, region, test } from "../support/fixtures";
import { expectAccessible, runningPod } from "../support/pages";

const PROTECTION = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: protected }
spec:
  matchConstraints:
    resourceRules: [{ apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [configmaps], resourceNames: [batch-2] }]
  validations: [{ expression: "false", message: it is protected }]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: protected }
spec: { policyName: protected, validationActions: [Deny] }
`;

const FILE = `# The object comes before its namespace and its CRD.
---
apiVersion: example.com/v1
kind: Widget
metadata: { name: first, namespace: widgets }
---
apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: Namespace, metadata: { name: widgets } }
  - { apiVersion: v1, kind: Secret, metadata: { name: applied }, data: { password: ${btoa("second-secret")} } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: widgets.example.com }
spec:
  group: example.com
  scope: Namespaced
  names: { kind: Widget, plural: widgets }
  versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object } } }]
---
`;

function upload(text: string, encoding: BufferEncoding = "utf8") {
  return { name: "objects.yaml", mimeType: "application/yaml", buffer: Buffer.from(text, encoding) };
}

test("a file saved on Windows is applied after a review, which hides a Secret's values", async ({ admin: page }) => {
  await kubectl("create", "secret", "generic", "applied", "--from-literal=password=first-secret");
  await link(page, "Apply YAML").click();
  await expect(button(page, "Open a file")).toBeEnabled();
  await page.locator("input[type=file]").setInputFiles(upload(`\ufeff${FILE.replaceAll("\n", "\r\n")}`, "utf16le"));
  await expect(page.getByRole("row", { name: "Secret default/applied" })).toContainText("Another tool manages a field");
  await expect(button(page, "Apply")).toBeDisabled();
  await page.getByLabel("Take over the fields of other tools").click();
  await expect(page.getByRole("row", { name: "Secret default/applied" })).toContainText("The values stay hidden: data.password");
  expect(await page.content()).not.toMatch(new RegExp(`${btoa("first-secret")}|${btoa("second-secret")}`));
  expect(await kubectl("get", "namespace/widgets", "--ignore-not-found")).toBe("");
  await expectAccessible(page, "the review of a file");

  await button(page, "Apply").click();
  await expect(page.getByText("Applied 4 objects.")).toBeVisible();
  expect(await kubectl("get", "widgets", "-A", "-o", "name")).toBe("widget.example.com/first");
  expect(await kubectl("get", "secret/applied", "-o", "jsonpath={.data.password}")).toBe(btoa("second-secret"));
});

test("an action on several rows shows its plan, spares hidden rows, and reports each failure", async ({ admin: page }) => {
  await link(page, "Apply YAML").click();
  await expect(button(page, "Open a file")).toBeEnabled();
  await page.locator("input[type=file]").setInputFiles(upload(PROTECTION));
  await button(page, "Apply").click();
  for (const name of ["batch-1", "batch-2", "batch-3", "batches"]) {
    await kubectl("create", "configmap", name);
  }
  await expect(() => expect(kubectl("delete", "configmap/batch-2", "--dry-run=server")).rejects.toThrow("protected")).toPass();

  await open(page, "/list/configmaps?namespace=default&filter=batch");
  await expect(page.getByRole("row")).toHaveCount(5);
  await page.getByLabel("Select all").check();
  await page.getByLabel("Filter by any text").fill("batch-");
  await expect(region(page, "Selection")).toContainText("3 selected");
  await act(page, "Delete", async (dialog) => {
    await expect(dialog.getByRole("table", { name: "Plan" }).getByRole("row")).toHaveCount(4);
    await expectAccessible(page, "the plan of an action");
  });
  await expect(page.getByText("1 of 3 failed, and 2 succeeded.")).toBeVisible();
  await expect(page.getByRole("table", { name: "Failures" })).toContainText(/default\/batch-2.*it is protected/);
  expect((await kubectl("get", "configmaps", "-o", "name")).match(/batch\S+/g)).toEqual(["batch-2", "batches"]);
});

test("a CronJob is suspended and resumed from its row", async ({ admin: page }) => {
  await pageLink(page, "CronJobs").click();
  for (const [action, suspend, state] of [
    ["Suspend", "true", "Suspended"],
    ["Resume", "false", "Scheduled"],
  ] as const) {
    await page.getByRole("button", { name: /^Actions for storefront-monthly/ }).click();
    await page.getByRole("menuitem", { name: action }).click();
    await button(page.getByRole("dialog"), action).click();
    await expect(page.getByRole("row", { name: "storefront-monthly" })).toContainText(state);
    expect(await inApplication("get", "cronjobs", "-o", "jsonpath={..spec.suspend}")).toContain(suspend);
  }
});

test("a shell and a log stay open in the drawer while the user browses", async ({ admin: page }) => {
  const pod = await runningPod();
  await open(page, "/list/pods?namespace=shop");
  await button(page, `Actions for ${pod}`).click();
  await page.getByRole("menuitem", { name: "Shell" }).click();
  const terminal = page.locator(".xterm-rows");
  await expect(terminal).toContainText("#");
  await page.keyboard.type("KEPT=$((6*7))\n");

  await open(page, "/object/deployments.apps/shop/web/logs?search=started");
  const prefixes = page.locator("[class^=log-source-]");
  await expect
    .poll(() => prefixes.evaluateAll((all) => new Set(all.map((one) => getComputedStyle(one).color)).size))
    .toBeGreaterThan(1);
  await button(page, "Keep open in the drawer").click();
  await pageLink(page, "Nodes").click();
  await expect(region(page, "Logs: web").getByRole("textbox", { name: "Log", exact: true })).toContainText(`started on ${pod}`);
  await expect(region(page, "Logs: web").getByLabel("Search the log")).toHaveValue("started");

  await button(page, `Shell: ${pod}`).click();
  await terminal.click({ force: true });
  await page.keyboard.type("echo kept-$KEPT\n");
  await expect(terminal).toContainText("kept-42");
});
