// Connects a terminal to a shell in a container, by the protocol v5.channel.k8s.io: the first byte of a message is its channel.

import type { IDisposable, Terminal } from "@xterm/xterm";
import { objectPath, PODS, withQuery } from "../api/resources";
import { runSocket } from "../api/socket";
import { textAt } from "../lib/json";

const CHANNELS = { stdin: 0, stdout: 1, stderr: 2, status: 3, resize: 4 };
const SHELL = ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];

export interface ShellTarget {
  namespace: string | undefined;
  name: string;
  container: string;
}

function execPath(target: ShellTarget): string {
  const path = withQuery(`${objectPath(PODS, target)}/exec`, {
    container: target.container,
    stdin: true,
    stdout: true,
    tty: true,
  });
  return path + SHELL.map((word) => `&command=${encodeURIComponent(word)}`).join("");
}

function sendInput(terminal: Terminal, socket: WebSocket): IDisposable[] {
  const send = (channel: number, text: string): void =>
    socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
  const sendSize = (): void => send(CHANNELS.resize, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  sendSize();
  return [terminal.onData((text) => send(CHANNELS.stdin, text)), terminal.onResize(sendSize)];
}

/** Returns why the shell has ended. */
export async function runShell(terminal: Terminal, target: ShellTarget, signal: AbortSignal): Promise<string> {
  let listeners: IDisposable[] = [];
  let status = "";
  try {
    await runSocket(execPath(target), {
      protocol: "v5.channel.k8s.io",
      signal,
      onOpen: (socket) => {
        listeners = sendInput(terminal, socket);
      },
      onMessage: (data) => {
        const bytes = new Uint8Array(data as ArrayBuffer);
        if (bytes[0] === CHANNELS.status) {
          status += new TextDecoder().decode(bytes.subarray(1));
        } else if (bytes[0] === CHANNELS.stdout || bytes[0] === CHANNELS.stderr) {
          terminal.write(bytes.subarray(1));
        }
      },
    });
    if (!status) {
      return "The connection to the shell is lost.";
    }
    const message = textAt(JSON.parse(status), "message");
    return message ? `The shell has ended: ${message}` : "The shell has ended.";
  } catch {
    return "Failed to open a shell. The container must be running, and its node must be reachable.";
  } finally {
    for (const listener of listeners) {
      listener.dispose();
    }
  }
}
