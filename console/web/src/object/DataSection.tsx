// The values of a ConfigMap or a Secret. Those of a Secret are not on the page until the user asks for them.

import { Button } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import type { ConfigMap, Secret } from "../api/types";
import { formatBytes } from "../lib/format";
import { Section } from "../ui/View";

function decode(base64: string): string {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return `${formatBytes(bytes.length)} of binary data. In base64:\n${base64}`;
  }
}

function Value({ name, text, isSecret }: { name: string; text: string; isSecret: boolean }): ReactElement {
  const [isShown, setShown] = useState(!isSecret);
  const verb = isShown ? "Hide" : "Show";
  return (
    <div>
      <div className="row">
        <strong>{name}</strong>
        {isSecret && (
          <Button variant="link" isInline aria-label={`${verb} ${name}`} onClick={() => setShown(!isShown)}>
            {verb}
          </Button>
        )}
      </div>
      <pre className="data-value mono">{isShown ? text : "••••••••"}</pre>
    </div>
  );
}

export function DataSection({ object }: { object: Secret | ConfigMap }): ReactElement {
  const isSecret = object.kind === "Secret";
  const plain = Object.entries(object.kind === "Secret" ? {} : (object.data ?? {}));
  const encoded = Object.entries((object.kind === "Secret" ? object.data : object.binaryData) ?? {});
  const values = [...plain, ...encoded.map(([name, base64]): [string, string] => [name, decode(base64 ?? "")])];
  return (
    <Section title="Data">
      {values.length === 0 && <p className="subtle">There is none.</p>}
      {values.map(([name, text]) => (
        <Value key={name} name={name} text={text} isSecret={isSecret} />
      ))}
    </Section>
  );
}
