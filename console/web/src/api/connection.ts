// Notices that the master is gone, also when its connections hang silently, and goes on with another one.

import { isEqual } from "../lib/json";
import { sleep } from "../lib/sleep";
import { createStore } from "../lib/store";
import { type Answer, type Config, chooseMaster, otherMasters } from "./failover";

const PROBE_INTERVAL_MS = 2000;
const HIDDEN_PROBE_INTERVAL_MS = 15_000;
const PROBE_RETRY_MS = 300;
const PROBE_TIME_LIMIT_MS = 3000;
/** One failed probe may be a stale connection, or an election. */
const WARN_AFTER_PROBES = 2;

export interface Connection {
  origin: string;
  /** `null` until a master has answered. */
  config: Config | null;
  state: "connected" | "notReady" | "disconnected";
}

export const connection = createStore<Connection>({ origin: location.origin, config: null, state: "connected" });

/** Counts how often the page has found a master again. */
export const reconnections = createStore(0);

let streams = new AbortController();
let pause = new AbortController();

/** Aborted when the streams that are open now may hang, and must be opened again. */
export function streamSignal(): AbortSignal {
  return streams.signal;
}

/** A request got no answer, so do not wait for the next probe. */
export function probeNow(): void {
  pause.abort();
}

function get(url: string): Promise<Response> {
  return fetch(url, { cache: "no-store", credentials: "omit", signal: AbortSignal.timeout(PROBE_TIME_LIMIT_MS) });
}

async function isReady(origin: string): Promise<boolean> {
  try {
    const response = await get(`${origin}/readyz`);
    await response.text();
    // A cluster without anonymous access answers 401, which says nothing against the master.
    return response.status < 500;
  } catch {
    return false;
  }
}

async function probe(origin: string): Promise<Answer | null> {
  const readiness = isReady(origin);
  try {
    const response = await get(`${origin}/console/api/config`);
    return response.ok ? { origin, config: await response.json(), isReady: await readiness } : null;
  } catch {
    return null;
  }
}

async function findMaster(): Promise<Answer | null> {
  const { origin, config } = connection.get();
  const current = await probe(origin);
  if (current?.isReady) {
    return current;
  }
  const others = otherMasters(location.origin, origin, (current?.config ?? config)?.masters ?? []);
  return chooseMaster(current, await Promise.all(others.map(probe)));
}

function publish(answer: Answer | null, failedProbes: number): void {
  const before = connection.get();
  const trouble = answer ? "notReady" : "disconnected";
  const after: Connection = {
    origin: answer?.origin ?? before.origin,
    config: answer?.config ?? before.config,
    state: failedProbes >= WARN_AFTER_PROBES ? trouble : "connected",
  };
  if (!isEqual(before, after)) {
    connection.set(after);
  }
}

function reopenStreams(): void {
  const old = streams;
  streams = new AbortController();
  old.abort();
  reconnections.set(reconnections.get() + 1);
}

/** Runs as long as the page. */
export async function watchConnection(): Promise<never> {
  document.addEventListener("visibilitychange", probeNow);
  let failedProbes = 0;
  let wasSilent = false;
  for (;;) {
    const answer = await findMaster();
    const hasMoved = answer !== null && answer.origin !== connection.get().origin;
    const hasRecovered = answer !== null && (wasSilent || (answer.isReady && failedProbes > 0));
    failedProbes = answer?.isReady ? 0 : failedProbes + 1;
    wasSilent = answer === null;
    publish(answer, failedProbes);
    if (hasMoved || hasRecovered) {
      reopenStreams();
    }
    pause = new AbortController();
    await sleep(PROBE_RETRY_MS);
    if (failedProbes !== 1) {
      await sleep((document.hidden ? HIDDEN_PROBE_INTERVAL_MS : PROBE_INTERVAL_MS) - PROBE_RETRY_MS, pause.signal);
    }
  }
}
