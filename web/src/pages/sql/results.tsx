import { Code } from "../../components/code";
import { Card, Notice } from "../../components/layout";
import { Table } from "../../components/table";
import { count, counted } from "../../lib/format";
import { stringify } from "../../lib/json";
import { type Losses, LossNotices, type Task, Tasks } from "./progress";
import { type Entity, type Relation, type Result, type Rows, ROWS_MAX } from "./statements";

const cell = (value: unknown) =>
  value == null ? (
    <i class="muted">null</i>
  ) : (
    <code class="cell">{typeof value === "string" ? value : stringify(value)}</code>
  );

export const ResultView = ({ result }: { result: Result }) =>
  "entity" in result ? <EntityView entity={result.entity} /> : <RowsView {...result} />;

function RowsView({ columns, rows, total, isPush, warnings }: Rows) {
  const note = [isPush && "newest first", total > ROWS_MAX && `the last ${count(ROWS_MAX)} are kept`]
    .filter(Boolean)
    .join("; ");
  return (
    <Card title={counted(total, "row")} aside={<span class="muted">{note}</span>}>
      {warnings.map(({ message }) => (
        <Notice tone="warning">{message}</Notice>
      ))}
      <Table
        rows={isPush ? rows.toReversed() : rows}
        empty="No rows."
        columns={columns.map((title, index) => ({ title, cell: (row: unknown[]) => cell(row[index]) }))}
      />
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
  if (commandStatus) return <Notice tone="good">{commandStatus.message}</Notice>;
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
      <Notice tone="warning">
        {(warnings as { message: string }[] | undefined)?.map((warning) => warning.message).join(" ")}
      </Notice>
    </Card>
  );
}
