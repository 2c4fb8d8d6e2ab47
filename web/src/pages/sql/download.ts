/** A result as a file. Numbers have the digits that the server sent. */

import { stringify } from "../../lib/json";
import { NUMBER, type ResultColumn, textOf } from "./columns";
import type { Row, Rows } from "./run";

/** Text that a spreadsheet would evaluate or round, and text that begins with the escape: see `records/export.py`. */
const INTERPRETED = /^([\t\r\n']|\s*[=+\-@＝＋－＠]|\s*[\d.]{16,}\s*$)/;
const DELETED = "_deleted";

export type Format = "csv" | "jsonl";

/** The name of the file says if it lacks rows, or may lack some. */
export function download(result: Rows, columns: ResultColumn[], format: Format) {
  const { rows, total, isPush, state, warnings } = result;
  const cut = total > rows.length ? `-${isPush ? "last" : "first"}-${rows.length}-of-${total}` : "";
  const doubt = state !== "complete" || warnings.length ? "-incomplete" : "";
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob((format === "csv" ? csvLines : jsonLines)(columns, rows)));
  link.download = `result${cut}${doubt}.${format}`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Returns the names and the values. With a tombstone among the rows, a last column says which rows are deleted. */
function tableOf(columns: ResultColumn[], rows: Row[]): [string[], unknown[][]] {
  const names = columns.map(({ name }) => name);
  const values = ({ cells }: Row) => columns.map((column) => exactValue(cells[column.index] ?? null, column));
  if (!rows.some((row) => row.isDeleted)) return [names, rows.map(values)];
  return [[...names, DELETED], rows.map((row) => [...values(row), row.isDeleted])];
}

/** A decimal can arrive as text. */
const exactValue = (value: unknown, { isNumeric }: ResultColumn) =>
  isNumeric && typeof value === "string" && NUMBER.test(value) ? JSON.rawJSON(value) : value;

function jsonLines(columns: ResultColumn[], rows: Row[]): string[] {
  const [names, values] = tableOf(columns, rows);
  // An object would move the names that are integers to the front.
  return values.map((row) => `{${row.map((value, index) => `${stringify(names[index])}:${stringify(value)}`)}}\n`);
}

function csvLines(columns: ResultColumn[], rows: Row[]): string[] {
  const [names, values] = tableOf(columns, rows);
  return [names, ...values].map((row) => `${row.map(csvCell).join(",")}\r\n`);
}

/** NULL is an empty cell, and the empty string a pair of quotes. */
function csvCell(value: unknown): string {
  if (value === null) return "";
  const text = typeof value === "string" && INTERPRETED.test(value) ? `'${value}` : textOf(value);
  return !text || /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
