// The logs of a changing set of containers, as one list.

import { useEffect, useState } from "react";
import { createStore, useStore } from "../lib/store";
import { LogFollower, type LogSource } from "./follow";
import { type LogLine, MAX_LINES, mergeLines } from "./lines";

const SHOW_AFTER_MS = 150;

interface Logs {
  lines: LogLine[];
  /** By the label of the source. */
  problems: Map<string, string>;
}

interface Stream {
  follower: LogFollower;
  run: string;
  stop: AbortController;
}

class LogCollector {
  readonly logs = createStore<Logs>({ lines: [], problems: new Map() });
  private readonly streams = new Map<string, Stream>();
  private waiting: LogLine[] = [];
  private timer: ReturnType<typeof setTimeout> | undefined;

  /** The lines of sources that are gone stay. */
  setSources(sources: LogSource[]): void {
    for (const [label, stream] of this.streams) {
      if (!sources.some((source) => source.label === label)) {
        stream.stop.abort();
        this.setProblem(label, undefined);
      }
    }
    for (const source of sources) {
      const old = this.streams.get(source.label);
      if (!old || old.run !== source.run || old.stop.signal.aborted) {
        old?.stop.abort();
        const follower =
          old?.follower ??
          new LogFollower({ onLine: (line) => this.add(line), onProblem: (problem) => this.setProblem(source.label, problem) });
        const stop = new AbortController();
        this.streams.set(source.label, { follower, run: source.run, stop });
        void follower.follow(source, stop.signal);
      }
    }
  }

  private add(line: LogLine): void {
    this.waiting.push(line);
    // A hidden tab runs its timers rarely.
    if (this.waiting.length > 2 * MAX_LINES) {
      this.waiting = mergeLines([], this.waiting);
    }
    this.timer ??= setTimeout(() => {
      const { lines, problems } = this.logs.get();
      this.logs.set({ lines: mergeLines(lines, this.waiting), problems });
      this.waiting = [];
      this.timer = undefined;
    }, SHOW_AFTER_MS);
  }

  private setProblem(label: string, problem: string | undefined): void {
    const { lines, problems } = this.logs.get();
    if (problems.get(label) !== problem) {
      const others = [...problems].filter(([other]) => other !== label);
      this.logs.set({ lines, problems: new Map(problem ? [...others, [label, problem]] : others) });
    }
  }
}

export function useLogs(sources: LogSource[]): Logs {
  const [collector] = useState(() => new LogCollector());
  useEffect(() => collector.setSources(sources), [collector, sources]);
  useEffect(() => () => collector.setSources([]), [collector]);
  return useStore(collector.logs);
}
