/** The queries of topics that the console offers. */

import type { About } from "../../lib/responses";

/** In quotes, a topic is not taken for a keyword, nor for a stream or table, whose names are in upper case. */
export const topicTable = (topic: string) => (/[a-z]/.test(topic) ? `"${topic}"` : `public."${topic}"`);

/** Without the extra for standard SQL, the SQL server can still read a topic. */
export const needsServer = ({ standard_sql, services }: About) => !standard_sql && services.includes("sql");

export const topicQuery = (topic: string, about: About) =>
  `SELECT * FROM ${needsServer(about) ? `TOPIC '${topic}'` : topicTable(topic)} LIMIT 100;`;

export interface Example {
  title: string;
  sql: string;
  view: "" | "line" | "bar";
}

export const examplesOf = (topic: string): Example[] => [
  {
    title: "The newest records",
    sql: `SELECT * FROM ${topicTable(topic)} ORDER BY _timestamp DESC LIMIT 100;`,
    view: "",
  },
  {
    title: "Records per minute",
    sql: `SELECT date_trunc('minute', _timestamp) AS minute, count(*) AS records\nFROM ${topicTable(topic)} GROUP BY 1 ORDER BY 1;`,
    view: "line",
  },
  {
    title: "The most frequent keys",
    sql: `SELECT _key, count(*) AS records FROM ${topicTable(topic)} GROUP BY 1 ORDER BY 2 DESC LIMIT 20;`,
    view: "bar",
  },
  { title: "The latest record of each key", sql: `SELECT * FROM latest."${topic}" LIMIT 100;`, view: "" },
];
