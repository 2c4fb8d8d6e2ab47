/** Collects the results of a script. The console's server splits and runs it, with the code of `ottla sql`. */

import { stream } from "../../lib/api";
import { parseVerbatim } from "../../lib/json";
import type { Entity } from "./catalog";

const ROWS_MAX = 10_000;
const LINES_MAX = 1000;
const RENDER_MS = 100;

export interface Warning {
  message: string;
}

export interface Row {
  cells: unknown[];
  /** The row is the tombstone of its key. */
  isDeleted: boolean;
}

export interface Rows {
  columns: string[];
  types: string[];
  /** At most `ROWS_MAX` of `total` rows: the last ones of a push query, and else the first ones. */
  rows: Row[];
  total: number;
  isPush: boolean;
  /** `interrupted`: the script was stopped or has failed, and no later result shows that this one had ended. */
  state: "running" | "complete" | "interrupted";
  /** Why the result is incomplete or doubtful, so far. */
  warnings: Warning[];
}

export interface Printed {
  statement: string;
  /** The last `LINES_MAX` of `total` lines. */
  lines: string[];
  total: number;
}

export type Result = Rows | Printed | { entity: Entity } | { warning: string };

/** The server has stopped before a statement that would destroy data. */
export interface Question {
  statement: string;
  losses: string[];
  /** Sent back to continue with that statement. */
  progress: unknown;
}

type Message =
  | unknown[]
  | { tombstone: unknown[] }
  | { warnings: Warning[] }
  | { columns: string[]; types?: string[]; is_push: boolean }
  | { printing: string }
  | { line: string }
  | { entity: Entity }
  | { warning: string };

interface ScriptRun {
  sql: string;
  properties?: Record<string, string>;
  signal: AbortSignal;
  /** Resolves with true if the user agrees. */
  confirm: (question: Question) => Promise<boolean>;
  /** Gets all results so far whenever they change. */
  report?: (results: Result[]) => void;
}

/** Runs a script until its end, an error or an abort. Resolves with the question that was declined, if any. */
export async function runScript({ sql, properties, signal, confirm, report }: ScriptRun) {
  const results: Result[] = [];
  let timer: number | undefined;
  function flush() {
    clearTimeout(timer);
    timer = undefined;
    for (const result of results) {
      if ("rows" in result) result.rows = result.rows.slice(-ROWS_MAX);
      if ("lines" in result) result.lines = result.lines.slice(-LINES_MAX);
    }
    report?.(results.map((result) => ({ ...result, ...("rows" in result && { rows: [...result.rows] }) })));
  }
  async function runUntilQuestion(confirmed?: unknown) {
    let question: Question | undefined;
    await stream("sql/script", { sql, properties, confirmed }, signal, (text) => {
      const message = parseVerbatim<Message | { question: Question }>(text);
      if ("question" in message) question = message.question;
      else add(results, message);
      timer ??= setTimeout(flush, RENDER_MS);
    })
      .then(() => signal.aborted || endRows(results, "complete"))
      .finally(() => (endRows(results, "interrupted"), flush()));
    return question;
  }
  let question = await runUntilQuestion();
  while (question && !signal.aborted && (await confirm(question)) && !signal.aborted) {
    question = await runUntilQuestion(question.progress);
  }
  return question;
}

function add(results: Result[], message: Message) {
  const current = results.at(-1);
  if (Array.isArray(message)) addRow(current as Rows, { cells: message, isDeleted: false });
  else if ("tombstone" in message) addRow(current as Rows, { cells: message.tombstone, isDeleted: true });
  else if ("warnings" in message) (current as Rows).warnings = message.warnings;
  else if ("line" in message) addLine(current as Printed, message.line);
  else {
    endRows(results, "complete");
    if ("printing" in message) results.push({ statement: message.printing, lines: [], total: 0 });
    else if ("columns" in message) {
      const { columns, types = [], is_push: isPush } = message;
      results.push({ columns, types, isPush, state: "running", rows: [], total: 0, warnings: [] });
    } else results.push(message);
  }
}

function endRows(results: Result[], state: Rows["state"]) {
  const current = results.at(-1);
  if (current && "rows" in current && current.state === "running") current.state = state;
}

function addRow(result: Rows, row: Row) {
  if (result.isPush || result.rows.length < ROWS_MAX) result.rows.push(row);
  result.total++;
}

function addLine(result: Printed, line: string) {
  result.lines.push(line);
  result.total++;
}
