import { Header, TopicLink } from "../../components/layout";
import { ServerList } from "../../components/table";
import { bytes, count, UNKNOWN } from "../../lib/format";
import type { Long } from "../../lib/json";
import type { TieredPartition } from "../../lib/responses";

const offsets = (start: Long | null, end: Long | null) =>
  start === null || end === null ? UNKNOWN : start >= end ? "none" : `${count(start)} to ${count(BigInt(end) - 1n)}`;

export const Tiers = () => (
  <>
    <Header title="Storage tiers" />
    <ServerList<TieredPartition>
      source="tiers"
      empty="No topic uses tiered storage (remote.storage.enable=true)."
      rowKey={(row) => `${row.topic}-${row.partition}`}
      columns={[
        {
          title: "Topic",
          sort: "topic",
          cell: (row) => (
            <>
              <TopicLink name={row.topic} />
              {row.error && <div class="bad">{row.error}</div>}
            </>
          ),
        },
        { title: "Partition", numeric: true, cell: (row) => row.partition },
        {
          title: "Uploaded",
          cell: (row) => (
            <progress
              aria-label="Uploaded"
              value={Number(row.remote_end ?? row.start) - Number(row.start)}
              max={Number(row.end) - Number(row.start) || 1}
            />
          ),
        },
        { title: "Remote offsets", numeric: true, cell: (row) => offsets(row.start, row.remote_end) },
        { title: "Remote size", sort: "remote_size", numeric: true, cell: (row) => bytes(row.remote_size) },
        { title: "Local offsets", numeric: true, cell: (row) => offsets(row.local_start, row.end) },
        { title: "Local size", sort: "local_size", numeric: true, cell: (row) => bytes(row.local_size) },
      ]}
    />
  </>
);
