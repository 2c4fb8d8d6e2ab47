import { Chart } from "../../components/chart";
import { Configuration } from "../../components/config";
import { Card, Header, Loaded, Stats, Tabs, TopicLink } from "../../components/layout";
import { type Column, LocalList, Table } from "../../components/table";
import { path, useQuery } from "../../lib/api";
import { compact, count, countOrUnknown, UNKNOWN } from "../../lib/format";
import type { GroupDescription, GroupDetail, GroupMember, GroupPartition } from "../../lib/responses";
import { href } from "../../lib/router";
import { DeleteGroup, ResetOffsets } from "./actions";
import { DeadLetters, waitingText } from "./dead-letters";
import { termsOf } from "./terms";

/** The group settings that apply to each type. A classic group has none. */
const SETTINGS: Record<string, RegExp> = { consumer: /^consumer\./, share: /^(share|errors)\./, streams: /^streams\./ };
const OWNER: Column<GroupPartition> = { title: "Member", cell: (row) => row.client_id ?? UNKNOWN };
const IN_FLIGHT: Column<GroupPartition> = {
  title: "In flight",
  numeric: true,
  cell: (row) => countOrUnknown(row.in_flight),
};
const TASKS: Column<GroupMember>[] = [
  { title: "Active tasks", cell: (row) => row.active_tasks.join(", ") },
  { title: "Standby tasks", cell: (row) => row.standby_tasks.join(", ") },
  { title: "Warm-up tasks", cell: (row) => row.warmup_tasks.join(", ") },
];

export function GroupPage({ name }: { name: string }) {
  const query = useQuery<GroupDetail>(path`groups/${name}`);
  const group = query.data?.group;
  return (
    <>
      <Header parent="Groups" title={name} badge={group?.state}>
        {group && (
          <>
            <DeleteGroup {...group} />
            <ResetOffsets {...group} />
          </>
        )}
      </Header>
      <Loaded query={query}>{(detail) => <Sections {...detail} />}</Loaded>
    </>
  );
}

function Sections({ group, lag }: GroupDetail) {
  const isShare = group.type === "share";
  const hasDeadLetterTopic = group.dead_letters.length > 0;
  const terms = termsOf(group.type);
  const isPartial = group.partitions.some((row) => row.lag === null && (isShare || row.committed !== null));
  const names = SETTINGS[group.type];
  const settings = <Configuration kind="group" source={path`groups/${group.group}/config`} names={names} />;
  return (
    <>
      <Stats
        values={{
          [terms.lag]: (isPartial ? "≥ " : "") + count(group.lag),
          ...(isShare && { "In flight": countOrUnknown(group.in_flight) }),
          ...(hasDeadLetterTopic && { "Dead letters": waitingText(group.dead_letters) }),
          ...(group.delayed !== null && { Delayed: count(group.delayed) }),
          ...(group.waiting_retries !== null && { "Waiting retries": count(group.waiting_retries) }),
          Members: group.members.length,
          Protocol: group.type,
          Assignor: group.assignor || UNKNOWN,
          Coordinator: `Broker ${group.coordinator}`,
        }}
      />
      <Chart title={terms.lag} series={lag} format={compact} />
      <Tabs
        tabs={{
          offsets: ["Offsets", <Offsets {...group} />],
          members: ["Members", <Members {...group} />],
          ...(hasDeadLetterTopic && { "dead-letters": ["Dead letters", <DeadLetters group={group.group} />] }),
          ...(names && { config: ["Configuration", settings] }),
        }}
      />
    </>
  );
}

const Offsets = ({ type, partitions }: GroupDescription) => (
  <LocalList
    rows={partitions}
    text={(row) => `${row.topic}-${row.partition}`}
    empty={`No ${termsOf(type).state}.`}
    columns={[
      { title: "Topic", cell: (row) => <TopicLink name={row.topic} /> },
      { title: "Partition", numeric: true, cell: (row) => row.partition },
      ...(type === "share" ? [] : [OWNER]),
      {
        title: termsOf(type).position,
        numeric: true,
        cell: (row) =>
          row.committed === null ? (
            UNKNOWN
          ) : (
            <a
              href={href(["topics", row.topic], {
                from: "offset",
                at: String(row.committed),
                partition: row.partition,
              })}
            >
              {count(row.committed)}
            </a>
          ),
      },
      { title: "End offset", numeric: true, cell: (row) => count(row.end) },
      {
        title: termsOf(type).lag,
        numeric: true,
        cell: (row) => <span class={row.lag ? "behind" : undefined}>{count(row.lag)}</span>,
      },
      ...(type === "share" ? [IN_FLIGHT] : []),
    ]}
  />
);

const Members = ({ type, members }: GroupDescription) => (
  <Card>
    <Table
      rows={members}
      empty="No active members."
      columns={[
        { title: "Client", cell: (row) => row.client_id },
        { title: "Host", cell: (row) => row.host },
        { title: "Member", cell: (row) => <code>{row.instance_id ?? row.member_id}</code> },
        { title: "Assignment", cell: (row) => row.partitions.join(", ") },
        ...(type === "streams" ? TASKS : []),
      ]}
    />
  </Card>
);
