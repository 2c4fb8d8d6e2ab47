/** Runs statements through ksqlDB's REST API. */

import { get, request, stream } from "../../lib/api";
import { parseVerbatim } from "../../lib/json";
import type { Listing, TopicSummary } from "../../lib/responses";

export const ROWS_MAX = 1000;
const RENDER_MS = 100;

export type Entity = Record<string, unknown>;

export interface Relation {
  name: string;
  type: string;
  topic: string;
  fields: { name: string; schema: { type: string } }[];
}

export interface Catalog {
  relations: Relation[];
  functions: string[];
  topics: string[];
}

export interface Rows {
  columns: string[];
  /** The last `ROWS_MAX` of `total` rows. */
  rows: unknown[][];
  total: number;
  isPush: boolean;
  /** Why the result is incomplete or doubtful, so far. */
  warnings: Warning[];
}

export interface Warning {
  message: string;
}

export type Result = Rows | { entity: Entity };

export const execute = <T = Entity>(sql: string, properties = {}, signal?: AbortSignal) =>
  request<T[]>("POST", "sql/statements", { sql, properties }, signal);

export async function loadCatalog(signal: AbortSignal): Promise<Catalog> {
  const describe = (kind: string) => execute<{ sourceDescriptions: Relation[] }>(`DESCRIBE ${kind};`, {}, signal);
  const [streams, tables, functions, topics] = await Promise.all([
    describe("STREAMS"),
    describe("TABLES"),
    execute<{ functions: { name: string }[] }>("SHOW FUNCTIONS;", {}, signal),
    get<Listing<TopicSummary>>("topics?size=1000", signal),
  ]);
  return {
    relations: [...streams, ...tables].flatMap((entity) => entity.sourceDescriptions),
    functions: functions.flatMap((entity) => entity.functions.map(({ name }) => name)),
    topics: topics.rows.map(({ name }) => name),
  };
}

/** Returns the topic that a failed script names in the place of a stream or a table. */
export function mistakenTopic(script: string, error: string, topics: string[]): string | undefined {
  const unknown = error.match(/unknown stream or table '([^']+)'/)?.[1]?.toLowerCase();
  // A name with a dot or a hyphen is a syntax error, whose message does not have the whole name.
  const names = [...script.matchAll(/\b(?:FROM|JOIN)\s+(\w+[.-][\w.-]+)/gi)].map((match) => match[1]!.toLowerCase());
  return topics.find((topic) => topic.toLowerCase() === unknown || names.includes(topic.toLowerCase()));
}

/** Splits a script at the semicolons outside of quotes and comments, and removes the comments before each statement. */
export function split(script: string): string[] {
  const statements = script.match(/(?:'[^']*'|"[^"]*"|`[^`]*`|--.*|\/\*[^]*?\*\/|[^;])+/g) ?? [];
  return statements
    .map((statement) => statement.replace(/^(?:\s|--.*|\/\*[^]*?\*\/)+/, "").trimEnd())
    .filter(Boolean)
    .map((statement) => `${statement}\n;`);
}

/** Runs the statements of a script in order, and reports all results so far whenever they change. */
export async function runScript(
  script: string,
  defaults: Record<string, string>,
  signal: AbortSignal,
  report: (results: Result[]) => void,
) {
  const properties = { ...defaults };
  const results: Result[] = [];
  for (const sql of split(script)) {
    if (signal.aborted) return;
    // The REST API has no session: the client sends the properties with each statement.
    const [, name, value] = sql.match(/^(?:SET|UNSET)\s+'([^']+)'\s*(?:=\s*'([^']*)'\s*)?;$/i) ?? [];
    if (name !== undefined) {
      if (value === undefined) delete properties[name];
      else properties[name] = value;
    } else if (/^SELECT\b/i.test(sql)) {
      const index = results.length;
      await runQuery(sql, properties, signal, (rows) => ((results[index] = rows), report([...results])));
    } else {
      results.push(...(await execute(sql, properties, signal)).map((entity) => ({ entity })));
      report([...results]);
    }
  }
}

async function runQuery(sql: string, properties: object, signal: AbortSignal, report: (rows: Rows) => void) {
  const result: Rows = {
    columns: [],
    rows: [],
    total: 0,
    warnings: [],
    isPush: /\bEMIT\s+(CHANGES|FINAL)\b/i.test(sql),
  };
  let timer: number | undefined;
  function flush() {
    clearTimeout(timer);
    timer = undefined;
    result.rows = result.rows.slice(-ROWS_MAX);
    if (result.columns.length) report({ ...result, rows: [...result.rows] });
  }
  await stream("sql/query", { sql, properties, warnings: true }, signal, (line) => {
    const message = parseVerbatim<unknown[] | { columnNames: string[] } | { warnings: Warning[] }>(line);
    if (Array.isArray(message)) {
      result.rows.push(message);
      result.total++;
    } else if ("warnings" in message) result.warnings = message.warnings;
    else result.columns = message.columnNames;
    timer ??= setTimeout(flush, RENDER_MS);
  }).finally(flush);
}
