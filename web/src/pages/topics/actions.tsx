import { Action, type Preview } from "../../components/action";
import { type Fields, Input, optionalNumber } from "../../components/fields";
import { Loaded, Notice } from "../../components/layout";
import { Losses } from "../../components/losses";
import { PositionFields, positionOf } from "../../components/position";
import { Table } from "../../components/table";
import { path, request, useQuery, withParams } from "../../lib/api";
import { bytes, count, counted, sum } from "../../lib/format";
import type { GroupSummary, Listing, Loss, TopicSummary, Trimmed } from "../../lib/responses";
import { href, navigate } from "../../lib/router";

export function Trim({ topic }: { topic: string }) {
  const target = path`topics/${topic}/trim`;
  async function preview(fields: Fields): Promise<Preview> {
    const rows = await request<Trimmed[]>("POST", target, {
      before: positionOf(fields),
      partition: optionalNumber(fields.partition),
      dry_run: true,
    });
    if (!rows.length) return { content: <p>There are no records before this position.</p> };
    return {
      content: (
        <Table
          rows={rows}
          columns={[
            { title: "Partition", cell: (row) => row.partition },
            { title: "Start offset", numeric: true, cell: (row) => count(row.before) },
            { title: "New start offset", numeric: true, cell: (row) => count(row.after) },
            { title: "Offsets to delete", numeric: true, cell: (row) => count(row.records) },
          ]}
        />
      ),
      async apply() {
        // These are the offsets of the preview: records that were produced since then stay.
        await request("POST", target, { before: Object.fromEntries(rows.map((row) => [row.partition, row.after])) });
        return `Deleted the records of ${counted(Number(sum(rows.map((row) => row.records))), "offset")}.`;
      },
    };
  }
  return (
    <Action id="topic.trim" label="Trim" title={`Trim ${topic}`} confirm="Delete records" destructive preview={preview}>
      <PositionFields label="Delete the records before" kinds={["time", "offset", "back", "end"]} />
      <Input label="Partition" name="partition" type="number" min={0} placeholder="All partitions" />
    </Action>
  );
}

export function DeleteTopic({ topic }: { topic: TopicSummary }) {
  async function apply({ name }: Fields) {
    if (name !== topic.name) throw new Error(`Enter ${topic.name} to confirm.`);
    await request("DELETE", path`topics/${name}`);
    navigate(href(["topics"]));
    return `Deleted topic ${name}.`;
  }
  return (
    <Action
      id="topic.delete"
      label="Delete"
      title={`Delete ${topic.name}`}
      confirm="Delete topic"
      tone="danger"
      apply={apply}
    >
      <p>
        This permanently deletes all records: {counted(topic.records, "offset")} in{" "}
        {counted(topic.partitions, "partition")} ({bytes(topic.size)}).
      </p>
      <AffectedGroups topic={topic.name} />
      <Input label="Name of the topic" name="name" required />
    </Action>
  );
}

function describeConsumer({ name, type, members, topics, unknown }: GroupSummary, topic: string): string {
  const facts = [counted(members, "member")];
  if (type === "share") {
    const backlog = topics.find((row) => row.topic === topic)?.lag ?? 0;
    facts.push(`a backlog of ${unknown ? "at least " : ""}${counted(backlog, "offset")}`);
  }
  return `${name} (${facts.join(", ")})`;
}

function AffectedGroups({ topic }: { topic: string }) {
  return (
    <Loaded query={useQuery<Listing<GroupSummary>>(withParams("groups", { topic, sort: "-members", size: 5 }))}>
      {({ rows, total }) => (
        <Notice tone="warning">
          {total > 0 &&
            `It is consumed by ${counted(total, "group")}: ${rows.map((group) => describeConsumer(group, topic)).join(", ")}${total > rows.length ? " and others" : ""}.`}
        </Notice>
      )}
    </Loaded>
  );
}

export function AddPartitions({ topic }: { topic: TopicSummary }) {
  const target = path`topics/${topic.name}/partitions`;
  async function preview(fields: Fields): Promise<Preview> {
    const change = { count: Number(fields.count) };
    const losses = await request<Loss[]>("POST", `${target}/preview`, change);
    return {
      content: losses.length > 0 && <Losses losses={losses} />,
      apply: () => request("POST", target, change).then(() => `${topic.name} now has ${change.count} partitions.`),
    };
  }
  return (
    <Action
      id="topic.add-partitions"
      label="Add partitions"
      previewLabel="Add"
      confirm="Add anyway"
      destructive
      preview={preview}
    >
      <Input
        label="New partition count"
        name="count"
        type="number"
        min={topic.partitions + 1}
        required
        hint="This cannot be undone, and changes the partition to which a key is written."
      />
    </Action>
  );
}
