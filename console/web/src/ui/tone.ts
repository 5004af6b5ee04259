// Which colour a state has. The word is always shown too.

export type Tone = "success" | "warning" | "danger" | "info" | "neutral";

/** A state in a word or two, with its colour. */
export interface Health {
  text: string;
  tone: Tone;
}

const TONES: [RegExp, Tone][] = [
  [/^(Running|Ready|Active|Bound|Available|Healthy|Established|Approved,Issued)$/, "success"],
  [/^(Completed?|Succeeded|Normal|Stopped|Checked|Suspended)$/, "neutral"],
  [
    /Err|BackOff|Fail|Invalid|OOMKilled|Evicted|NotReady|Unknown|Lost|Unreachable|Aborted|Refused|ExitCode|Signal|CannotRun|DeadlineExceeded|OutOf/,
    "danger",
  ],
  [/Pending|Creating|Init|Terminating|Degraded|Warning|SchedulingDisabled|SchedulingGated|Released/, "warning"],
  [/^(Recovering|Ending)$/, "info"],
];

export function toneOf(state: string): Tone {
  return TONES.find(([pattern]) => pattern.test(state))?.[1] ?? "neutral";
}

export function isTrouble(tone: Tone): boolean {
  return tone === "danger" || tone === "warning";
}

/** Conditions that report trouble when they are true. */
const NEGATIVE_CONDITION = /Pressure$|Unavailable$|Fail|^DisruptionTarget$|^Degraded$|^Conflicted$|^Terminating$/;

export function conditionTone(type: string, status: string): Tone {
  if (status !== "True" && status !== "False") {
    return "warning";
  }
  return (status === "True") === NEGATIVE_CONDITION.test(type) ? "danger" : "success";
}
