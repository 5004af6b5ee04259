// Requests to the master that serves the page. Each has a time limit, and none is repeated here.

import { connection, probeNow } from "./connection";
import { ApiError, NoAnswerError } from "./errors";
import { endSession, session, tokenRenewal } from "./session";
import { askForNewToken } from "./tabs";

const DEFAULT_TIME_LIMIT_MS = 20_000;

const NO_ANSWER = "The master is not responding.";
const UNKNOWN_OUTCOME = `${NO_ANSWER} The change may or may not have been made, so check before you try again.`;

export const MERGE_PATCH = "application/merge-patch+json";
export const STRATEGIC_PATCH = "application/strategic-merge-patch+json";
export const APPLY_PATCH = "application/apply-patch+yaml";
export const JSON_PATCH = "application/json-patch+json";

export interface RequestOptions {
  method?: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  body?: unknown;
  contentType?: string;
  accept?: string;
  signal?: AbortSignal;
  timeLimitMs?: number;
  /** Instead of the session's token. `null` sends none. */
  token?: string | null;
  /** For a review or a dry run, which changes nothing although it is no GET. */
  isHarmless?: boolean;
}

function headersOf(options: RequestOptions, token: string | null | undefined): Headers {
  const headers = new Headers({ Accept: options.accept ?? "application/json" });
  if (token) {
    headers.set("Authorization", `Bearer ${token}`);
  }
  if (options.body !== undefined) {
    headers.set("Content-Type", options.contentType ?? "application/json");
  }
  return headers;
}

/** A token can expire before its renewal is due, while the tab or the machine sleeps. */
async function renewOrEndSession(refusedToken: string): Promise<void> {
  const { issuer, isBorrowed } = session.get() ?? {};
  if (isBorrowed) {
    await askForNewToken();
  }
  const renewal = issuer && (await tokenRenewal.get()?.(issuer));
  if (!renewal?.isUnanswered && session.get()?.token === refusedToken) {
    endSession("Your login has expired. Log in again.");
  }
}

export async function requestText(path: string, options: RequestOptions = {}): Promise<string> {
  const { method = "GET", body, signal } = options;
  const token = options.token === undefined ? session.get()?.token : options.token;
  const timeLimit = AbortSignal.timeout(options.timeLimitMs ?? DEFAULT_TIME_LIMIT_MS);
  let response: Response;
  let text: string;
  try {
    response = await fetch(connection.get().origin + path, {
      method,
      headers: headersOf(options, token),
      body: body === undefined ? undefined : JSON.stringify(body),
      signal: signal ? AbortSignal.any([signal, timeLimit]) : timeLimit,
      cache: "no-store",
      credentials: "omit",
    });
    text = await response.text();
  } catch (cause) {
    signal?.throwIfAborted();
    probeNow();
    throw new NoAnswerError(method === "GET" || options.isHarmless ? NO_ANSWER : UNKNOWN_OUTCOME, { cause });
  }
  // A master that is not ready may not know a token that is valid.
  if (response.status === 401 && token && token === session.get()?.token && connection.get().state === "connected") {
    await renewOrEndSession(token);
  }
  if (!response.ok) {
    throw ApiError.fromBody(response.status, text);
  }
  return text;
}

export async function request<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return JSON.parse(await requestText(path, options));
}

export function patch<T>(path: string, body: unknown, contentType = MERGE_PATCH): Promise<T> {
  return request(path, { method: "PATCH", body, contentType });
}
