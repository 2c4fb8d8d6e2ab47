import { useMemo, useState } from "preact/hooks";
import type uPlot from "uplot";
import { bytes, UNKNOWN } from "../lib/format";
import type { Series } from "../lib/responses";
import { Card } from "./layout";
import { plotStyle, usePlot } from "./plot";

const SPAN_SECONDS_MIN = 5;
const POWERS_OF_TWO = Array.from({ length: 60 }, (_, exponent) => 2 ** exponent);
const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("en-GB");

/** uPlot's own limits are arbitrary for fewer than two samples. */
function timeSpan(times: ArrayLike<number>): [number, number] {
  const last = times[times.length - 1] ?? Date.now() / 1000;
  return [Math.min(times[0] ?? last, last - SPAN_SECONDS_MIN), last];
}

/** A time series, with its latest value or the one under the pointer. */
export function Chart({ title, series, format }: { title: string; series: Series; format: (value: number) => string }) {
  const [hovered, setHovered] = useState<number | null>(null);
  const data = useMemo((): uPlot.AlignedData => [series.times, series.values], [series]);
  const { container } = usePlot(
    (element) => {
      const { axis, grid, line, fill } = plotStyle(element);
      return {
        padding: [12, 28, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false } },
        hooks: { setCursor: [(chart) => setHovered(chart.cursor.idx ?? null)] },
        scales: {
          x: { range: (chart) => timeSpan(chart.data[0]) },
          y: { range: (_, __, max) => [0, Math.max(max * 1.15, 4)] },
        },
        axes: [
          { ...axis, size: 30, space: 90, grid: { show: false }, values: (_, ticks) => ticks.map(clock) },
          {
            ...axis,
            size: 68,
            ...(format === bytes && { incrs: POWERS_OF_TWO }),
            grid,
            values: (_, ticks) => ticks.map(format),
          },
        ],
        series: [
          {},
          { stroke: line, fill, width: 2, points: { show: (chart) => chart.data[0].length === 1, fill: line } },
        ],
      };
    },
    data,
    [],
  );

  const sample = series.values.at(hovered ?? -1);
  const value = sample === undefined ? UNKNOWN : format(sample);
  const when = hovered === null ? undefined : series.times[hovered];
  return (
    <Card
      title={title}
      aside={
        <>
          {sample === undefined && <span class="muted">measuring</span>}
          {when && <span class="muted">{clock(when)}</span>}
          <strong>{value}</strong>
        </>
      }
    >
      <div ref={container} class="chart" role="img" aria-label={`${title}: ${value}`} />
    </Card>
  );
}
