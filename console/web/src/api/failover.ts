// Which master the page talks to. No I/O.

/** What `/console/api/config` says. */
export interface Config {
  master: string;
  masters: string[];
  issuers: { url: string; clientId: string }[];
}

/** A master that answers. One that is not ready has lost its quorum, or is starting. */
export interface Answer {
  origin: string;
  config: Config;
  isReady: boolean;
}

/** The other masters that a page may turn to. Behind a forwarder or a balancer there are none: that finds the next master. */
export function otherMasters(pageOrigin: string, current: string, masters: string[]): string[] {
  const origins = masters.map((master) => new URL(master).origin);
  const isDirect = origins.includes(pageOrigin) || current !== pageOrigin;
  return isDirect ? origins.filter((origin) => origin !== current) : [];
}

/** Prefers a ready master, and among equals the current one. A master without a quorum can still show the Raft group. */
export function chooseMaster(current: Answer | null, others: (Answer | null)[]): Answer | null {
  const answers = [current, ...others].filter((answer) => answer !== null);
  return answers.find((answer) => answer.isReady) ?? answers[0] ?? null;
}
