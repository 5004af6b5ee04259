import type { ReactElement, ReactNode } from "react";
import type { Tone } from "./tone";

export interface Figure {
  label: string;
  value: ReactNode;
  tone?: Tone;
}

/** A row of headline numbers. */
export function Figures({ figures }: { figures: Figure[] }): ReactElement {
  return (
    <dl className="figures">
      {figures.map(({ label, value, tone = "neutral" }) => (
        <div key={label} className={`tone-${tone}`}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
