/** Neighbours in a list that have the same value. */
export interface Run<T> {
  value: T;
  start: number;
  length: number;
}

export function runsOf<T>(values: T[]): Run<T>[] {
  const runs: Run<T>[] = [];
  for (const [index, value] of values.entries()) {
    const last = runs.at(-1);
    if (last && last.value === value) {
      last.length += 1;
    } else {
      runs.push({ value, start: index, length: 1 });
    }
  }
  return runs;
}
