import { GroupLink, Header, State, TopicLink } from "../../components/layout";
import { type Column, ServerList } from "../../components/table";
import { count, countOrUnknown, rate } from "../../lib/format";
import type { GroupSummary } from "../../lib/responses";

const TOPICS_SHOWN = 3;

const topics = ({ topics }: GroupSummary) => (
  <span class="list">
    {topics.slice(0, TOPICS_SHOWN).map(({ topic }) => (
      <TopicLink name={topic} />
    ))}
    {topics.length > TOPICS_SHOWN && <span class="muted">and {topics.length - TOPICS_SHOWN} more</span>}
  </span>
);

export const GROUP_COLUMNS = {
  name: { title: "Group", sort: "name", cell: (row) => <GroupLink name={row.name} /> },
  type: { title: "Type", sort: "type", cell: (row) => row.type },
  state: { title: "State", sort: "state", cell: (row) => <State value={row.state} /> },
  topics: { title: "Topics", cell: topics },
  members: { title: "Members", sort: "members", numeric: true, cell: (row) => count(row.members) },
  rate: { title: "Offsets consumed", sort: "rate", numeric: true, cell: (row) => rate(row.rate) },
  lag: {
    title: "Lag (offsets)",
    sort: "lag",
    numeric: true,
    cell: (row) => (
      <span class={row.lag ? "behind" : undefined}>
        {row.unknown ? "≥ " : ""}
        {count(row.lag)}
      </span>
    ),
  },
  inFlight: {
    title: "In flight",
    sort: "in_flight",
    numeric: true,
    cell: (row) => row.type === "share" && countOrUnknown(row.in_flight),
  },
} satisfies Record<string, Column<GroupSummary>>;

export const GroupList = ({ topic }: { topic?: string }) => (
  <ServerList<GroupSummary>
    source="groups"
    filters={{ topic }}
    columns={Object.values(GROUP_COLUMNS)}
    rowKey={(row) => row.name}
    empty={topic ? "No group has committed offsets for this topic." : "No consumer groups yet."}
  />
);

export const Groups = () => (
  <>
    <Header title="Consumer groups" />
    <GroupList />
  </>
);
