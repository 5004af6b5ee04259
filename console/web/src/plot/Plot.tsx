import { lazy, type ReactElement } from "react";
import { Boundary } from "../ui/Boundary";
import { Section } from "../ui/View";
import type { ChartProps } from "./UPlotChart";
import "./plot.css";

const UPlotChart = lazy(() => import("./UPlotChart"));

export function Plot({ title, ...chart }: ChartProps & { title: string }): ReactElement {
  return (
    <Section title={title}>
      <Boundary>
        <UPlotChart {...chart} />
      </Boundary>
      {chart.marks && chart.marks.length > 0 && (
        <p className="subtle">Dashed: {chart.marks.map(({ label, value }) => `${label} ${chart.format(value)}`).join(", ")}</p>
      )}
    </Section>
  );
}
