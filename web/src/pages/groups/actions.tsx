import { Action, type Preview } from "../../components/action";
import { type Fields, Input } from "../../components/fields";
import { Notice } from "../../components/layout";
import { PositionFields, positionOf } from "../../components/position";
import { Table } from "../../components/table";
import { path, request } from "../../lib/api";
import { count, counted, sum } from "../../lib/format";
import type { GroupDescription, OffsetReset, SeekRow } from "../../lib/responses";
import { href, navigate } from "../../lib/router";
import { termsOf } from "./terms";

const ActiveMembers = ({ number }: { number: number }) => (
  <Notice tone="warning">
    {number > 0 && `The group has ${counted(number, "active member")}. Stop its consumers first.`}
  </Notice>
);

/** Says what the consumers will miss, and what they will read twice. */
function Movement({ rows }: { rows: SeekRow[] }) {
  const changes = rows.map((row) => row.change ?? 0);
  const skipped = Number(sum(changes.filter((change) => change > 0)));
  const repeated = -Number(sum(changes.filter((change) => change < 0)));
  return (
    <>
      <Notice tone="warning">
        {skipped > 0 && `The group will never read the records of ${counted(skipped, "offset")}.`}
      </Notice>
      {repeated > 0 && <p>The group will read the records of {counted(repeated, "offset")} again.</p>}
    </>
  );
}

export function ResetOffsets({ group, type, members }: GroupDescription) {
  const target = path`groups/${group}/reset`;
  async function preview(fields: Fields): Promise<Preview> {
    const topics = fields.topics?.split(/[\s,]+/).filter(Boolean);
    const { rows, warnings } = await request<OffsetReset>("POST", target, {
      to: positionOf(fields),
      to_group: fields.group,
      topics,
      dry_run: true,
    });
    // A share group also forgets its acknowledgements after a start offset that does not move.
    const changed = rows.filter((row) => type === "share" || row.change !== 0);
    async function apply() {
      await request("POST", target, {
        offsets: changed.map(({ topic, partition, after }) => ({ topic, partition, offset: after })),
      });
      return `Reset ${counted(changed.length, "offset")}.`;
    }
    const content = (
      <>
        <Notice tone="warning">{warnings.join(" ")}</Notice>
        <Movement rows={changed} />
        {type === "share" && (
          <p>All records from the new start offsets on are delivered, even those accepted before.</p>
        )}
        <Table
          rows={changed}
          empty="All offsets are already at the target."
          columns={[
            { title: "Partition", cell: (row) => `${row.topic}-${row.partition}` },
            { title: "Before", numeric: true, cell: (row) => count(row.before) },
            { title: "After", numeric: true, cell: (row) => count(row.after) },
            {
              title: "Change (offsets)",
              numeric: true,
              cell: (row) => `${(row.change ?? 0) > 0 ? "+" : ""}${count(row.change)}`,
            },
          ]}
        />
      </>
    );
    return { content, apply: changed.length ? apply : undefined };
  }
  return (
    <Action id="group.reset" label="Reset offsets" confirm="Reset" tone="primary" destructive preview={preview}>
      <ActiveMembers number={members.length} />
      <PositionFields label="Reset to" kinds={["start", "end", "time", "offset", "back", "group"]} />
      <Input
        label="Topics"
        name="topics"
        placeholder="All with committed offsets"
        hint="TOPIC or TOPIC:PARTITION, separated by commas."
      />
    </Action>
  );
}

export function DeleteGroup({ group, type, members, partitions }: GroupDescription) {
  const terms = termsOf(type);
  const committed = partitions.filter((row) => row.committed !== null);
  async function apply() {
    await request("DELETE", path`groups/${group}`);
    navigate(href(["groups"]));
    return `Deleted group ${group}.`;
  }
  return (
    <Action
      id="group.delete"
      label="Delete"
      title={`Delete ${group}`}
      confirm="Delete group"
      tone="danger"
      apply={apply}
    >
      <ActiveMembers number={members.length} />
      <p>
        This permanently deletes the {terms.state} of {counted(committed.length, "partition")}. Consumers that join the
        group later start where their <code>{terms.reset}</code> says: they skip the lag, or read everything again.
      </p>
      <div class="preview">
        <Table
          rows={committed}
          empty="No committed offsets."
          columns={[
            { title: "Partition", cell: (row) => `${row.topic}-${row.partition}` },
            { title: terms.position, numeric: true, cell: (row) => count(row.committed) },
            { title: terms.lag, numeric: true, cell: (row) => count(row.lag) },
          ]}
        />
      </div>
    </Action>
  );
}
