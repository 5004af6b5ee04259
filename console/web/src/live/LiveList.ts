// A list that follows the cluster: it is read in pages, and then watched. After a fail-over, the watch resumes where it was.

import { reviewAccess } from "../access/rights";
import { connection, streamSignal } from "../api/connection";
import { ApiError, asError, hasCode, isForbidden, isTransient } from "../api/errors";
import { request } from "../api/request";
import { collectionPath, objectPath, type Query, type Resource, withQuery } from "../api/resources";
import { fieldEquals } from "../api/selectors";
import { runSocket, SocketRefusedError } from "../api/socket";
import type { KubeObject, Loaded } from "../api/types";
import { sleep } from "../lib/sleep";
import { createStore } from "../lib/store";
import { type Column, type Form, type Item, keyOf, type Page } from "./forms";

/** A small first page fills the screen soon. */
const FIRST_PAGE_ITEMS = 500;
const PAGE_ITEMS = 5000;
/** Behind a balancer, a watch can hang while the probes reach another master. So each one is replaced after this time. */
const WATCH_SECONDS = 30;
const WATCH_GRACE_MS = 5000;
const MAX_RETRY_MS = 10_000;
const LIST_AFTER_REFUSED_WATCHES = 2;
/** For a user who may list but not watch. */
const POLL_INTERVAL_MS = 5000;

export interface Source<T extends KubeObject = KubeObject> {
  resource: Resource<T>;
  namespace?: string;
  /** Only the object with this name. */
  name?: string;
  labelSelector?: string;
  fieldSelector?: string;
}

export interface Contents<T> {
  items: T[];
  columns: Column[];
  /** False while more pages are on their way. */
  isComplete: boolean;
}

interface WatchEvent {
  type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK" | "ERROR";
  object: { metadata?: { resourceVersion?: string }; code?: number; message?: string };
}

/** A list that is still being read, or one that is being watched. */
type Progress<T> = { step: "list"; read: Map<string, T>; continueToken?: string } | { step: "watch"; version: string };

export class LiveList<T extends Item> {
  readonly state = createStore<Loaded<Contents<T>>>({ data: undefined, error: undefined });
  private items = new Map<string, T>();
  private columns: Column[] = [];
  private progress: Progress<T> = { step: "list", read: new Map() };
  private mayWatch = true;
  private publishTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly source: Source,
    private readonly form: Form<T>,
  ) {}

  async run(stop: AbortSignal): Promise<void> {
    let failures = 0;
    while (!stop.aborted) {
      const signal = AbortSignal.any([stop, streamSignal()]);
      try {
        if (this.progress.step === "list") {
          await this.readPage(this.progress.read, this.progress.continueToken, signal);
        } else if (!this.mayWatch) {
          await sleep(POLL_INTERVAL_MS, signal);
          this.listAgain();
        } else {
          // The pause keeps a server that ends each watch at once from being asked in a tight loop.
          await Promise.all([this.watch(this.progress.version, signal), sleep(1000, signal)]);
          failures = 0;
        }
      } catch (error) {
        if (!signal.aborted) {
          failures += 1;
          this.handleFailure(asError(error), failures);
          if (error instanceof SocketRefusedError && failures === 1) {
            await this.checkWatchPermission(signal);
          }
          await sleep(Math.min(250 * 2 ** failures, MAX_RETRY_MS), signal);
        }
      }
    }
  }

  private async checkWatchPermission(signal: AbortSignal): Promise<void> {
    const { resource, namespace, name } = this.source;
    // Without an answer, the master is probably gone, which is no reason to give up watching.
    this.mayWatch = await reviewAccess({ verb: "watch", resource, namespace, name }, signal).catch(() => true);
  }

  private handleFailure(error: Error, failures: number): void {
    if (error instanceof SocketRefusedError) {
      // Only a list tells why.
      if (failures >= LIST_AFTER_REFUSED_WATCHES && connection.get().state === "connected") {
        this.listAgain();
      }
    } else if (hasCode(error, 410)) {
      this.listAgain();
    } else if (isTransient(error)) {
      this.state.set({ data: this.state.get().data, error });
    } else {
      this.listAgain();
      clearTimeout(this.publishTimer);
      this.publishTimer = undefined;
      this.state.set({ data: undefined, error });
    }
  }

  private listAgain(): void {
    this.progress = { step: "list", read: new Map() };
  }

  private path(query: Query): string {
    const { resource, namespace, name, labelSelector, fieldSelector } = this.source;
    const fields = name === undefined ? fieldSelector : fieldEquals("metadata.name", name);
    return withQuery(collectionPath(resource, namespace), {
      labelSelector,
      fieldSelector: fields,
      ...this.form.query(resource),
      ...query,
    });
  }

  private async fetchPage(continueToken: string | undefined, signal: AbortSignal): Promise<Page<T>> {
    const { resource, namespace, name } = this.source;
    const options = { accept: this.form.mediaType, signal };
    try {
      const query = { limit: continueToken ? PAGE_ITEMS : FIRST_PAGE_ITEMS, continue: continueToken };
      return this.form.readList(await request(this.path(query), options));
    } catch (error) {
      if (name === undefined || !isForbidden(error)) {
        throw error;
      }
      // A role may allow `get` without `list`.
      const path = withQuery(objectPath(resource, { namespace, name }), this.form.query(resource));
      return this.form.readOne(await request(path, options));
    }
  }

  private async readPage(read: Map<string, T>, continueToken: string | undefined, signal: AbortSignal): Promise<void> {
    const page = await this.fetchPage(continueToken, signal);
    for (const item of page.items) {
      read.set(keyOf(item), item);
    }
    if (page.columns.length > 0) {
      this.columns = page.columns;
    }
    const { continue: next, resourceVersion = "" } = page.metadata;
    this.progress = next ? { step: "list", read, continueToken: next } : { step: "watch", version: resourceVersion };
    // A complete list stays on the screen until the next one is complete.
    if (!next) {
      this.items = read;
      this.publish(true);
    } else if (!this.state.get().data?.isComplete) {
      this.items = read;
      // The next page is requested first, so that the server works on it while this one is drawn.
      this.publishTimer ??= setTimeout(() => this.publish(false));
    }
  }

  private async watch(resourceVersion: string, signal: AbortSignal): Promise<void> {
    const query = { watch: true, resourceVersion, allowWatchBookmarks: true, timeoutSeconds: WATCH_SECONDS };
    let failure: ApiError | undefined;
    await runSocket(this.path({ ...query, accept: this.form.mediaType }), {
      protocol: "watch.console.trireme.io",
      signal: AbortSignal.any([signal, AbortSignal.timeout(WATCH_SECONDS * 1000 + WATCH_GRACE_MS)]),
      onOpen: () => {
        if (this.state.get().error) {
          this.publish(true);
        }
      },
      onMessage: (data) => {
        const event: WatchEvent = JSON.parse(String(data));
        if (event.type === "ERROR") {
          failure = new ApiError(event.object.code ?? 500, event.object.message ?? "The watch failed.");
        } else {
          this.applyEvent(event);
        }
      },
    });
    if (failure) {
      throw failure;
    }
  }

  private applyEvent({ type, object }: WatchEvent): void {
    const version = object.metadata?.resourceVersion;
    if (version) {
      this.progress = { step: "watch", version };
    }
    if (type === "BOOKMARK") {
      return;
    }
    for (const item of this.form.readOne(object).items) {
      if (type === "DELETED") {
        this.items.delete(keyOf(item));
      } else {
        this.items.set(keyOf(item), item);
      }
    }
    // The page filters and sorts the whole list at each change, so a long list is shown less often.
    this.publishTimer ??= setTimeout(() => this.publish(true), Math.min(50 + this.items.size / 30, 1000));
  }

  private publish(isComplete: boolean): void {
    clearTimeout(this.publishTimer);
    this.publishTimer = undefined;
    this.state.set({ data: { items: [...this.items.values()], columns: this.columns, isComplete }, error: undefined });
  }
}
