import { useContext } from "preact/hooks";
import { Chart } from "../../components/chart";
import { Configuration } from "../../components/config";
import { Card, Header, Loaded, Stats, Tabs } from "../../components/layout";
import { Table } from "../../components/table";
import { AboutContext } from "../../lib/about";
import { path, useQuery } from "../../lib/api";
import { bytes, count, rate } from "../../lib/format";
import type { TopicDetail } from "../../lib/responses";
import { href } from "../../lib/router";
import { PARTITION_COLUMNS } from "../cluster/partitions";
import { GroupList } from "../groups/list";
import { LineageGraph } from "../lineage";
import { Produce } from "../records/produce";
import { RecordBrowser } from "../records/browser";
import { topicQuery } from "../sql/examples";
import { AddPartitions, DeleteTopic, Trim } from "./actions";
import { topicFault } from "./list";

export function TopicPage({ name }: { name: string }) {
  const query = useQuery<TopicDetail>(path`topics/${name}`);
  const topic = query.data?.topic;
  const about = useContext(AboutContext);
  return (
    <>
      <Header parent="Topics" title={name} badge={topic && topicFault(topic)}>
        {query.data?.state_of && <span class="muted">Holds the state of {query.data.state_of}</span>}
        {topic && (
          <a class="button" href={href(["sql"], { sql: topicQuery(name, about) })}>
            Query with SQL
          </a>
        )}
        {topic && !query.data?.state_of && (
          <>
            <Trim topic={name} />
            <DeleteTopic topic={topic} />
          </>
        )}
        {topic && <Produce topic={name} label="Produce" />}
      </Header>
      <Loaded query={query}>{(detail) => <Sections {...detail} />}</Loaded>
    </>
  );
}

function Sections({ topic, partitions, rate: history, state_of }: TopicDetail) {
  const partitionsTab = (
    <>
      <Chart title="Offsets written" series={history} format={rate} />
      <Card title="Partitions" aside={!state_of && <AddPartitions topic={topic} />}>
        <Table rows={partitions} columns={PARTITION_COLUMNS} />
      </Card>
    </>
  );
  return (
    <>
      <Stats
        values={{
          Offsets: count(topic.records),
          "Offsets written": rate(topic.rate),
          Size: bytes(topic.size),
          Partitions: count(topic.partitions),
          "Replication factor": topic.replication_factor,
        }}
      />
      <Tabs
        tabs={{
          records: ["Records", <RecordBrowser topic={topic.name} partitions={partitions} />],
          partitions: ["Partitions", partitionsTab],
          groups: ["Consumers", <GroupList topic={topic.name} />],
          config: ["Configuration", <Configuration kind="topic" source={path`topics/${topic.name}/config`} />],
          lineage: ["Lineage", <LineageGraph focus={topic.name} />],
        }}
      />
    </>
  );
}
