// Fills a cluster with Nodes that have no agent, and pods that are bound to them.

import { readFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { kubectl } from "../support/cluster";

export const NODES = 1000;
export const PODS = 30_000;

const NAMESPACE = "default";
const PARALLEL_REQUESTS = 64;
const ZONES = ["zone-a", "zone-b", "zone-c"];

type Create = (path: string, object: unknown) => Promise<void>;

async function connect(): Promise<Create> {
  const config = JSON.parse(await kubectl("config", "view", "--raw", "--minify", "-o", "json"));
  const { cluster } = config.clusters[0];
  const { user } = config.users[0];
  const read = (from: Record<string, string>, key: string): Buffer =>
    from[key] ? readFileSync(from[key]) : Buffer.from(from[`${key}-data`] ?? "", "base64");
  const agent = new Agent({
    keepAlive: true,
    ca: read(cluster, "certificate-authority"),
    cert: read(user, "client-certificate"),
    key: read(user, "client-key"),
  });
  const post = (path: string, object: unknown): Promise<number> =>
    new Promise((resolve, reject) => {
      const options = { agent, method: "POST", headers: { "Content-Type": "application/json" } };
      const sent = request(cluster.server + path, options, (answer) =>
        answer.resume().on("end", () => resolve(answer.statusCode ?? 0)),
      );
      sent.on("error", reject).end(JSON.stringify(object));
    });
  return async (path, object) => {
    let status = await post(path, object);
    while (status === 429 || status >= 500) {
      await sleep(500);
      status = await post(path, object);
    }
    if (status !== 201 && status !== 409) {
      throw new Error(`${path} answered ${status}`);
    }
  };
}

async function repeat(count: number, work: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) {
      next += 1;
      await work(next - 1);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, worker));
}

function node(index: number): unknown {
  const now = new Date().toISOString();
  const room = { cpu: "32", memory: "128Gi", pods: "110" };
  return {
    metadata: { name: `bench-${index}`, labels: { "topology.kubernetes.io/zone": ZONES[index % ZONES.length] } },
    status: {
      capacity: room,
      allocatable: room,
      conditions: [{ type: "Ready", status: "True", lastHeartbeatTime: now, lastTransitionTime: now }],
    },
  };
}

function pod(index: number): unknown {
  const app = `app-${Math.floor(index / 100)}`;
  const containers = [{ name: "app", image: "demo:1", resources: { requests: { cpu: "10m", memory: "16Mi" } } }];
  return {
    metadata: { name: `${app}-${index}`, labels: { app } },
    spec: { nodeName: `bench-${index % NODES}`, containers, tolerations: [{ operator: "Exists" }] },
  };
}

export async function fillCluster(): Promise<void> {
  const last = await kubectl(
    "get",
    "pod",
    `app-${PODS / 100 - 1}-${PODS - 1}`,
    "-n",
    NAMESPACE,
    "--ignore-not-found",
    "-o",
    "name",
  );
  if (last === "") {
    const create = await connect();
    await repeat(NODES, (index) => create("/api/v1/nodes", node(index)));
    await repeat(PODS, (index) => create(`/api/v1/namespaces/${NAMESPACE}/pods`, pod(index)));
  }
}
