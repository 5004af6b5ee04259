import { type ReactElement, useSyncExternalStore } from "react";
import { formatAge, formatDate, secondsSince } from "../lib/format";
import { createStore } from "../lib/store";

const clock = createStore(Date.now());
setInterval(() => clock.set(Date.now()), 1000);

/** A text that depends on the time. The component is drawn again only when the text changes. */
export function useTimedText(text: (now: number) => string): string {
  return useSyncExternalStore(clock.subscribe, () => text(clock.get()));
}

export function useNow(): number {
  return useSyncExternalStore(clock.subscribe, clock.get);
}

interface AgeProps {
  time: string | undefined;
  suffix?: string;
  /** Says `5m ago`, or `in 5m` for a time that is still to come. */
  isRelative?: boolean;
}

/** The browser's clock may be this far behind the cluster's. */
const CLOCK_SKEW_SECONDS = 2;

function formatRelative(seconds: number): string {
  return seconds < -CLOCK_SKEW_SECONDS ? `in ${formatAge(-seconds)}` : `${formatAge(seconds)} ago`;
}

export function Age({ time, suffix = "", isRelative }: AgeProps): ReactElement | null {
  const format = isRelative ? formatRelative : formatAge;
  const age = useTimedText((now) => (time ? format(secondsSince(time, now)) : ""));
  if (!time) {
    return null;
  }
  return (
    <time dateTime={time} title={formatDate(time)}>
      {age + suffix}
    </time>
  );
}
