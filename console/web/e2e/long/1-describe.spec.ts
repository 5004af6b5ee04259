// kubectl is the judge of what an object's page must have.

import { APPLICATION, inApplication } from "../support/cluster";
import { expect, open, test } from "../support/fixtures";

/** The page shows a time as an age, and a flag as a word such as `optional`. */
const REFORMATTED = /^\d{4}-\d\d-\d\dT|^(true|false)$/i;

function valuesIn(json: unknown): string[] {
  return typeof json === "object" && json !== null ? Object.values(json).flatMap(valuesIn) : [String(json)];
}

function wordsIn(text: string): Set<string> {
  return new Set(text.split(/[\s,;=:()[\]{}"'#]+/).flatMap((word) => [word, ...word.split("/")]));
}

/** The words that `kubectl describe` prints and that come from the object, and not from kubectl's own labels. */
async function describedWords(id: string, name: string): Promise<string[]> {
  const { metadata, spec, status } = JSON.parse(await inApplication("get", id, name, "-o", "json"));
  const own = wordsIn(valuesIn([metadata.labels, metadata.finalizers, spec, status]).join(" "));
  const described = await inApplication("describe", id, name, "--show-events=false");
  // For a custom kind, kubectl prints all of the metadata.
  const withoutMetadata = described.replace(/^Metadata:\n( .*\n)*/m, "").replace(/^API Version:.*/m, "");
  const values = withoutMetadata.replaceAll(/^ *[A-Z][\w -]*:(?=\s)/gm, "");
  return [...wordsIn(values)].filter((word) => word && own.has(word) && !REFORMATTED.test(word));
}

async function firstName(id: string): Promise<string> {
  return inApplication(
    "get",
    id,
    "-l",
    "app.kubernetes.io/name=storefront-catalogue-service",
    "-o",
    "jsonpath={.items[0].metadata.name}",
  );
}

test("an object's page has every value that kubectl describe prints", async ({ admin: page }) => {
  const objects = {
    pods: await firstName("pods"),
    "replicasets.apps": await firstName("replicasets"),
    "deployments.apps": "storefront-catalogue-service",
    "statefulsets.apps": "storefront-order-history-database",
    "daemonsets.apps": "storefront-edge-cache-warmer",
    "jobs.batch": "storefront-search-index-rebuild",
    "cronjobs.batch": "storefront-monthly-invoice-reconciliation-and-export",
    services: "storefront-catalogue-service",
    "ingresses.networking.k8s.io": "storefront-public-website",
    "httproutes.gateway.networking.k8s.io": "storefront-catalogue-preview",
    persistentvolumeclaims: "data-storefront-order-history-database-0",
    nodes: "node-1",
  };
  for (const [id, name] of Object.entries(objects)) {
    await open(page, `/object/${id}/${APPLICATION}/${name}`);
    const missing = async (): Promise<string[]> => {
      const words = await describedWords(id, name);
      expect(words.length).toBeGreaterThan(3);
      const shown = wordsIn((await page.locator("main").innerText()).toLowerCase());
      return words.filter((word) => !shown.has(word.toLowerCase()));
    };
    await expect.soft.poll(missing, { message: `${id}/${name}`, timeout: 60_000 }).toEqual([]);
  }
});

test("a node counts the requests and limits of sidecars, but not of init containers that have finished", async ({
  admin: page,
}) => {
  const node = await inApplication("get", "pod", await firstName("pods"), "-o", "jsonpath={.spec.nodeName}");
  await open(page, `/object/nodes/-/${node}`);
  // The catalogue's container and its sidecar run together, and its init container runs before both.
  const pod = page
    .getByRole("table", { name: "Requests and limits of the pods" })
    .getByRole("row", { name: "catalogue-service" });
  await expect(pod.first()).toContainText(/27m .*320m .*33 MiB .*96 MiB/);
});
