// The values that the page has collected for its plots. The cluster keeps no history.

import { useMemo } from "react";

const MAX_SAMPLES = 900;
const MAX_HISTORIES = 50;

export interface Sample {
  /** In seconds since 1970. */
  time: number;
  values: Map<string, number | null>;
}

export interface Series {
  label: string;
  values: (number | null)[];
}

export interface PlotData {
  times: number[];
  series: Series[];
}

const histories = new Map<string, Sample[]>();

export function forgetSamples(): void {
  histories.clear();
}

/** Ignores a sample that is not newer than the last one. */
export function addSample(samples: Sample[], sample: Sample): Sample[] {
  const last = samples.at(-1);
  return last && last.time >= sample.time ? samples : [...samples.slice(1 - MAX_SAMPLES), sample];
}

export function toPlotData(samples: Sample[]): PlotData {
  const labels = [...new Set(samples.flatMap((sample) => [...sample.values.keys()]))].sort();
  return {
    times: samples.map((sample) => sample.time),
    series: labels.map((label) => ({ label, values: samples.map((sample) => sample.values.get(label) ?? null) })),
  };
}

/** Adds the sample to the history with this key, which outlives the component. */
export function useHistory(key: string, sample: Sample | undefined): PlotData {
  const known = histories.get(key) ?? [];
  const samples = sample ? addSample(known, sample) : known;
  histories.delete(key);
  histories.set(key, samples);
  for (const oldest of [...histories.keys()].slice(0, -MAX_HISTORIES)) {
    histories.delete(oldest);
  }
  return useMemo(() => toPlotData(samples), [samples]);
}
