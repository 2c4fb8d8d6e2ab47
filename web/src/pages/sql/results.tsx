import { useMemo } from "preact/hooks";
import { Code } from "../../components/code";
import { Card, Notice } from "../../components/layout";
import { Table } from "../../components/table";
import { count, counted } from "../../lib/format";
import { stringify } from "../../lib/json";
import { setParams, useRoute } from "../../lib/router";
import type { Entity, Relation } from "./catalog";
import { ResultChart } from "./chart";
import { columnsOf, textOf } from "./columns";
import { download } from "./download";
import { type Losses, LossNotices, type Task, Tasks } from "./progress";
import type { Printed, Result, Row, Rows } from "./run";

const VIEWS = { "": "Table", line: "Line chart", bar: "Bar chart" };

const cell = (value: unknown) =>
  value == null ? <i class="muted">null</i> : <code class="cell">{textOf(value)}</code>;

const DELETED = { title: "", cell: (row: Row) => row.isDeleted && <i class="muted">deleted</i> };

export function Results({ results }: { results: Result[] }) {
  let queries = 0;
  return results.map((result) => {
    if ("warning" in result) return <Notice tone="warning">{result.warning}</Notice>;
    if ("entity" in result) return <EntityView entity={result.entity} />;
    return "lines" in result ? <PrintedView {...result} /> : <RowsView result={result} number={++queries} />;
  });
}

const PrintedView = ({ statement, lines, total }: Printed) => (
  <Card
    title={statement.replace(/\s*;$/, "")}
    aside={total > lines.length && <span class="muted">the last {count(lines.length)} are kept</span>}
  >
    {lines.length ? <Code text={lines.join("\n")} json={false} /> : <p class="empty">No records yet.</p>}
  </Card>
);

/** The view and the axes are in the URL: `view` and `x` for the script's first query, `view2` for its second. */
function RowsView({ result, number }: { result: Rows; number: number }) {
  const { rows, total, isPush, state, warnings } = result;
  const { params } = useRoute();
  const param = (name: string) => (number > 1 ? `${name}${number}` : name);
  const choose = (choice: object) =>
    setParams(Object.fromEntries(Object.entries(choice).map(([name, value]) => [param(name), value])));
  const [view, x, y, split] = ["view", "x", "y", "split"].map((name) => params[param(name)]);
  const shape = view === "line" || view === "bar" ? view : undefined;
  const columns = useMemo(() => columnsOf(result), [result]);
  const remark = state === "interrupted" ? "may be incomplete" : isPush && !shape && "newest first";
  const tools = (
    <>
      {remark && <span class="muted">{remark}</span>}
      <div class="segments" role="group" aria-label="View">
        {Object.entries(VIEWS).map(([value, label]) => (
          <button aria-pressed={value === (shape ?? "")} onClick={() => choose({ view: value })}>
            {label}
          </button>
        ))}
      </div>
      <div class="segments" role="group" aria-label="Download">
        <button aria-label="Download CSV" onClick={() => download(result, columns, "csv")}>
          ↓ CSV
        </button>
        <button aria-label="Download JSON Lines" onClick={() => download(result, columns, "jsonl")}>
          ↓ JSON Lines
        </button>
      </div>
    </>
  );
  return (
    <Card title={counted(total, "row")} aside={tools}>
      {warnings.map(({ message }) => (
        <Notice tone="warning">{message}</Notice>
      ))}
      <Notice tone="warning">
        {total > rows.length &&
          `The table, charts and downloads have only the ${isPush ? "last" : "first"} ${count(rows.length)} rows.`}
      </Notice>
      {shape ? (
        <ResultChart result={result} columns={columns} shape={shape} choice={{ x, y, split }} onChoose={choose} />
      ) : (
        <Table
          rows={isPush ? rows.toReversed() : rows}
          empty="No rows."
          columns={[
            ...columns.map(({ index, isNumeric }) => ({
              title: result.columns[index]!,
              numeric: isNumeric,
              cell: (row: Row) => cell(row.cells[index]),
            })),
            ...(rows.some((row) => row.isDeleted) ? [DELETED] : []),
          ]}
        />
      )}
    </Card>
  );
}

function EntityView({ entity: { "@type": _, statementText, warnings, ...fields } }: { entity: Entity }) {
  const { commandStatus, sourceDescription, queryDescription, message } = fields as {
    commandStatus?: { message: string };
    sourceDescription?: Relation;
    queryDescription?: Losses & { executionPlan: string; tasksMetadata?: Task[] };
    message?: string;
  };
  const warning = (warnings as { message: string }[] | undefined)?.map(({ message }) => message).join(" ");
  if (commandStatus) {
    return (
      <>
        <Notice tone="good">{commandStatus.message}</Notice>
        <Notice tone="warning">{warning}</Notice>
      </>
    );
  }
  if (message) return <Notice tone="warning">{message}</Notice>;
  const values = Object.values(fields);
  const rows =
    sourceDescription?.fields.map(({ name, schema }) => ({ name, type: schema.type })) ??
    (values.length === 1 ? values[0] : undefined);
  return (
    <Card title={String(statementText ?? "Result").replace(/\s*;$/, "")}>
      {queryDescription && <LossNotices {...queryDescription} />}
      {queryDescription?.tasksMetadata?.length ? <Tasks tasks={queryDescription.tasksMetadata} /> : null}
      {Array.isArray(rows) ? (
        <Table<Entity>
          rows={rows}
          columns={Object.keys(rows[0] ?? {}).map((title) => ({ title, cell: (row) => cell(row[title]) }))}
        />
      ) : (
        <Code text={queryDescription?.executionPlan ?? stringify(fields)} json={!queryDescription} />
      )}
      <Notice tone="warning">{warning}</Notice>
    </Card>
  );
}
