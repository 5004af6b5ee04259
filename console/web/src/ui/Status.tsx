import { Label } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { type Tone, toneOf } from "./tone";

interface StatusProps {
  text: string;
  /** By default, it follows from the text. */
  tone?: Tone;
}

/** For tables. */
export function Status({ text, tone = toneOf(text) }: StatusProps): ReactElement {
  return <span className={`status tone-${tone}`}>{text}</span>;
}

/** For headings. */
export function StatusLabel({ text, tone = toneOf(text) }: StatusProps): ReactElement {
  return <Label status={tone === "neutral" ? undefined : tone}>{text}</Label>;
}
