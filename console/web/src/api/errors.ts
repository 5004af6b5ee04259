import { textAt } from "../lib/json";

/** The server answered, and refused. */
export class ApiError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }

  /** Reads a `Status`, or takes any other body as the message. */
  static fromBody(code: number, body: string): ApiError {
    let message: string | undefined;
    try {
      message = textAt(JSON.parse(body), "message");
    } catch {
      message = body.trim().slice(0, 500);
    }
    return new ApiError(code, message || `The server responded with status ${code}.`);
  }
}

/** No answer came. A write may still have taken effect. */
export class NoAnswerError extends Error {}

export function hasCode(error: unknown, code: number): boolean {
  return error instanceof ApiError && error.code === code;
}

export function isForbidden(error: unknown): boolean {
  return hasCode(error, 403);
}

/** Whether the same request may succeed in a moment. */
export function isTransient(error: unknown): boolean {
  return !(error instanceof ApiError) || error.code >= 500 || [401, 410, 429].includes(error.code);
}

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
