// WebSockets to the master. They do not count against the browser's six connections, as streamed responses would.

import { connection } from "./connection";
import { NoAnswerError } from "./errors";
import { session } from "./session";

const OPEN_TIME_LIMIT_MS = 10_000;

/** The browser does not say why: the master may be gone, or it may have refused. */
export class SocketRefusedError extends NoAnswerError {}

export interface SocketOptions {
  protocol: string;
  signal: AbortSignal;
  onOpen?: (socket: WebSocket) => void;
  onMessage: (data: string | ArrayBuffer) => void;
}

/** A browser cannot set headers on a WebSocket, so Kubernetes takes the token as a subprotocol. */
function tokenProtocol(token: string): string {
  const encoded = btoa(token).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  return `base64url.bearer.authorization.k8s.io.${encoded}`;
}

/** Resolves when the socket closes or the signal is aborted. Fails if the socket does not open. */
export function runSocket(path: string, { protocol, signal, onOpen, onMessage }: SocketOptions): Promise<void> {
  const token = session.get()?.token;
  if (signal.aborted || !token) {
    return Promise.resolve();
  }
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(connection.get().origin.replace(/^http/, "ws") + path, [protocol, tokenProtocol(token)]);
    socket.binaryType = "arraybuffer";
    let hasOpened = false;
    // A connection that hangs never confirms that it is closed, so nothing waits for that.
    const finish = (): void => {
      clearTimeout(openTimer);
      signal.removeEventListener("abort", finish);
      socket.onopen = null;
      socket.onmessage = null;
      socket.onclose = null;
      socket.close();
      if (hasOpened || signal.aborted) {
        resolve();
      } else {
        reject(new SocketRefusedError("Failed to open a connection to the master."));
      }
    };
    const openTimer = setTimeout(finish, OPEN_TIME_LIMIT_MS);
    signal.addEventListener("abort", finish);
    socket.onclose = finish;
    socket.onmessage = (message) => onMessage(message.data);
    socket.onopen = () => {
      hasOpened = true;
      clearTimeout(openTimer);
      onOpen?.(socket);
    };
  });
}
