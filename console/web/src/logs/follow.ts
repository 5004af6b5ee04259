// Reads the log of one container, and resumes it after a restart or a fail-over.

import { streamSignal } from "../api/connection";
import { ApiError } from "../api/errors";
import { requestText } from "../api/request";
import { objectPath, PODS, type Query, withQuery } from "../api/resources";
import { runSocket } from "../api/socket";
import { sleep } from "../lib/sleep";
import { type LogLine, MAX_LINE_CHARACTERS, parseLine } from "./lines";

const FIRST_LINES = 1000;
const REOPEN_AFTER_MS = 2000;

export interface LogSource {
  /** What stands before its lines. */
  label: string;
  pod: { namespace?: string; name: string };
  container: string;
  /** The run before the last restart. */
  isPrevious: boolean;
  /** Changes when there may be more to read: when the container starts or ends. */
  run: string;
  isRunning: boolean;
}

export interface LogListener {
  onLine: (line: LogLine) => void;
  onProblem: (problem: string | undefined) => void;
}

function logPath({ pod, container, isPrevious }: LogSource, query: Query): string {
  return withQuery(`${objectPath(PODS, pod)}/log`, { container, previous: isPrevious || undefined, ...query });
}

/** A WebSocket that is refused does not say why. The same request over HTTP does. */
async function whyRefused(source: LogSource, signal: AbortSignal): Promise<string | undefined> {
  try {
    await requestText(logPath(source, { tailLines: 0 }), { signal, accept: "*/*" });
    return undefined;
  } catch (error) {
    return error instanceof ApiError ? error.message : undefined;
  }
}

export class LogFollower {
  private lastTime = "";

  constructor(private readonly listener: LogListener) {}

  /** Ends when the log is read to its end and the container does not run. */
  async follow(source: LogSource, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      const signal = AbortSignal.any([stop, streamSignal()]);
      try {
        await this.read(source, signal);
        if (!signal.aborted && (source.isPrevious || !source.isRunning)) {
          return;
        }
      } catch {
        this.listener.onProblem(await whyRefused(source, signal));
      }
      await sleep(REOPEN_AFTER_MS, signal);
    }
  }

  private async read(source: LogSource, signal: AbortSignal): Promise<void> {
    // `sinceTime` has whole seconds, so some lines come twice.
    const known = this.lastTime;
    const start = known ? { sinceTime: `${known.slice(0, 19)}Z` } : { tailLines: FIRST_LINES };
    const decoder = new TextDecoder();
    let unfinished = "";
    const emit = (raw: string): void => {
      const line = parseLine(raw, source.label);
      if (!known || line.time > known) {
        if (line.time > this.lastTime) {
          this.lastTime = line.time;
        }
        this.listener.onLine({ ...line, time: line.time || this.lastTime });
      }
    };
    await runSocket(logPath(source, { follow: !source.isPrevious, timestamps: true, ...start }), {
      protocol: "binary.k8s.io",
      signal,
      onOpen: () => this.listener.onProblem(undefined),
      onMessage: (data) => {
        const lines = (unfinished + decoder.decode(data as ArrayBuffer, { stream: true })).split("\n");
        unfinished = lines.pop()?.slice(0, 2 * MAX_LINE_CHARACTERS) ?? "";
        lines.forEach(emit);
      },
    });
    if (unfinished && !signal.aborted) {
      emit(unfinished);
    }
  }
}
