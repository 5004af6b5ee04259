// Numbers, sizes and times as text.

const SECONDS_IN: Record<string, number> = { y: 365 * 86_400, d: 86_400, h: 3600, m: 60, s: 1 };

/** `kubectl`'s steps for ages: below which number of seconds it uses which units. */
const AGE_STEPS: [limit: number, units: string][] = [
  [120, "s"],
  [600, "ms"],
  [3 * 3600, "m"],
  [8 * 3600, "hm"],
  [48 * 3600, "h"],
  [8 * 86_400, "dh"],
  [2 * 365 * 86_400, "d"],
  [8 * 365 * 86_400, "yd"],
];

/** A duration as `kubectl` prints ages, such as `5m30s`. */
export function formatAge(seconds: number): string {
  let rest = Math.max(0, Math.floor(seconds));
  const units = AGE_STEPS.find(([limit]) => rest < limit)?.[1] ?? "y";
  let text = "";
  for (const unit of units) {
    const size = SECONDS_IN[unit] ?? 1;
    const count = Math.floor(rest / size);
    if (count > 0 || text === "") {
      text += `${count}${unit}`;
    }
    rest %= size;
  }
  return text;
}

/** The seconds of a text such as `5m30s`, or `null` for any other text. */
export function parseAge(text: string): number | null {
  if (!/^(\d+[ydhms])+$/.test(text)) {
    return null;
  }
  const parts = [...text.matchAll(/(\d+)(\D)/g)];
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * (SECONDS_IN[unit ?? ""] ?? 0), 0);
}

export function secondsSince(time: string, now: number): number {
  return (now - Date.parse(time)) / 1000;
}

const COUNT_FORMAT = new Intl.NumberFormat("en");

export function formatCount(count: number): string {
  return COUNT_FORMAT.format(count);
}

/** Such as `1 pod` and `3 pods`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`;
}

function roundToThreeDigits(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

export function formatBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const step = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${roundToThreeDigits(bytes / 1024 ** step)} ${units[step]}`;
}

export function formatCores(cores: number): string {
  return cores >= 1 ? counted(roundToThreeDigits(cores), "core") : `${roundToThreeDigits(cores * 1000)}m`;
}

export function formatSeconds(seconds: number): string {
  return seconds >= 1 ? `${roundToThreeDigits(seconds)} s` : `${roundToThreeDigits(seconds * 1000)} ms`;
}

export function formatClock(time: string | number): string {
  return new Date(time).toLocaleTimeString(undefined, { hourCycle: "h23" });
}

export function formatDate(time: string): string {
  return new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
}

/** A plain comparison, which is much faster than `localeCompare` and gives the API server's order. */
export function compareText(left: string, right: string): number {
  return Number(left > right) - Number(left < right);
}
