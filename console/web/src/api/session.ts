// The bearer token. It stays in this tab's sessionStorage: there is no cookie that another site could make the browser send.

import { createStore } from "../lib/store";

const STORAGE_KEY = "trireme.session";

export interface Session {
  /** The same in all tabs that share the login. */
  id: string;
  token: string;
  /** Whether the login comes from another tab. */
  isBorrowed?: boolean;
  /** Set after a login with OpenID Connect. */
  issuer?: Issuer;
}

export interface Issuer {
  url: string;
  clientId: string;
}

function readStoredSession(): Session | null {
  const stored = sessionStorage.getItem(STORAGE_KEY);
  return stored ? JSON.parse(stored) : null;
}

export const session = createStore<Session | null>(readStoredSession());

/** Why the user is not logged in, for the login page. */
export const loginProblem = createStore<string | null>(null);

export function startSession(started: Session): void {
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify(started));
  loginProblem.set(null);
  session.set(started);
}

export function replaceToken(token: string): void {
  const current = session.get();
  if (current) {
    startSession({ ...current, token });
  }
}

export function endSession(problem: string | null): void {
  // This also removes the refresh token of OpenID Connect.
  sessionStorage.clear();
  loginProblem.set(problem);
  session.set(null);
}

export interface Renewal {
  /** The time until the next check. `null` if the token cannot be renewed. */
  waitMs: number | null;
  /** The provider was not reached, so the login may still be valid. */
  isUnanswered?: boolean;
}

/** Replaces a token that has expired, if the kind of login allows that. */
export const tokenRenewal = createStore<((issuer: Issuer) => Promise<Renewal>) | null>(null);
