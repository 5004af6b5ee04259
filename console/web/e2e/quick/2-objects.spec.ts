import { APPLICATION, kubectl } from "../support/cluster";
import { act, button, expect, heading, open, region, replaceLine, test } from "../support/fixtures";
import { expectAccessible, runningPod } from "../support/pages";

const MARKUP = "<img src=x onerror=alert(1)>";

function deploymentField(path: string): Promise<string> {
  return kubectl("-n", "shop", "get", "deployment/web", "-o", `jsonpath={${path}}`);
}

test("a pod says why it crashes, is Pending or stays Terminating, and has a shell", async ({ admin: page }) => {
  await page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name: "Pods" }).click();
  await page.getByLabel("Filter by any text").fill("shop check");
  await expect(page.getByRole("row")).toHaveCount(2);
  await page.getByRole("link", { name: "checkout" }).click();
  await expect(region(page, "Diagnosis")).toContainText(/The container app keeps crashing .* because it exited with code 3\./);
  await page.getByRole("link", { name: "Read its log" }).click();
  await expect(page.getByRole("textbox", { name: "Log", exact: true })).toContainText("the database refuses the password");

  await open(page, "/object/pods/shop/report");
  await expect(region(page, "Diagnosis")).toContainText(/Pending because it fits on no node: .*Insufficient cpu/);
  await act(page, "Delete");
  await page.getByRole("link", { name: "report" }).click();
  await expect(region(page, "Diagnosis")).toContainText("until a controller removes its finalizer example.com/archive");

  const pod = await runningPod();
  await open(page, `/object/pods/shop/${pod}/shell`);
  const terminal = page.locator(".xterm-rows");
  await expect(terminal).toContainText("#");
  // A true colour makes xterm.js set a style attribute.
  await page.keyboard.insertText("printf '\\033[38;2;255;128;0m%s\\033[0m\\n' $(hostname)-$((6*7))");
  await page.keyboard.press("Enter");
  await expect(terminal.getByText(`${pod}-42`)).toHaveCSS("color", "rgb(255, 128, 0)");
  await page.keyboard.type("exit\n");
  await expect(page.getByText("The shell has ended.")).toBeVisible();
});

test("a Deployment is edited through a conflict and a diff, and rolled back", async ({ admin: page }) => {
  const grace = ".spec.template.spec.terminationGracePeriodSeconds";
  await runningPod();
  await open(page, "/object/deployments.apps/shop/web/yaml");
  await button(page, "Edit").click();
  await page.keyboard.press("Control+End");
  await replaceLine(page, "terminationGracePeriodSeconds: 1", "terminationGr");
  await page.keyboard.press("Control+Space");
  await page.getByRole("option", { name: /terminationGracePeriodSeconds/ }).click();
  await page.keyboard.insertText("2 # mine");

  await kubectl("-n", "shop", "label", "deployment/web", "team=other");
  await button(page, "Review changes").click();
  await expect(page.getByText("The object has changed since you started editing")).toBeVisible();
  await expect(page.getByRole("textbox", { name: "Changes" })).toContainText("team: other");
  await button(page, "Back to editor").click();
  await page.getByRole("textbox", { name: "YAML" }).press("Control+End");
  await expect(page.getByRole("textbox", { name: "YAML" })).toContainText("terminationGracePeriodSeconds: 2 # mine");

  await button(page, "Review changes").click();
  await button(page, "Merge and review").click();
  await expect(page.locator(".cm-deletedChunk")).toHaveText("terminationGracePeriodSeconds: 1");
  await expectAccessible(page, "diff");
  expect(await deploymentField(grace)).toBe("1");
  await button(page, "Apply").click();
  await expect.poll(() => deploymentField(grace)).toBe("2");
  expect(await deploymentField(".metadata.labels.team")).toBe("other");

  await act(page, "Roll back", (dialog) => expect(dialog.getByLabel("Revision 1")).toBeChecked());
  await expect.poll(() => deploymentField(grace)).toBe("1");
  await page.getByRole("tab", { name: "Timeline" }).click();
  const current = page.getByRole("listitem").filter({ hasText: "Revision 3 (current)" });
  await expect(current).toContainText(/Back to the template of revision 1\..*terminationGracePeriodSeconds21/);
});

test("names, values, events, logs and notes stay text, and a Secret is hidden until asked for", async ({ admin: page }) => {
  const injected = page.locator("main img");
  await open(page, "/list/roles.rbac.authorization.k8s.io?namespace=shop");
  await page.getByRole("link", { name: MARKUP }).click();
  await expect(heading(page, `${MARKUP}?#&`)).toBeVisible();
  await expect(page.getByText("constructor=toString")).toBeVisible();
  await expect(injected).toHaveCount(0);

  await open(page, "/object/configmaps/shop/markup");
  await page.getByRole("button", { name: /annotations/ }).click();
  for (const place of ["an annotation", "a value", "an event"]) {
    await expect(page.getByText(`${MARKUP} in ${place}`).last()).toBeVisible();
  }
  await expect(injected).toHaveCount(0);

  await open(page, "/object/deployments.apps/shop/web/logs");
  const log = page.getByRole("textbox", { name: "Log", exact: true });
  await expect(log).toContainText(`started on ${await runningPod()}`);
  await page.getByLabel("Search the log").fill(MARKUP);
  await expect(log.locator(".code-match").nth(1)).toHaveText(MARKUP);
  await expect(log).not.toContainText("started on");
  await expect(injected).toHaveCount(0);

  await open(page, `/helm/${APPLICATION}/payments`);
  await button(page, "Show notes").click();
  await expect(page.getByText(`${MARKUP} in the notes`)).toBeVisible();
  await expect(injected).toHaveCount(0);

  const secret = new RegExp(`correct-horse|${btoa("correct-horse")}`);
  await open(page, "/object/secrets/shop/database/yaml");
  await expect(button(page, "Show the YAML")).toBeVisible();
  expect(await page.content()).not.toMatch(secret);
  await page.getByRole("tab", { name: "Overview" }).click();
  await page.getByRole("button", { name: "1 annotation" }).click();
  expect(await page.content()).not.toMatch(secret);
  await button(page, "Show password").click();
  await expect(page.getByText("correct-horse")).toBeVisible();
});

test("deleting a claim says what happens to its data, and needs its name", async ({ admin: page }) => {
  await open(page, "/object/persistentvolumeclaims/shop/ledger");
  await act(page, "Delete", async (dialog) => {
    await expect(dialog).toContainText("Its volume ledger and the data stay, because the reclaim policy is Retain.");
    await expect(button(dialog, "Delete")).toBeDisabled();
    await dialog.getByLabel("Type its name to confirm").fill("ledger");
  });
  await expect(page.getByText("Deleting ledger.")).toBeVisible();
});

test("machine groups and member clusters are listed with their state", async ({ admin: page }) => {
  const navigation = page.getByRole("navigation", { name: "Pages" });
  await navigation.getByRole("link", { name: "MachineGroups" }).click();
  await expect(page.getByRole("row", { name: /workers/ })).toContainText("the provider missing does not exist");
  await navigation.getByRole("link", { name: "MemberClusters" }).click();
  await expect(page.getByRole("row", { name: /west/ })).toContainText("Unreachable");
});
