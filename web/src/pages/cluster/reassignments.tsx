import { useState } from "preact/hooks";
import { Action, type Preview } from "../../components/action";
import { type Fields, Input, Select } from "../../components/fields";
import { Card, Header, Loaded, Notice, TopicLink } from "../../components/layout";
import { Table } from "../../components/table";
import { get, request, useQuery, withParams } from "../../lib/api";
import { bytes, counted, sum } from "../../lib/format";
import type { MoveRow, MovesCancelled, MovesStarted, RunningMove } from "../../lib/responses";

const GOALS = {
  balance: "Balance bytes, traffic and leaders",
  balance_leaders: "Balance leaders only",
  drain: "Move all replicas off a broker",
  replication_factor: "Change the replication factor",
};

async function plan({ goal, number, topic, throttle }: Fields): Promise<Preview> {
  const moves = await get<MoveRow[]>(withParams("reassignments/plan", { goal, number, topic }));
  if (!moves.length) return { content: <p>The replicas are already assigned as requested.</p> };
  const dropped = moves.filter((move) => move.replicas.length < move.before.length).length;
  return {
    destructive: dropped > 0,
    content: (
      <>
        <p>
          {counted(moves.length, "partition")} to change, {bytes(sum(moves.map((move) => move.bytes_to_copy)))} to copy.
        </p>
        <Notice tone="warning">
          {dropped > 0 &&
            `This deletes replicas of ${counted(dropped, "partition")}. Their records then survive the loss of fewer brokers.`}
        </Notice>
        <Table
          rows={moves}
          columns={[
            { title: "Partition", cell: (move) => `${move.topic}-${move.partition}` },
            { title: "Replicas", cell: (move) => `${move.before.join(", ")} → ${move.replicas.join(", ")}` },
            { title: "To copy", numeric: true, cell: (move) => bytes(move.bytes_to_copy) },
            { title: "Reason", cell: (move) => move.reason },
          ]}
        />
      </>
    ),
    async apply() {
      const { started, warnings } = await request<MovesStarted>("POST", "reassignments", {
        partitions: moves.map(({ topic, partition, replicas }) => ({ topic, partition, replicas })),
        throttle: throttle ? Number(throttle) * 2 ** 20 : undefined,
      });
      const message = [`Started ${counted(started, "reassignment")}.`, ...warnings.slice(0, 3)].join(" ");
      if (started < moves.length) throw new Error(message);
      return message;
    },
  };
}

function PlanFields() {
  const [goal, setGoal] = useState("balance");
  return (
    <>
      <Select label="Goal" name="goal" options={GOALS} onSelect={setGoal} />
      {goal === "drain" && <Input label="Broker" name="number" type="number" min={0} required />}
      {goal === "replication_factor" && (
        <Input label="Replication factor" name="number" type="number" min={1} required />
      )}
      <Input label="Topic" name="topic" placeholder="All topics" />
      <Input
        label="Throttle in MiB/s"
        name="throttle"
        type="number"
        min={1}
        placeholder="None"
        hint="Remove the throttle when the reassignment has completed."
      />
    </>
  );
}

async function cancel() {
  const { cancelled, warnings } = await request<MovesCancelled>("DELETE", "reassignments");
  return [`Cancelled ${counted(cancelled, "reassignment")} and removed the throttle.`, ...warnings].join(" ");
}

export function Reassignments() {
  const query = useQuery<RunningMove[]>("reassignments");
  return (
    <>
      <Header title="Reassignments">
        <Action
          id="reassignment.cancel"
          label={query.data?.length ? "Cancel all" : "Remove throttle"}
          confirm="Confirm"
          apply={cancel}
        >
          <p>
            Partitions that are still moving return to their previous replicas, and the replication throttle is removed.
          </p>
        </Action>
        <Action id="reassignment.start" label="Reassign partitions" tone="primary" confirm="Start" preview={plan}>
          <PlanFields />
        </Action>
      </Header>
      <Card>
        <Loaded query={query}>
          {(moves) => (
            <Table
              rows={moves}
              empty="No reassignment is in progress."
              columns={[
                { title: "Topic", cell: (move) => <TopicLink name={move.topic} /> },
                { title: "Partition", numeric: true, cell: (move) => move.partition },
                { title: "Adding", cell: (move) => move.adding.join(", ") },
                { title: "Removing", cell: (move) => move.removing.join(", ") },
                {
                  title: "Copied",
                  cell: (move) => (
                    <>
                      <progress aria-label="Copied" value={move.bytes_copied} max={move.bytes_to_copy || 1} />{" "}
                      {bytes(move.bytes_copied)} of {bytes(move.bytes_to_copy)}
                    </>
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
