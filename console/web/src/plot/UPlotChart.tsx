import { type ReactElement, useEffect, useEffectEvent, useRef } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { formatClock } from "../lib/format";
import { useStore } from "../lib/store";
import { type Theme, theme } from "../ui/theme";
import type { PlotData } from "./samples";

const HEIGHT_PX = 200;
const MIN_SPAN_SECONDS = 30;
const FONT = '12px "Console Text", sans-serif';

const PALETTES: Record<Theme, { text: string; grid: string; lines: string[] }> = {
  light: {
    text: "#4d4d4d",
    grid: "#e8e8e8",
    lines: ["#0066cc", "#ca6c0f", "#3d7317", "#876fd4", "#147878", "#b1380b", "#707070"],
  },
  dark: {
    text: "#c7c7c7",
    grid: "#404040",
    lines: ["#92c5f9", "#f8ae54", "#87bb62", "#b6a6e9", "#63bdbd", "#f4784a", "#a3a3a3"],
  },
};

/** A dashed line across the plot, such as a limit. */
export interface Mark {
  label: string;
  value: number;
}

export interface ChartProps {
  marks?: Mark[];
  data: PlotData;
  format: (value: number) => string;
  /** The axis reaches at least this value, so that noise does not look like a peak. */
  minTop: number;
  /** The distances that the marks of the axis may have. By default, they are decimal. */
  steps?: number[];
  /** Each value is a count for one second. The times are then seconds from the start, not times of day. */
  isPerSecond?: boolean;
}

/** uPlot would stretch a single point over years. */
function timeRange(chart: uPlot, isPerSecond: boolean | undefined): uPlot.Range.MinMax {
  const [times] = chart.data;
  const first = times[0] ?? 0;
  const last = times[times.length - 1] ?? 0;
  return isPerSecond ? [first, Math.max(last, first + 1)] : [Math.min(first, last - MIN_SPAN_SECONDS), last];
}

function drawMarks(chart: uPlot, marks: Mark[], colour: string): void {
  const { ctx: canvas, bbox: area } = chart;
  canvas.save();
  canvas.strokeStyle = colour;
  canvas.lineWidth = uPlot.pxRatio;
  canvas.setLineDash([6 * uPlot.pxRatio, 4 * uPlot.pxRatio]);
  canvas.beginPath();
  for (const { value } of marks) {
    const y = Math.round(chart.valToPos(value, "y", true)) + 0.5;
    canvas.moveTo(area.left, y);
    canvas.lineTo(area.left + area.width, y);
  }
  canvas.stroke();
  canvas.restore();
}

function optionsFor(
  { data, format, minTop, steps, isPerSecond, marks = [] }: ChartProps,
  current: Theme,
  width: number,
): uPlot.Options {
  const { text, grid, lines } = PALETTES[current];
  const axis = { stroke: text, font: FONT, grid: { stroke: grid, width: 1 }, ticks: { show: false } };
  const formatTime = (time: number): string => (isPerSecond ? `${time} s` : formatClock(time * 1000));
  const series = data.series.map(({ label }, index): uPlot.Series => {
    const colour = lines[index % lines.length];
    return {
      label,
      stroke: colour,
      width: 2,
      fill: data.series.length === 1 ? `${colour}30` : undefined,
      paths: isPerSecond ? uPlot.paths.stepped?.({ align: 1 }) : undefined,
      points: { show: (chart) => chart.data[0].length < 5 },
      // Without the pointer, the legend has the newest value.
      value: (chart, value, position, pointed) => {
        const shown = pointed === null ? chart.data[position]?.[chart.data[0].length - 1] : value;
        return typeof shown === "number" ? format(shown) : "–";
      },
    };
  });
  return {
    width,
    height: HEIGHT_PX,
    padding: [12, 28, 0, 0],
    cursor: { drag: { x: false, y: false }, y: false },
    scales: {
      x: {
        time: !isPerSecond,
        range: (chart) => timeRange(chart, isPerSecond),
      },
      y: { range: (_chart, _min, max) => [0, Math.max(max * 1.1, minTop, ...marks.map(({ value }) => value * 1.1))] },
    },
    hooks: { draw: [(chart) => drawMarks(chart, marks, text)] },
    axes: [
      { ...axis, size: 30, space: 90, values: (_chart, ticks) => ticks.map(formatTime) },
      { ...axis, size: 72, ...(steps && { incrs: steps }), values: (_chart, ticks) => ticks.map(format) },
    ],
    series: [
      { label: "Time", value: (_chart, time, _position, pointed) => (pointed === null ? "latest" : formatTime(time)) },
      ...series,
    ],
  };
}

function aligned({ times, series }: PlotData): uPlot.AlignedData {
  return [times, ...series.map(({ values }) => values)];
}

export default function UPlotChart(props: ChartProps): ReactElement {
  const element = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(null);
  const currentTheme = useStore(theme);
  const labels = JSON.stringify([props.data.series.map(({ label }) => label), props.marks]);
  const create = useEffectEvent(
    (parent: HTMLElement) => new uPlot(optionsFor(props, currentTheme, parent.clientWidth), aligned(props.data), parent),
  );

  // biome-ignore lint/correctness/useExhaustiveDependencies: uPlot reads its series and colours only once
  useEffect(() => {
    const parent = element.current;
    if (!parent) {
      return;
    }
    const created = create(parent);
    chart.current = created;
    const resizes = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: HEIGHT_PX }));
    resizes.observe(parent);
    return () => {
      resizes.disconnect();
      created.destroy();
    };
  }, [labels, currentTheme]);

  useEffect(() => chart.current?.setData(aligned(props.data)), [props.data]);

  return <div ref={element} className="plot" />;
}
