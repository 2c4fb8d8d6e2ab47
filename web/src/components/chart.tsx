import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { bytes } from "../lib/format";
import type { Series } from "../lib/responses";
import { Card } from "./layout";

const HEIGHT = 150;
const SPAN_SECONDS_MIN = 30;
const POWERS_OF_TWO = Array.from({ length: 60 }, (_, exponent) => 2 ** exponent);
const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("en-GB");

/** uPlot's own limits are arbitrary for fewer than two samples. */
function timeSpan(times: ArrayLike<number>): [number, number] {
  const last = times[times.length - 1] ?? Date.now() / 1000;
  return [Math.min(times[0] ?? last, last - SPAN_SECONDS_MIN), last];
}

/** A time series, with its latest value or the one under the pointer. */
export function Chart({ title, series, format }: { title: string; series: Series; format: (value: number) => string }) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hovered, setHovered] = useState<number | null>(null);

  useEffect(() => {
    const element = container.current!;
    // A canvas cannot use CSS variables, so the style sheet passes the theme's colours as properties of the container.
    const style = getComputedStyle(element);
    const axis = { stroke: () => style.outlineColor, font: `11px ${style.fontFamily}`, ticks: { show: false } };
    const options: uPlot.Options = {
      width: element.clientWidth,
      height: HEIGHT,
      padding: [12, 28, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      hooks: { setCursor: [(chart) => setHovered(chart.cursor.idx ?? null)] },
      scales: {
        x: { range: (chart) => timeSpan(chart.data[0]) },
        y: { range: (_, __, max) => [0, Math.max(max * 1.15, 4)] },
      },
      axes: [
        { ...axis, size: 28, space: 90, grid: { show: false }, values: (_, ticks) => ticks.map(clock) },
        {
          ...axis,
          size: 68,
          ...(format === bytes && { incrs: POWERS_OF_TWO }),
          grid: { stroke: () => style.borderTopColor, width: 1 },
          values: (_, ticks) => ticks.map(format),
        },
      ],
      series: [{}, { stroke: () => style.color, fill: () => style.caretColor, width: 2, points: { show: false } }],
    };
    const chart = (plot.current = new uPlot(options, [[], []], element));
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => (observer.disconnect(), chart.destroy());
  }, []);
  useEffect(() => plot.current?.setData([series.times, series.values]), [series]);

  const value = format(series.values.at(hovered ?? -1) ?? 0);
  const when = hovered === null ? undefined : series.times[hovered];
  return (
    <Card
      title={title}
      aside={
        <>
          {when && <span class="muted">{clock(when)}</span>}
          <strong>{value}</strong>
        </>
      }
    >
      <div ref={container} class="chart" role="img" aria-label={`${title}: ${value}`} />
    </Card>
  );
}
