import { Chart } from "../../components/chart";
import { withCode } from "../../components/code";
import { ParamCheckbox } from "../../components/fields";
import { Card, Header, Loaded, State, Stats } from "../../components/layout";
import { Table } from "../../components/table";
import { useQuery, withParams } from "../../lib/api";
import { bytes, compact, count, rate } from "../../lib/format";
import type { ClusterHealth, Summary } from "../../lib/responses";
import { useRoute } from "../../lib/router";
import { GROUP_COLUMNS } from "../groups/list";
import { TOPIC_COLUMNS } from "../topics/list";

export function Overview() {
  const { deep } = useRoute().params;
  const summary = useQuery<Summary>("overview");
  const health = useQuery<ClusterHealth>(withParams("health", { deep }), deep ? 60_000 : 5000);
  return (
    <>
      <Header
        title="Overview"
        badge={health.data && !health.error ? (health.data.healthy ? "healthy" : "unhealthy") : ""}
      >
        {summary.data && (
          <span class="muted">
            Cluster <code>{summary.data.cluster.cluster_id}</code>
          </span>
        )}
      </Header>
      <Loaded query={summary}>{(data) => <Activity {...data} />}</Loaded>
      <Card title="Health" aside={<ParamCheckbox label="Also check groups, transactions and settings" param="deep" />}>
        <Loaded query={health}>
          {({ checks }) => (
            <Table
              rows={checks}
              columns={[
                { title: "Check", cell: (row) => row.check },
                { title: "Result", cell: (row) => <State value={row.severity} /> },
                {
                  title: "Finding",
                  cell: (row) => (
                    <>
                      {row.finding}
                      {row.fix && <div class="muted">Fix: {withCode(row.fix)}</div>}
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

function Activity(summary: Summary) {
  const { brokers, under_replicated, offline } = summary.cluster;
  const internal = summary.cluster.partitions - summary.partitions;
  const alarming = (value: number) => <span class={value ? "bad" : undefined}>{count(value)}</span>;
  const { name, records, rate: topicRate } = TOPIC_COLUMNS;
  return (
    <>
      <Stats
        values={{
          "Brokers online": `${brokers.filter((broker) => !broker.fenced).length} of ${brokers.length}`,
          Topics: count(summary.topics),
          Partitions: (
            <>
              {count(summary.partitions)} {internal > 0 && <small class="muted">+ {count(internal)} internal</small>}
            </>
          ),
          "Consumer groups": count(summary.groups),
          "Under-replicated": alarming(under_replicated),
          "Offline partitions": alarming(offline),
        }}
      />
      <div class="columns">
        <Chart title="Records produced" series={summary.rate} format={rate} />
        <Chart title="Consumer lag" series={summary.lag} format={compact} />
        <Chart title="Disk usage" series={summary.size} format={bytes} />
      </div>
      <div class="columns">
        <Card title="Busiest topics">
          <Table
            rows={summary.busiest_topics}
            rowKey={(row) => row.name}
            columns={[name, records, topicRate]}
            empty="No topics yet."
          />
        </Card>
        <Card title="Groups with the most lag">
          <Table
            rows={summary.lagging_groups}
            rowKey={(row) => row.name}
            columns={[GROUP_COLUMNS.name, GROUP_COLUMNS.state, GROUP_COLUMNS.lag]}
            empty="No consumer groups yet."
          />
        </Card>
      </div>
    </>
  );
}
