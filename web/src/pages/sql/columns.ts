/** The columns of a result: whether they have numbers, times or other values, and what those values are. */

import { isJsonNumber, stringify } from "../../lib/json";
import type { Rows } from "./run";

export interface ResultColumn {
  index: number;
  /** Unique in the result: the second `n` is `n_2`. */
  name: string;
  kind: "number" | "time" | "text";
  /** The type is numeric. A time in milliseconds has such a type too. */
  isNumeric: boolean;
}

const NUMERIC_TYPE = /^(U?(TINY|SMALL|BIG|HUGE)?INT(EGER)?|BIGNUM|FLOAT|REAL|DOUBLE|DECIMAL(\(.*\))?)$/;
const TIME_TYPE = /^(DATE|TIMESTAMP[\w ]*)$/;
const MILLISECONDS_NAME = /^(ROWTIME|WINDOWSTART|WINDOWEND)$/;
const ISO_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(?:Z|([+-]\d\d):?(\d\d)?)?)?$/;

export const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;

export function columnsOf({ columns, types, rows }: Rows): ResultColumn[] {
  const names = uniqueNames(columns);
  return names.map((name, index) => {
    const values = rows.map((row) => row.cells[index]).filter((value) => value != null);
    const all = (test: (value: unknown) => boolean) => values.length > 0 && values.every(test);
    const type = types[index] ?? "";
    const isNumeric = NUMERIC_TYPE.test(type) || all(isJsonNumber);
    // JSON has no type for times, so a topic without a schema has them as text.
    const isTime = isNumeric
      ? MILLISECONDS_NAME.test(name)
      : TIME_TYPE.test(type) || all((value) => timeOf(value) !== null);
    return { index, name, kind: isTime ? "time" : isNumeric ? "number" : "text", isNumeric };
  });
}

function uniqueNames(names: string[]): string[] {
  const taken = new Set(names);
  return names.map((name, index) => {
    if (names.indexOf(name) === index) return name;
    let number = 2;
    while (taken.has(`${name}_${number}`)) number++;
    taken.add(`${name}_${number}`);
    return `${name}_${number}`;
  });
}

/** Returns a value as the table shows it. Numbers keep their digits. */
export const textOf = (value: unknown) => (typeof value === "string" ? value : stringify(value));

/** Returns null for NULL, NaN and the infinities, which cannot be drawn. */
export function numberOf(value: unknown): number | null {
  const number = value == null ? NaN : Number(textOf(value));
  return Number.isFinite(number) ? number : null;
}

/** Returns milliseconds since 1970. A time without a zone is in UTC. */
export function timeOf(value: unknown): number | null {
  if (isJsonNumber(value)) return Math.abs(numberOf(value) ?? Infinity) < 1e14 ? numberOf(value) : null;
  const match = typeof value === "string" && ISO_TIME.exec(value);
  if (!match) return null;
  const [, date, clock = "00:00", hours = "+00", minutes = "00"] = match;
  const milliseconds = Date.parse(`${date}T${clock}${hours}:${minutes}`);
  return Number.isNaN(milliseconds) ? null : milliseconds;
}
