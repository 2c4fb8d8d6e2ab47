import { QuickAction } from "../../components/action";
import { Chart } from "../../components/chart";
import { withCode } from "../../components/code";
import { ParamCheckbox } from "../../components/fields";
import { Card, Header, Loaded, State, Stats } from "../../components/layout";
import { Table } from "../../components/table";
import { request, useQuery, withParams } from "../../lib/api";
import { bytes, compact, count, counted, rate } from "../../lib/format";
import type { Acknowledged, ClusterHealth, HealthRow, JobName, Summary } from "../../lib/responses";
import { href, useRoute } from "../../lib/router";
import { GROUP_COLUMNS } from "../groups/list";
import { TOPIC_COLUMNS } from "../topics/list";

const SEVERITIES = ["error", "warning", "ok"];

export function Overview() {
  const { deep } = useRoute().params;
  const summary = useQuery<Summary>("overview");
  const health = useQuery<ClusterHealth>(withParams("health", { deep }), deep ? 60_000 : 5000);
  const checks = SEVERITIES.flatMap((severity) => health.data?.checks.filter((row) => row.severity === severity) ?? []);
  const findings = checks.filter((row) => row.severity !== "ok");
  const passed = checks.filter((row) => row.severity === "ok");
  return (
    <>
      <Header title="Overview" badge={health.data && !health.error ? verdict(findings) : ""}>
        {summary.data && (
          <span class="muted">
            Bootstrap <code>{bootstrap(summary.data)}</code> · Cluster <code>{summary.data.cluster.cluster_id}</code>
          </span>
        )}
      </Header>
      {findings.length > 0 && (
        <Card title="Needs attention">
          <Checks rows={findings} />
        </Card>
      )}
      <Loaded query={summary}>{(data) => <Activity {...data} />}</Loaded>
      <Card title="Health" aside={<ParamCheckbox label="Also check groups, transactions and settings" param="deep" />}>
        <Loaded query={health}>{() => <Checks rows={passed} />}</Loaded>
      </Card>
    </>
  );
}

function verdict(findings: HealthRow[]): string {
  if (findings.some((row) => !row.healthy)) return "unhealthy";
  return findings.length ? "warning" : "healthy";
}

/** The addresses that the brokers advertise. Three are enough for a client to survive an outage. */
function bootstrap({ cluster }: Summary): string {
  const online = cluster.brokers.filter((broker) => !broker.fenced).slice(0, 3);
  return online.map(({ host, port }) => (host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`)).join(",");
}

const Checks = ({ rows }: { rows: HealthRow[] }) => (
  <Table
    rows={rows}
    empty="No check has passed."
    columns={[
      { title: "Check", cell: (row) => row.check },
      { title: "Result", cell: (row) => <State value={row.severity} /> },
      {
        title: "Finding",
        cell: (row) => (
          <>
            {withCode(row.finding)}
            {row.fix && <div class="muted">Fix: {withCode(row.fix)}</div>}
            {row.loss && <Acknowledge job={row.loss} />}
          </>
        ),
      },
    ]}
  />
);

function Acknowledge({ job }: { job: JobName }) {
  const apply = async () => {
    const { losses } = await request<Acknowledged>("POST", "health/acknowledgements", job);
    return `Acknowledged ${counted(losses[0]?.records ?? 0, "dropped record")} of ${job.name}.`;
  };
  return <QuickAction id="acknowledge-loss" label="Acknowledge" apply={apply} />;
}

const FirstSteps = ({ address }: { address: string }) => (
  <Card title="Get started">
    <div class="first-steps">
      <p>
        This cluster has no topics yet. Connect any Kafka client with <code>bootstrap.servers={address}</code>,{" "}
        <a href={href(["topics"])}>create a topic</a> here, or write a first record from a terminal:
      </p>
      <pre>{`ottla topic create greetings -b ${address}\necho hello | ottla produce greetings -b ${address}`}</pre>
    </div>
  </Card>
);

function Activity(summary: Summary) {
  const { brokers, under_replicated, offline } = summary.cluster;
  const internal = summary.cluster.partitions - summary.partitions;
  const alarming = (value: number) => <span class={value ? "bad" : undefined}>{count(value)}</span>;
  const { name, records } = TOPIC_COLUMNS;
  return (
    <>
      {summary.topics === 0 && <FirstSteps address={bootstrap(summary)} />}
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
        <Chart title="Offsets written" series={summary.rate} format={rate} />
        <Chart title="Consumer lag (offsets)" series={summary.lag} format={compact} />
        <Chart title="Size of all replicas" series={summary.size} format={bytes} />
      </div>
      <div class="columns">
        <Card title="Busiest topics">
          <Table
            rows={summary.busiest_topics}
            rowKey={(row) => row.name}
            columns={[name, records, TOPIC_COLUMNS.rate]}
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
