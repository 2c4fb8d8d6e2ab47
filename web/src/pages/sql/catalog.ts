/** What the SQL server lists: its streams, tables and functions. */

import { get, request } from "../../lib/api";
import type { About, Listing, TopicSummary } from "../../lib/responses";
import { needsServer, topicTable } from "./examples";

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

export const identifier = (name: string) =>
  /^[A-Z_][A-Z0-9_]*$/.test(name) ? name : `\`${name.replaceAll("`", "``")}\``;

/** Runs one statement that the page has composed. A user's text goes to `runScript`. */
export const execute = <T = Entity>(sql: string, signal?: AbortSignal) =>
  request<T[]>("POST", "sql/statements", { sql }, signal);

export async function loadCatalog(signal: AbortSignal, hasServer: boolean): Promise<Catalog> {
  const describe = (kind: string) => execute<{ sourceDescriptions: Relation[] }>(`DESCRIBE ${kind};`, signal);
  const [streams, tables, functions, topics] = await Promise.all([
    hasServer ? describe("STREAMS") : [],
    hasServer ? describe("TABLES") : [],
    hasServer ? execute<{ functions: { name: string }[] }>("SHOW FUNCTIONS;", signal) : [],
    get<Listing<TopicSummary>>("topics?size=1000", signal),
  ]);
  return {
    relations: [...streams, ...tables].flatMap((entity) => entity.sourceDescriptions),
    functions: functions.flatMap((entity) => entity.functions.map(({ name }) => name)),
    topics: topics.rows.map(({ name }) => name),
  };
}

/** Returns how to name the topic that a failed script has in the place of a stream or a table, or without quotes. */
export function topicAdvice(script: string, error: string, topics: string[], about: About): string | undefined {
  const unknown = error.match(/unknown stream or table '([^']+)'/)?.[1]?.toLowerCase();
  // A name with a dot or a hyphen is a syntax error, whose message does not have the whole name.
  const names = [...script.matchAll(/\b(?:FROM|JOIN)\s+(\w+[.-][\w.-]+)/gi)].map((match) => match[1]!.toLowerCase());
  const topic = topics.find((name) => name.toLowerCase() === unknown || names.includes(name.toLowerCase()));
  const isStreaming = needsServer(about) || /\b(EMIT|CREATE|INSERT)\b/i.test(script);
  return topic && `${topic} is a topic. Query it with FROM ${isStreaming ? `TOPIC '${topic}'` : topicTable(topic)}.`;
}
