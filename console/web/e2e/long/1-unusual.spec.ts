import { kubectl, pathOf } from "../support/cluster";
import { expect, open, region, test } from "../support/fixtures";

test.beforeAll(() => kubectl("apply", "--validate=false", "-f", pathOf("unusual.yaml")));
test.afterAll(() => kubectl("delete", "namespace/unusual"));

test("an Ingress without paths, and Services without ports or endpoints, are described", async ({ admin: page }) => {
  await open(page, "/object/ingresses.networking.k8s.io/unusual/wildcard");
  await expect(region(page, "Summary")).toContainText("Bucket");
  await expect(page.getByRole("row", { name: "*.example.com" })).toContainText("The default backend");
  await expect(page.getByRole("row", { name: "/ (Exact)" })).toContainText("www.example.com");
  await expect(page.getByRole("row", { name: "/ (Prefix)" })).toContainText("The Service has no such port");
  await page.getByRole("tab", { name: "Related" }).click();
  await expect(page.getByRole("link", { name: "Service portless" })).toBeVisible();
  await open(page, "/list/services?namespace=unusual");
  await page.getByRole("link", { name: "portless" }).click();
  await expect(region(page, "Summary")).toContainText("None");
});

test("a workload is not blamed for the pods of another one whose selector overlaps", async ({ admin: page }) => {
  await open(page, "/object/deployments.apps/unusual/canary");
  await expect(region(page, "Diagnosis")).toContainText("exited with code 9");
  await open(page, "/object/deployments.apps/unusual/stable");
  await expect(region(page, "Diagnosis")).toContainText("a pod is Pending because it fits on no node");
  await expect(page.getByRole("table", { name: "Pods" }).getByRole("link")).toHaveText([/^stable-/]);
  await page.getByRole("tab", { name: "Logs" }).click();
  await expect(page.getByText("No container has started yet.")).toBeVisible();
});

test("a Deployment without replicas is not trouble, and a failed Job without pods is", async ({ admin: page }) => {
  await open(page, "/list/deployments.apps?namespace=unusual");
  await expect(page.getByRole("row", { name: "parked" }).locator(".tone-neutral")).toHaveText("Scaled to 0");
  await open(page, "/object/jobs.batch/unusual/overdue");
  await expect(region(page, "Diagnosis")).toContainText("The Job has failed (DeadlineExceeded)");
});
