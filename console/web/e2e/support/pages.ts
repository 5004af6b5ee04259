// Every page of the console, and what shows that it has loaded.

import AxeBuilder from "@axe-core/playwright";
import type { Page } from "@playwright/test";
import { kubectl } from "./cluster";
import { expect, open } from "./fixtures";

export interface ConsolePage {
  name: string;
  address: string;
  /** A selector. */
  loaded: string;
}

export async function runningPod(): Promise<string> {
  await kubectl("-n", "shop", "rollout", "status", "deployment/web");
  const template = "{{range .items}}{{if not .metadata.deletionTimestamp}}{{.metadata.name}} {{end}}{{end}}";
  return (await kubectl("-n", "shop", "get", "pods", "-l", "app=web", "-o", `go-template=${template}`)).split(" ")[0] ?? "";
}

export async function allPages(): Promise<ConsolePage[]> {
  const pod = `/object/pods/shop/${await runningPod()}`;
  const deployment = "/object/deployments.apps/shop/web";
  const pages = [
    ["map", "/", ".map-risks"],
    ["raft", "/raft", ".uplot"],
    ["incident", "/incident", ".uplot, .pf-v6-c-empty-state"],
    ["drills", "/drills", "table, .pf-v6-c-empty-state"],
    ["drill-start", "/drills?start=zone-b", "option[value=zone-c]"],
    ["workloads", "/workloads?namespace=shop", "table[aria-label=Pods] a"],
    ["kinds", "/kinds?namespace=shop", ".kind-groups a"],
    ["search", "/search?q=web&namespace=shop", "text=/found in/"],
    ["list", "/list/pods?namespace=", "tbody a"],
    ["create", "/create/configmaps?namespace=shop", ".cm-line"],
    ["pod", "/object/pods/shop/checkout", "table[aria-label=Events]"],
    ["deployment", deployment, "table[aria-label=Pods] a"],
    ["logs", `${deployment}/logs`, "text=started on"],
    ["related", `${deployment}/related`, ".related-box a"],
    ["yaml", `${deployment}/yaml`, ".cm-line"],
    ["shell", `${pod}/shell`, ".xterm-rows >> text=#"],
    ["metrics", "/object/nodes/-/node-1/metrics", ".uplot"],
    ["secret", "/object/secrets/shop/database", ".data-value"],
    ["not-found", "/nowhere", ".pf-v6-c-empty-state"],
  ];
  return pages.map(([name = "", address = "", loaded = ""]) => ({ name, address, loaded }));
}

export async function show(page: Page, { address, loaded }: ConsolePage): Promise<void> {
  await open(page, address);
  await expect(page.locator(loaded).first()).toBeAttached();
  await expect(page.getByRole("progressbar")).toHaveCount(0);
}

export async function expectAccessible(page: Page, name: string): Promise<void> {
  // The legacy mode needs no second page for each run.
  const axe = new AxeBuilder({ page }).setLegacyMode().options({ resultTypes: ["violations"] });
  const serious = (await axe.analyze()).violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  const found = serious.flatMap(({ id, nodes }) =>
    nodes.slice(0, 3).map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`),
  );
  expect.soft(found, `the page ${name}`).toEqual([]);
}
