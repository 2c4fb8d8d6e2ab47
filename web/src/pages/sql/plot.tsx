/** Draws series as lines or bars. The legend has the exact values at the pointer, which the arrow keys also move. */

import { useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { plotStyle, usePlot } from "../../components/plot";
import { UNKNOWN } from "../../lib/format";
import { numberOf, textOf } from "./columns";
import type { Drawing, Shape } from "./series";

const DAY_MS = 86_400_000;
const CHARACTER_PIXELS = 6.6;
const LABEL_CHARACTERS_MAX = 24;
const SLANTED_DEGREES = -40;
/** Of the space between two positions. */
const BARS_SHARE = 0.76;
const BAR_PIXELS_MAX = 72;
const MARKED_POINTS_MAX = 60;

const plainFormat = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 15 });
const shortFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 15 });

export function Plot({ drawing, shape, title }: { drawing: Drawing; shape: Shape; title: string }) {
  const { positions, labels, series, scale } = drawing;
  const [pointed, setPointed] = useState<number | null>(null);
  const legend = useRef<HTMLUListElement>(null);
  // The plot outlives a render while the rows of a push query arrive.
  const latest = useRef(drawing);
  latest.current = drawing;
  // A NULL interrupts a line. At undefined, where only other series have a row, the line continues.
  const data = useMemo(
    (): uPlot.AlignedData => [
      positions,
      ...series.map(({ cells }) => cells.map((cell) => (cell === undefined ? undefined : numberOf(cell)))),
    ],
    [drawing],
  );
  const { container, plot } = usePlot(
    (element) => {
      const { axis, grid } = plotStyle(element);
      const colour = (index: number) => () => getComputedStyle(legend.current!.children[index]!).caretColor;
      const overhang = (chart: uPlot) =>
        scale === "category" ? categoryLayout(chart, latest.current.labels).overhang : 0;
      return {
        ms: 1,
        tzDate: (milliseconds) => uPlot.tzDate(new Date(milliseconds), "Etc/UTC"),
        padding: [14, (chart) => Math.max(32, overhang(chart)), 0, 6],
        legend: { show: false },
        cursor: { y: false, drag: { x: false }, ...(shape === "bar" && { points: { show: false } }) },
        hooks: { setCursor: [(chart) => setPointed(chart.cursor.idx ?? null)] },
        scales: { x: { time: scale === "time", range: xRange(scale) }, y: { range: yRange(shape) } },
        axes: [
          { ...axis, grid: { show: false }, ...xAxis(scale, () => latest.current.labels) },
          { ...axis, grid, values: (_, ticks) => numberLabels(ticks), size: (_, values) => width(values) + 18 },
        ],
        series: [
          {},
          ...series.map((_, index) =>
            shape === "bar" ? bars(colour(index), index, series.length) : line(colour(index)),
          ),
        ],
      };
    },
    data,
    [shape, scale, series.length],
  );

  function point(index: number | null) {
    const chart = plot.current!;
    chart.setCursor({ left: index === null ? -10 : chart.valToPos(positions[index]!, "x"), top: 0 });
    setPointed(index); // Several rows can share a pixel.
  }
  function onKeyDown(event: KeyboardEvent) {
    const [current, last] = [pointed ?? -1, positions.length - 1];
    const target = { ArrowLeft: current - 1, ArrowRight: current + 1, Home: 0, End: last }[event.key];
    if (target === undefined) return;
    event.preventDefault();
    point(Math.max(0, Math.min(last, target)));
  }

  const at = pointed !== null && pointed < positions.length ? pointed : null;
  return (
    <>
      <div
        ref={container}
        class="chart large"
        role="application"
        aria-roledescription="chart"
        aria-label={`${title}. The arrow keys read its values.`}
        tabIndex={0}
        onKeyDown={onKeyDown}
        onBlur={() => point(null)}
      />
      <div class="legend" aria-live="polite" aria-atomic="true">
        <strong>{at === null ? <span class="muted">{title}</span> : labels[at]}</strong>
        <ul ref={legend}>
          {series.map(({ name, cells }) => (
            <li>
              {name} {at !== null && <code>{cells[at] === undefined ? UNKNOWN : textOf(cells[at])}</code>}
            </li>
          ))}
        </ul>
      </div>
    </>
  );
}

function line(colour: () => string): uPlot.Series {
  // A value between two gaps has no line.
  function isolated(chart: uPlot, series: number, showsAll: boolean): number[] | null {
    if (showsAll) return null;
    const values = Array.from(chart.data[series]!, (value, index) => ({ value, index }));
    const own = values.filter(({ value }) => value !== undefined);
    const isAlone = (at: number) => own[at - 1]?.value == null && own[at + 1]?.value == null;
    return own.filter(({ value }, at) => value !== null && isAlone(at)).map(({ index }) => index);
  }
  const show = (chart: uPlot) => chart.data[0].length <= MARKED_POINTS_MAX;
  return { stroke: colour, width: 2, points: { show, filter: isolated, size: 5, fill: colour } };
}

/** The bars of all series stand side by side at each position. */
function bars(colour: () => string, index: number, count: number): uPlot.Series {
  function barWidth(chart: uPlot): number {
    const step = chart.valToPos(1, "x") - chart.valToPos(0, "x");
    return Math.min(BARS_SHARE / count, BAR_PIXELS_MAX / step);
  }
  const lefts = (chart: uPlot) => Array.from(chart.data[0], (x) => x + (index - count / 2) * barWidth(chart));
  const disp = { x0: { unit: 1, values: lefts }, size: { unit: 1, values: (chart: uPlot) => [barWidth(chart)] } };
  return { fill: colour, stroke: colour, width: 0, points: { show: false }, paths: uPlot.paths.bars!({ disp }) };
}

const xRange =
  (scale: Drawing["scale"]): uPlot.Range.Function =>
  ({ data: [positions] }) => {
    const [first = 0, last = 0] = [positions[0], positions[positions.length - 1]];
    const margin = scale === "category" ? 0.5 : first < last ? 0 : scale === "time" ? 1000 : Math.abs(first) / 2 || 1;
    return [first - margin, last + margin];
  };

/** Bars begin at zero. Lines do if their values come near it. */
const yRange =
  (shape: Shape): uPlot.Range.Function =>
  (_, min, max) => {
    if (!min && !max) return [0, 1];
    const hasZero = shape === "bar" || min === max || (min < max / 2 && max > min / 2);
    const [low, high] = hasZero ? [Math.min(0, min), Math.max(0, max)] : [min, max];
    const margin = (high - low) * 0.06;
    return [low && low - margin, high && high + margin];
  };

const width = (labels: string[] | null) =>
  CHARACTER_PIXELS * (labels ?? []).reduce((longest, label) => Math.max(longest, label.length), 0);

function xAxis(scale: Drawing["scale"], allLabels: () => string[]): uPlot.Axis {
  if (scale === "time") {
    return { size: 44, space: 80, values: (_, ticks, __, ___, step) => timeLabels(ticks, step) };
  }
  if (scale === "number") {
    const hasOnlyIntegers = (chart: uPlot) => Array.from(chart.data[0]).every(Number.isInteger);
    const values = (chart: uPlot, ticks: number[]) => {
      // Without separators, a year stays a year.
      const texts = ticks.every((tick) => Math.abs(tick) < 10_000) ? ticks.map(String) : numberLabels(ticks);
      const isWhole = hasOnlyIntegers(chart);
      return texts.map((text, index) => (isWhole && !Number.isInteger(ticks[index]) ? "" : text));
    };
    return { size: 32, space: 80, values };
  }
  const layout = (chart: uPlot) => categoryLayout(chart, allLabels());
  return {
    space: 1e-9,
    splits(chart) {
      const { labels, every } = layout(chart);
      return [...labels.keys()].filter((index) => index % every === 0);
    },
    values(chart, ticks) {
      const { labels } = layout(chart);
      return ticks.map((index) => labels[index]!);
    },
    rotate: (chart) => (layout(chart).isSlanted ? SLANTED_DEGREES : 0),
    size: (chart, values) => 32 + (layout(chart).isSlanted ? width(values) * 0.6 : 0),
  };
}

/** Labels that do not fit side by side are slanted, and then only every n-th is shown. */
function categoryLayout(chart: uPlot, allLabels: string[]) {
  const labels = categoryLabels(allLabels);
  const step = Math.max(1, chart.width - 100) / labels.length;
  const isSlanted = width(labels) + 8 > step;
  const overhang = isSlanted ? width(labels.slice(-2)) * 0.75 - step / 2 : 0;
  return { labels, isSlanted, overhang, every: isSlanted ? Math.ceil(24 / step) : 1 };
}

/** Shortens labels. Times lose the zeros at their end that all of them have, and a date that they share. */
function categoryLabels(labels: string[]): string[] {
  let short = labels;
  if (labels.every((label) => /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d|^null$/.test(label))) {
    short = labels.map((label) => label.replace("T", " "));
    const times = () => short.filter((label) => label !== "null");
    for (const ending of [/(Z|\+00(:00)?)$/, /\.0+$/, /(?<=:\d\d):00$/, / 00:00$/]) {
      if (times().every((label) => ending.test(label))) short = short.map((label) => label.replace(ending, ""));
    }
    const date = times()[0]?.slice(0, 11) ?? "";
    if (date.length === 11 && times().every((label) => label.startsWith(date))) {
      short = short.map((label) => label.replace(date, ""));
    }
  }
  return short.map((label) => {
    const line = label.replace(/\s/g, " ");
    return line.length > LABEL_CHARACTERS_MAX ? `${line.slice(0, LABEL_CHARACTERS_MAX - 1)}…` : line;
  });
}

function numberLabels(ticks: number[]): string[] {
  const largest = Math.max(...ticks.map(Math.abs));
  if (largest >= 1e18 || (largest > 0 && largest < 1e-5)) return ticks.map((tick) => tick.toExponential(2));
  return ticks.map((tick) => (largest >= 1e5 ? shortFormat : plainFormat).format(tick || 0));
}

/** Returns as much of each time as the step needs. The date is below the first time of a day. */
function timeLabels(ticks: number[], step: number): string[] {
  const texts = ticks.map((tick) => new Date(tick).toISOString());
  if (step >= DAY_MS)
    return texts.map((text) => text.slice(0, step >= 365 * DAY_MS ? 4 : step >= 28 * DAY_MS ? 7 : 10));
  return texts.map((text, index) => {
    const [date, clock] = [text.slice(0, 10), text.slice(11, step >= 60_000 ? 16 : step >= 1000 ? 19 : 23)];
    return texts[index - 1]?.startsWith(date) ? clock : `${clock}\n${date}`;
  });
}
