import { Configuration } from "../../components/config";
import { Card, Header, Loaded, State, Tabs } from "../../components/layout";
import { Table } from "../../components/table";
import { path, useQuery } from "../../lib/api";
import { bytes, count, UNKNOWN } from "../../lib/format";
import type { BrokerList, LogDirRow } from "../../lib/responses";
import { href } from "../../lib/router";
import { PartitionList } from "./partitions";

const brokerLink = (id: number) => <a href={href(["brokers", id])}>Broker {id}</a>;

function diskUsage({ total_bytes: total, usable_bytes: usable }: LogDirRow) {
  if (total === null || usable === null) return UNKNOWN;
  return (
    <>
      <progress aria-label="Disk usage" value={total - usable} max={total} /> {bytes(usable)} free of {bytes(total)}
    </>
  );
}

export function Brokers() {
  const query = useQuery<BrokerList>("brokers");
  return (
    <>
      <Header title="Brokers" />
      <Loaded query={query}>
        {({ brokers, directories }) => (
          <>
            <Card>
              <Table
                rows={brokers}
                columns={[
                  {
                    title: "Broker",
                    cell: (row) => (
                      <>
                        {brokerLink(row.node_id)} {row.controller && <State value="controller" />}
                      </>
                    ),
                  },
                  { title: "State", cell: (row) => <State value={row.fenced ? "fenced" : "running"} /> },
                  {
                    title: "Address",
                    cell: (row) => (
                      <code>
                        {row.host}:{row.port}
                      </code>
                    ),
                  },
                  { title: "Rack", cell: (row) => row.rack ?? UNKNOWN },
                  { title: "Leaders", numeric: true, cell: (row) => count(row.leaders) },
                  { title: "Replicas", numeric: true, cell: (row) => count(row.replicas) },
                  { title: "Out of sync", numeric: true, cell: (row) => count(row.behind) },
                ]}
              />
            </Card>
            <Card title="Log directories">
              <Table
                rows={directories}
                columns={[
                  { title: "Broker", cell: (row) => brokerLink(row.broker) },
                  { title: "Directory", cell: (row) => <code>{row.directory}</code> },
                  { title: "Disk", cell: (row) => (row.error ? <span class="bad">{row.error}</span> : diskUsage(row)) },
                  { title: "Partitions", numeric: true, cell: (row) => count(row.partitions) },
                  { title: "Size", numeric: true, cell: (row) => bytes(row.size) },
                ]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </>
  );
}

export const BrokerPage = ({ name }: { name: string }) => (
  <>
    <Header parent="Brokers" title={`Broker ${name}`} />
    <Tabs
      tabs={{
        config: ["Configuration", <Configuration kind="broker" source={path`brokers/${name}/config`} />],
        partitions: ["Partitions", <PartitionList broker={name} />],
      }}
    />
  </>
);
