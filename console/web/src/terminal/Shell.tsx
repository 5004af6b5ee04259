import { Alert, Button } from "@patternfly/react-core";
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { type ReactElement, useEffect, useRef, useState } from "react";
import { connection } from "../api/connection";
import type { Pod } from "../api/types";
import { containersOf, defaultContainer } from "../pods/containers";
import { Choice } from "../ui/Inputs";
import { useParameter } from "../ui/useParameter";
import { runShell, type ShellTarget } from "./exec";
import { openUnderPolicy } from "./policy";
import "./terminal.css";

function openTerminal(parent: HTMLElement, stop: AbortSignal): Terminal {
  const terminal = new Terminal({
    fontFamily: '"Console Mono", monospace',
    fontSize: 14,
    theme: { background: "#151515", foreground: "#f2f2f2" },
    scrollback: 5000,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  // The shell needs Tab, so Shift+Tab is the keyboard's way out.
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  openUnderPolicy(terminal, parent);
  fit.fit();
  terminal.focus();
  const resizes = new ResizeObserver(() => {
    // A hidden panel has no size, and the program in the terminal must not see that.
    if (parent.clientHeight > 0) {
      fit.fit();
    }
  });
  resizes.observe(parent);
  stop.addEventListener("abort", () => {
    resizes.disconnect();
    terminal.dispose();
  });
  return terminal;
}

function Session({ namespace, name, container }: ShellTarget): ReactElement {
  const element = useRef<HTMLDivElement>(null);
  const [ending, setEnding] = useState<string>();

  useEffect(() => {
    const parent = element.current;
    const stop = new AbortController();
    // A shell cannot move to another master. A moment without an answer is no reason to end it.
    const lost = new AbortController();
    const { origin } = connection.get();
    const unsubscribe = connection.subscribe(() => {
      if (connection.get().origin !== origin || connection.get().state === "disconnected") {
        lost.abort();
      }
    });
    const run = async (): Promise<void> => {
      // The terminal measures its font once.
      await Promise.allSettled([document.fonts.load('14px "Console Mono"')]);
      if (parent && !stop.signal.aborted) {
        const signal = AbortSignal.any([stop.signal, lost.signal]);
        setEnding(await runShell(openTerminal(parent, stop.signal), { namespace, name, container }, signal));
      }
    };
    void run();
    return () => {
      unsubscribe();
      stop.abort();
    };
  }, [namespace, name, container]);

  return (
    <>
      {ending && <Alert variant="info" isInline component="p" role="status" title={ending} />}
      <section className="terminal-frame fill panel" aria-label="Terminal">
        <div ref={element} />
      </section>
    </>
  );
}

export default function Shell({ pod }: { pod: Pod }): ReactElement {
  const [chosen, setChosen] = useParameter("container");
  const [attempt, setAttempt] = useState(0);
  const container = chosen || defaultContainer(pod);
  const running = containersOf(pod).filter(({ status }) => status?.state?.running);
  return (
    <>
      <div className="row">
        <Choice label="Container" options={running.map(({ name }) => name)} value={container} onChange={setChosen} />
        <Button variant="secondary" onClick={() => setAttempt(attempt + 1)}>
          New shell
        </Button>
        <span className="subtle">Shift+Tab leaves the terminal.</span>
      </div>
      <Session
        key={`${container} ${attempt}`}
        namespace={pod.metadata.namespace}
        name={pod.metadata.name}
        container={container}
      />
    </>
  );
}
