// A number over time. uPlot draws it on a canvas, so the colours are read from the page.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { ZONE, duration } from "../format";
import type { Point } from "../types";
import { Card } from "./layout";
import "./plot.css";

const HEIGHT = 170;
/** A young plot shows at least so many seconds. */
const SPAN_MIN = 60;

interface Props {
  title: string;
  points: readonly Point[];
  format: (value: number) => string;
}

const clock = (ms: number): string => new Date(ms).toTimeString().slice(0, 8);
const columns = (points: readonly Point[]): uPlot.AlignedData => [points.map((it) => it.time / 1000), points.map((it) => it.value)];

function options(box: HTMLElement, format: Props["format"], pointed: (index: number | null) => void): uPlot.Options {
  // plot.css gives these properties the colours of the theme, and the browser resolves them.
  const colour = (property: "color" | "caretColor" | "borderTopColor" | "outlineColor") => (): string => getComputedStyle(box)[property];
  const axis = { stroke: colour("color"), font: "11px system-ui, sans-serif", ticks: { show: false } };
  const whole = [1, 2, 5].flatMap((step) => Array.from({ length: 19 }, (_, power) => step * 10 ** power)).sort((a, b) => a - b);
  return {
    width: box.clientWidth,
    height: HEIGHT,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => pointed(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: ({ data: [times] }) => [Math.min(times[0] ?? 0, (times[times.length - 1] ?? 0) - SPAN_MIN), times[times.length - 1] ?? 0] },
      y: { range: (_, __, most) => [0, Math.max(most * 1.1 || 0, 1)] },
    },
    axes: [
      { ...axis, size: 22, label: `Time (${ZONE})`, labelSize: 14, labelFont: axis.font, space: 80, grid: { show: false }, values: (_, times) => times.map((it) => clock(it * 1000)) },
      { ...axis, size: 58, incrs: whole, grid: { stroke: colour("borderTopColor"), width: 1 }, values: (_, values) => values.map((it) => format(it)) },
    ],
    series: [{}, { stroke: colour("caretColor"), fill: colour("outlineColor"), width: 2, points: { show: false } }],
  };
}

/** A card with a plot. Its head has the latest value, or the one under the pointer. */
export function Plot({ title, points, format }: Props): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [pointed, setPointed] = useState<number | null>(null);
  const values = points.flatMap((it) => it.value ?? []);
  const hasLine = values.length > 1;
  useEffect(() => {
    const element = box.current;
    if (!element || !hasLine) return;
    const drawn = (plot.current = new uPlot(options(element, format, setPointed), columns(points), element));
    const sizes = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: HEIGHT }));
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    const redraw = (): void => drawn.redraw();
    sizes.observe(element);
    scheme.addEventListener("change", redraw);
    addEventListener("theme", redraw);
    return () => {
      sizes.disconnect();
      scheme.removeEventListener("change", redraw);
      removeEventListener("theme", redraw);
      drawn.destroy();
      plot.current = null;
    };
  }, [hasLine]);
  useEffect(() => plot.current?.setData(columns(points)), [points]);

  const shown = points.at(pointed ?? -1);
  const span = duration((points.at(-1)?.time ?? 0) - (points[0]?.time ?? 0));
  const head = (
    <>
      {shown && pointed !== null && <span class="muted">{clock(shown.time)}</span>}
      <strong class="numeric">{shown?.value == null ? "–" : format(shown.value)}</strong>
    </>
  );
  return (
    <Card title={title} actions={head}>
      {hasLine ? (
        <div key="line" ref={box} class="plot" style={{ height: HEIGHT }} role="img" aria-label={`${title}: between ${format(Math.min(...values))} and ${format(Math.max(...values))} in the last ${span}`} />
      ) : (
        <div key="none" class="plot none" style={{ height: HEIGHT }}>Collecting data…</div>
      )}
    </Card>
  );
}
