/** What Connect has found in a connector's database, with the SQL that fixes it. */

import { useEffect, useRef } from "preact/hooks";
import { Code } from "../../components/code";
import { Copy } from "../../components/copy";
import { Notice } from "../../components/layout";
import { ApiError, request } from "../../lib/api";

export interface Finding {
  severity: "error" | "warning";
  problem: string;
  sql: string;
}

export const isError = (finding: Finding) => finding.severity === "error";

/** Returns no findings if the worker is Apache Kafka's, which does not have the route. */
export async function checkSystem(plugin: string, config: object): Promise<Finding[]> {
  try {
    return (await request<{ findings: Finding[] }>("PUT", `${plugin}/check`, config)).findings;
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return [];
    throw error;
  }
}

export function Findings({ findings }: { findings: Finding[] }) {
  const section = useRef<HTMLElement>(null);
  // The form is longer than the window, and its buttons are always visible.
  useEffect(() => section.current?.scrollIntoView(), [findings]);
  if (!findings.length) return null;
  const script = findings.flatMap(({ sql }) => sql || []).join("\n");
  return (
    <section class="stack" aria-label="Findings" ref={section}>
      {findings.map((finding) => (
        <>
          <Notice tone={isError(finding) ? "bad" : "warning"}>{finding.problem}</Notice>
          {finding.sql && <Code text={finding.sql} json={false} />}
        </>
      ))}
      {script && (
        <div class="actions start">
          <Copy name="SQL" text={async () => script} />
        </div>
      )}
    </section>
  );
}
