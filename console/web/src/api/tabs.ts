// Shares a login among the tabs of one origin, so that a link can be opened in a new tab.
//
// Only the bearer token is shared. A refresh token stays in the tab that logged in, because a provider may accept it only once.
// That tab passes each new token on. Pages behind the API's proxy are sandboxed, and so cannot join the channel.

import { sleep } from "../lib/sleep";
import { connection } from "./connection";
import { endSession, replaceToken, session, startSession, tokenRenewal } from "./session";

/** How long a new tab waits for answers before it shows the login page. A later answer still logs it in. */
const ANSWER_WAIT_MS = 200;
const RENEWAL_WAIT_MS = 3000;

interface Offer {
  type: "offer";
  id: string;
  token: string;
  /** When the user last clicked or typed in the offering tab. */
  usedAt: number;
}

type Message = { type: "ask" } | Offer | { type: "logout"; id: string };

const channel = new BroadcastChannel("trireme.session");
/** Tokens that this tab has replaced. Another tab may still offer one of them. */
const replaced = new Set<string>();
let usedAt = 0;
/** Set while this tab wants a login from another one. */
let onOffer: ((offer: Offer) => void) | undefined;

function send(message: Message): void {
  channel.postMessage(message);
}

function offerSession(): void {
  const current = session.get();
  // While no master answers at this origin, whatever does answer there must not get the token.
  if (current && connection.get().state !== "disconnected") {
    send({ type: "offer", id: current.id, token: current.token, usedAt });
  }
}

async function receive(message: Message): Promise<void> {
  const current = session.get();
  if (!current) {
    if (message.type === "offer") {
      onOffer?.(message);
    }
  } else if (message.type === "ask") {
    if (current.issuer) {
      await tokenRenewal.get()?.(current.issuer);
    }
    offerSession();
  } else if (message.id === current.id) {
    if (message.type === "logout") {
      endSession(null);
    } else if (current.isBorrowed && message.token !== current.token && !replaced.has(message.token)) {
      replaced.add(current.token);
      replaceToken(message.token);
    }
  }
}

export function shareSession(): void {
  channel.onmessage = (event: MessageEvent<Message>) => void receive(event.data);
  for (const type of ["pointerdown", "keydown"]) {
    addEventListener(
      type,
      () => {
        usedAt = Date.now();
      },
      { capture: true },
    );
  }
  session.subscribe(() => {
    onOffer = undefined;
    if (session.get()?.issuer) {
      offerSession();
    }
  });
}

/** Takes the login of the tab that was used last, which is the one whose link has opened this tab. */
export async function borrowSession(): Promise<void> {
  const borrow = ({ id, token }: Offer): void => startSession({ id, token, isBorrowed: true });
  const offers: Offer[] = [];
  onOffer = (offer) => offers.push(offer);
  send({ type: "ask" });
  await sleep(ANSWER_WAIT_MS);
  onOffer = borrow;
  const [latest] = offers.sort((left, right) => right.usedAt - left.usedAt);
  if (latest) {
    borrow(latest);
  }
}

/** Gives the tab that has logged in a moment to pass on a new token. */
export async function askForNewToken(): Promise<void> {
  send({ type: "ask" });
  await sleep(RENEWAL_WAIT_MS);
}

export function logOutOtherTabs(id: string): void {
  send({ type: "logout", id });
}
