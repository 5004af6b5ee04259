// Every page of the console, and what shows that it has loaded.

import AxeBuilder from "@axe-core/playwright";
import type { Page } from "@playwright/test";
import { APPLICATION, inApplication, kubectl } from "./cluster";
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
  const object = (id: string, name: string): string => `/object/${id}/${APPLICATION}/${name}`;
  const catalogue = "storefront-catalogue-service";
  const selector = `app.kubernetes.io/name=${catalogue}`;
  const cataloguePod = await inApplication("get", "pods", "-l", selector, "-o", "jsonpath={.items[0].metadata.name}");
  const pages = [
    ["map", "/", ".map-risks"],
    ["raft", "/raft", ".uplot"],
    ["incident", "/incident", ".uplot, .pf-v6-c-empty-state"],
    ["drills", "/drills", "table, .pf-v6-c-empty-state"],
    ["drill-start", "/drills?start=zone-b", "option[value=zone-c]"],
    ["workloads", `/workloads?namespace=${APPLICATION}`, "table[aria-label=Pods] a"],
    ["kinds", "/kinds?namespace=shop", ".kind-groups a"],
    ["search", "/search?q=web&namespace=shop", "text=/found in/"],
    ["pods", "/list/pods?namespace=", "table[aria-label=Pods] a"],
    ["events", "/list/events?namespace=", "table[aria-label=Events] a"],
    ["nodes", "/list/nodes", "table[aria-label=Nodes] .meter"],
    ["zones", "/list/zones.trireme.io", "table[aria-label=Zones] .meter"],
    ["namespaces", "/list/namespaces", "table[aria-label=Namespaces] .meter"],
    ["services", "/list/services?namespace=", "table[aria-label=Services] a"],
    ["helm", "/helm?namespace=", "text=payment-gateway"],
    ["release", `/helm/${APPLICATION}/payments`, "text=Install complete"],
    ["apply", "/apply", ".cm-line"],
    ["create", "/create/configmaps?namespace=shop", ".cm-line"],
    ["pod", object("pods", cataloguePod), "table[aria-label=Volumes]"],
    ["deployment", object("deployments.apps", "storefront-recommendation-engine"), "text=Go to the pod"],
    ["timeline", `${object("deployments.apps", "storefront-recommendation-engine")}/timeline`, ".timeline > li"],
    ["cronjob", object("cronjobs.batch", "storefront-monthly-invoice-reconciliation-and-export"), "text=Europe/Athens"],
    ["service", object("services", catalogue), "table[aria-label=Ports] .status"],
    ["ingress", object("ingresses.networking.k8s.io", "storefront-public-website"), "text=does not exist"],
    ["route", object("httproutes.gateway.networking.k8s.io", "storefront-catalogue-preview"), "text=X-Channel"],
    ["claim", object("persistentvolumeclaims", "data-storefront-order-history-database-0"), "text=Used by"],
    ["node", "/object/nodes/-/node-1", "table[aria-label=Resources]"],
    ["logs", `${deployment}/logs`, "text=started on"],
    ["related", `${deployment}/related`, ".related-box a"],
    ["yaml", `${deployment}/yaml`, ".cm-line"],
    ["metrics", "/object/nodes/-/node-1/metrics", ".uplot"],
    ["secret", "/object/secrets/shop/database", ".data-value"],
    ["not-found", "/nowhere", ".pf-v6-c-empty-state"],
    // The drawer stays open, so this comes last.
    ["shell", `${pod}/shell`, ".xterm-rows >> text=#"],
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
