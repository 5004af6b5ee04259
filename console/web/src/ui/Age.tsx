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

export function Age({ time, suffix = "" }: { time: string | undefined; suffix?: string }): ReactElement | null {
  const age = useTimedText((now) => (time ? formatAge(secondsSince(time, now)) : ""));
  if (!time) {
    return null;
  }
  return (
    <time dateTime={time} title={formatDate(time)}>
      {age + suffix}
    </time>
  );
}
