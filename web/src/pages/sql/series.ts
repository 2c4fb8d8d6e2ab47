/** Turns the rows of a result into the series of a chart. No value is computed: each point is one cell. */

import { count, counted } from "../../lib/format";
import { numberOf, type ResultColumn, textOf, timeOf } from "./columns";
import type { Row } from "./run";

/** The number of colours in the style sheet. */
export const SERIES_MAX = 10;
const BARS_MAX = 500;
/** By default, columns share an axis only if their largest values differ by less than this factor. */
const SIMILAR_FACTOR = 20;
const IDENTIFIER = /^(_partition|_offset|ROWPARTITION|ROWOFFSET|(.*_)?(id|ID))$|[a-z]Id$/;
const MEASURE_TO_GROUP_BY = /^(year|month|week|day|hour|minute)$/i;

export type Shape = "line" | "bar";

export interface Axes {
  /** Without it, the rows are numbered. */
  x?: ResultColumn;
  y: ResultColumn[];
  /** Each of its values has a series of its own. */
  split?: ResultColumn;
}

export interface Series {
  name: string;
  /** The cell at each position; undefined where the series has no row. */
  cells: unknown[];
}

export interface Drawing {
  /** With `category`, the positions are 0, 1, 2 and so on. */
  scale: "time" | "number" | "category";
  positions: number[];
  labels: string[];
  series: Series[];
  /** What is not drawn. */
  omissions: string[];
}

const distinct = (rows: Row[], ...columns: ResultColumn[]) =>
  new Set(rows.map(({ cells }) => textOf(columns.map(({ index }) => cells[index])))).size;

/** Returns the first time, else the first text, else the first of several numbers. */
export function defaultX(columns: ResultColumn[]): ResultColumn | undefined {
  const ofKind = (kind: string) => columns.filter((column) => column.kind === kind);
  const numbers = ofKind("number");
  const [first] = numbers.length > 1 ? numbers : [];
  const period = first && MEASURE_TO_GROUP_BY.test(first.name) ? first : undefined;
  return ofKind("time")[0] ?? period ?? ofKind("text")[0] ?? first;
}

/** Returns the text column with few values that best tells apart the rows with the same x. */
export function defaultSplit(columns: ResultColumn[], rows: Row[], x?: ResultColumn): ResultColumn | undefined {
  if (!x) return undefined;
  let [best, most] = [undefined as ResultColumn | undefined, distinct(rows, x)];
  for (const column of columns) {
    if (column.kind !== "text" || column === x || distinct(rows, column) > SERIES_MAX) continue;
    const pairs = distinct(rows, x, column);
    if (pairs > most) [best, most] = [column, pairs];
  }
  return best;
}

/** Returns the last number that is not an identifier. Without a split, also the others of a similar size. */
export function defaultY(columns: ResultColumn[], rows: Row[], { x, split }: Omit<Axes, "y">): ResultColumn[] {
  const numbers = columns.filter((column) => column.kind === "number" && column !== x && column !== split);
  const measures = numbers.filter(({ name }) => !IDENTIFIER.test(name));
  const last = measures.at(-1) ?? numbers.at(-1);
  if (!last) return [];
  const size = ({ index }: ResultColumn) =>
    rows.reduce((largest, row) => Math.max(largest, Math.abs(numberOf(row.cells[index]) ?? 0)), 0);
  const isSimilar = (column: ResultColumn) => Math.abs(Math.log(size(column) / size(last))) < Math.log(SIMILAR_FACTOR);
  return numbers.filter((column) => column === last || (!split && measures.includes(column) && isSimilar(column)));
}

/** A position on the x axis, with the row of each group that is drawn there. */
interface Slot {
  position: number;
  label: string;
  rows: Map<string, Row>;
}

/**
 * Rows with the same x in the same series each get a position of their own. With `keepsNewest`, for the updates of a
 * push query, the last one replaces the others.
 */
export function drawingOf(rows: Row[], axes: Axes, shape: Shape, keepsNewest: boolean): Drawing {
  const { x, y, split } = axes;
  const kind = x?.kind ?? "number";
  const slots = new Map<string, Slot>();
  /** The names of the groups, by their value in JSON, in which NULL differs from 'null'. */
  const groups = new Map<string, string>();
  const repeats = new Map<string, number>();
  let [unplaced, replaced] = [0, 0];
  for (const [number, row] of rows.entries()) {
    const value = x ? row.cells[x.index] : number + 1;
    const position = kind === "text" ? 0 : kind === "time" ? timeOf(value) : numberOf(value);
    if (position === null && shape === "line") {
      unplaced++;
      continue;
    }
    const group = split ? textOf([row.cells[split.index]]) : "";
    groups.set(group, split ? textOf(row.cells[split.index]) : "");
    const point = textOf([value, group]);
    const repeat = keepsNewest ? 0 : (repeats.get(point) ?? 0);
    repeats.set(point, repeat + 1);
    const key = textOf([value, repeat]);
    const isMilliseconds = kind === "time" && x?.isNumeric && position !== null;
    const label = isMilliseconds ? new Date(position).toISOString() : textOf(value);
    const slot = slots.get(key) ?? { position: position ?? Number.MAX_VALUE, label, rows: new Map() };
    slots.set(key, slot);
    if (slot.rows.has(group)) replaced++;
    if (row.isDeleted) slot.rows.delete(group);
    else slot.rows.set(group, row);
  }

  const all = [...slots.values()].filter((slot) => slot.rows.size);
  // Bars keep the order of the rows, which ORDER BY has chosen, unless they stand for times.
  if (shape === "line" || kind === "time") all.sort((a, b) => a.position - b.position);
  const lines = [...groups].flatMap(([group, name]) => y.map((column) => ({ group, name, column })));
  const drawn = lines.slice(0, SERIES_MAX);
  const room = shape === "bar" ? Math.floor(BARS_MAX / drawn.length) : Infinity;
  const keepsLast = keepsNewest && kind === "time";
  const shown = keepsLast ? all.slice(-room) : all.slice(0, room);
  const scale = shape === "bar" || kind === "text" ? "category" : kind;
  return {
    scale,
    positions: shown.map((slot, index) => (scale === "category" ? index : slot.position)),
    labels: shown.map((slot) => slot.label),
    series: drawn.map(({ group, name, column }) => ({
      name: !split ? column.name : y.length > 1 ? `${name} · ${column.name}` : name,
      cells: shown.map((slot) => slot.rows.get(group)?.cells[column.index]),
    })),
    omissions: [
      lines.length > drawn.length && `The first ${SERIES_MAX} of ${count(lines.length)} series are drawn.`,
      all.length > shown.length &&
        `The ${keepsLast ? "last" : "first"} ${count(shown.length)} of ${count(all.length)} positions have bars.`,
      unplaced > 0 && `Not drawn: ${counted(unplaced, "row")} without a value of ${x?.name}.`,
      replaced > 0 && `The newest row for each ${[x?.name, split?.name].filter(Boolean).join(" and ")} is drawn.`,
    ].filter((text) => text !== false),
  };
}
