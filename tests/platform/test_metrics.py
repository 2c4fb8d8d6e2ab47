"""The console's metrics on any cluster, and the whole platform under a real Prometheus."""

import json
import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import clusters, seeds
from harness.processes import child_commands, wait_until
from harness.prometheus import Prometheus, Samples, program, prometheus, promtool, scrape
from harness.services import Service, serving
from harness.started import ask, started
from ottla.cli.demo.pipeline import create_pipeline
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.monitoring.kinds import KINDS

MANUAL = Path(__file__).resolve().parents[2] / "docs/reference/metrics.md"
HOUR = 3600
SMALL = (
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
)
JOB_FACTS = ("failed", "stalled_seconds", "slowest_seconds", "warnings", "unacknowledged_records")
INHERITED_NAME = re.compile(r'kafka_\w+ non-histogram and non-summary metrics should not have "_(count|sum)" suffix')


@pytest.fixture(scope="module")
def console(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    with serving("console", cluster.bootstrap, tmp_path_factory.mktemp("console")) as service:
        yield service


def scrape_until(url: str, holds: Callable[[Samples], object], what: str) -> Samples:
    scrapes: list[Samples] = []

    def is_reached() -> bool:
        scrapes.append(scrape(url))
        return bool(holds(scrapes[-1]))

    wait_until(is_reached, seconds=60, what=what, pause=0.2)
    return scrapes[-1]


def test_lag_is_exported_in_offsets_and_in_seconds(
    cluster: clusters.Cluster, console: Service, unique: Callable[[str], str]
) -> None:
    topic, behind, further = unique("lag"), unique('a "group"'), unique("further")
    small, large, trimmed, done, unread = (TopicPartition(topic, number) for number in range(5))
    now_ms = int(time.time() * 1000)
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic, partitions=5)
        for partition in (small, large, trimmed, done, unread):
            for hours in (3, 2, 1):
                value = seeds.noise(100_000 if partition == large else 10)
                producer.send(topic, value, partition=partition.partition, timestamp_ms=now_ms - hours * HOUR * 1000)
        admin.alter_group_offsets(behind, {small: 0, large: 1, trimmed: 0, done: 3})
        admin.alter_group_offsets(further, {small: 2})
        admin.delete_records({trimmed: 2})
    escaped, seconds = behind.replace('"', r"\""), "kafka_consumergroup_group_lag_seconds"
    samples = scrape_until(console.url, lambda found: len(found.values(seconds, topic=topic)) == 5, "all lags")
    assert samples.values("kafka_topic_partition_current_offset", topic=topic) == [3] * 5
    assert samples.values("kafka_topic_partition_oldest_offset", topic=topic, partition=2) == [2]
    assert samples.values("kafka_consumergroup_lag", consumergroup=escaped) == [3, 2, 3, 0, -1]
    assert samples.values("kafka_consumergroup_lag_sum", consumergroup=escaped, topic=topic) == [8]
    hours_behind = [samples.values(seconds, group=escaped, partition=number)[0] // HOUR for number in range(4)]
    assert hours_behind == [3, 2, 1, 0]
    assert samples.values("kafka_consumergroup_group_max_lag_seconds", group=further)[0] // HOUR == 1


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_before_a_transaction_marker_is_not_behind(
    cluster: clusters.Cluster, console: Service, unique: Callable[[str], str], protocol: str
) -> None:
    topic, group = unique("marker"), unique("group")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap, transactional_id=unique("id")) as producer:
        admin.create_topic(topic, partitions=1)
        with producer.transaction():
            producer.send(topic, b"order")
        admin.alter_group_offsets(group, {TopicPartition(topic, 0): 1})
    with Consumer(
        cluster.bootstrap, topics=[topic], group=group, group_protocol=protocol, enable_auto_commit=False
    ) as consumer:

        def values(samples: Samples) -> list[list[float]]:
            consumer.poll()
            counts = [samples.values(f"kafka_consumergroup_{name}", consumergroup=group) for name in ("members", "lag")]
            return [*counts, samples.values("kafka_consumergroup_group_lag_seconds", group=group)]

        scrape_until(console.url, lambda samples: values(samples) == [[1], [1], [0]], "a lag of one marker")


def generate(path: Path, *arguments: str) -> Path:
    done = clusters.ottla("generate", *arguments)
    assert done.returncode == 0, done.stderr
    path.write_bytes(done.stdout)
    return path


def wait_for_series(server: Prometheus, expression: str) -> None:
    wait_until(lambda: bool(server.query(expression)), seconds=90, what=expression, pause=0.2)


def add_failing_sinks(addresses: dict[str, str], directory: Path) -> None:
    """Add two sinks that read Avro as JSON: one skips every record, and one fails."""
    for name, tolerance in (("skipping", "all"), ("failing", "none")):
        config = {
            "connector.class": "FileStreamSink",
            "topics": "orders",
            "file": str(directory / name),
            "key.converter": "StringConverter",
            "value.converter": "JsonConverter",
            "errors.tolerance": tolerance,
        }
        ask(f"{addresses['connect']}/connectors", {"name": name, "config": config})


def add_dropping_query(addresses: dict[str, str]) -> None:
    """Add a query that reads Avro as JSON."""
    statements = """
        CREATE STREAM misread (v STRING) WITH (KAFKA_TOPIC='orders', KEY_FORMAT='NONE', VALUE_FORMAT='JSON');
        CREATE STREAM dropping AS SELECT * FROM misread;
    """
    ask(f"{addresses['sql']}/ksql", {"ksql": statements})


def check_dashboard(server: Prometheus, dashboard: Path) -> None:
    queries = [
        target["expr"] for panel in json.loads(dashboard.read_text())["panels"] for target in panel.get("targets", ())
    ]
    assert len(queries) > 30
    for query in queries:
        wait_for_series(server, query.replace("$job", "ottla").replace("$__rate_interval", "1m"))


def check_exposition(console: str, rules: Path) -> None:
    """Check that the console has the metrics of the alerts, and that all its metrics are valid and documented."""
    alerted = set(re.findall(r"\b(?:kafka|ottla|process)_\w+", rules.read_text())) - {"ottla_streams_ready"}
    # These need a job of their kind or an acknowledgement, which `health/test_kinds.py` has.
    observed = tuple(f"{kind.metric}_{fact}" for kind in KINDS if kind.observe for fact in JOB_FACTS)
    alerted -= {*observed, *(f"{kind.metric}_acknowledged_timestamp_seconds" for kind in KINDS)}
    samples = scrape_until(console, lambda found: alerted <= set(found.families), "the metrics of all alerts")
    lint = promtool("check", "metrics", stdin=samples.text)
    assert [line for line in lint.stderr.splitlines() if not INHERITED_NAME.fullmatch(line)] == []
    documented = set()
    for prefix, names in re.findall(r"^\| (?:`(\w+_)` \+ )?(`[^|]*)", MANUAL.read_text(), re.MULTILINE):
        documented.update(prefix + name for name in re.findall(r"`(\w+)`", names))
    assert set(samples.families) - documented == set()


def firing(name: str, labels: str = "") -> str:
    return f'ALERTS{{alertname="{name}",alertstate="firing",{labels}}}'


@pytest.mark.timeout(300)
def test_prometheus_fills_the_dashboard_and_alerts_on_a_killed_broker(tmp_path: Path) -> None:
    program("prometheus")
    (bucket := tmp_path / "bucket").mkdir()
    features = ("ottla.metrics.listener=127.0.0.1:0", f"ottla.remote.storage.url={bucket.as_uri()}")
    settings = [part for setting in (*SMALL, *features) for part in ("-c", setting)]
    with started(tmp_path, "--brokers", "3", "--services", "all", *settings, lines=6) as (launcher, addresses):
        rules = generate(tmp_path / "alerts.yml", "alerts", "--for", "0s", "--backup-age", "1s")
        node_urls = addresses["metrics"].split(",")
        # The console has all nodes, so the first one is scraped twice.
        options = (addresses["console"], node_urls[0], "--interval", "2s", "--rules", rules.name)
        config = generate(tmp_path / "prometheus.yml", "prometheus-config", *options)
        assert (checked := promtool("check", "config", config)).returncode == 0, checked.stderr
        with prometheus(config) as server:
            backup = clusters.ottla("backup", "create", str(tmp_path / "backup"), "-b", addresses["bootstrap"])
            assert backup.returncode == 0, backup.stderr
            create_pipeline(addresses, tmp_path / "revenue.db")
            add_failing_sinks(addresses, tmp_path)
            add_dropping_query(addresses)
            with Admin(addresses["bootstrap"]) as admin:
                admin.create_topic("tiered", config={"remote.storage.enable": "true"})
            check_dashboard(server, generate(tmp_path / "dashboard.json", "grafana-dashboard"))
            for expression in (
                'kafka_connect_source_task_source_record_write_total{connector="orders-generator"} > 0',
                'kafka_connect_sink_task_sink_record_send_total{connector="revenue-to-sqlite"} > 0',
                'kafka_connect_task_error_total_records_skipped{connector="skipping"} > 0',
                'ottla_connect_task_failures_total{connector="failing"} > 0',
                firing("ConnectorTaskFailing", 'connector="failing"'),
                firing("ConnectorTaskDroppingRecords", 'connector="skipping"'),
                firing("SqlQueryDroppingRecords"),
                firing("BackupTooOld"),
                "ottla_backup_age_seconds < 3600",
                "ottla_streams_processed_records_total > 0",
                'ottla_sql_query_status{status="running"}',
                "ottla_registry_subjects > 0",
                "kafka_server_brokertopicmetrics_replicationbytesout_total > 0",
                "sum(ottla_node_up) == 3 and sum(ottla_broker_up) == 3",
            ):
                wait_for_series(server, expression)
            check_exposition(addresses["console"], rules)
            for service in ("registry", "connect", "sql"):
                scrape_until(addresses[service], lambda found: found.values("ottla_service_ready") == [1], service)
            wait_for_series(server, f"absent({firing('BrokerDown')}) and on() absent({firing('NodeDown')})")
            (victim,) = (pid for pid, command in child_commands(launcher.pid).items() if "node.id=3" in command)
            launcher.send_signal(signal.SIGSTOP)  # It would restart the broker after a second.
            try:
                os.kill(victim, signal.SIGKILL)
                wait_for_series(server, firing("BrokerDown", 'id="3"'))
                wait_for_series(server, firing("NodeDown", f'url="{node_urls[2]}"'))
            finally:
                launcher.send_signal(signal.SIGCONT)
        scrape_until(addresses["console"], lambda found: found.values("ottla_broker_up") == [1, 1, 1], "the restart")


def test_prometheus_scrapes_a_secured_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program("prometheus")
    pytest.importorskip("cryptography", reason="cryptography is not installed (extra `secure`)")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    options = ("--secure", "--services", "console", "-c", "ottla.metrics.listener=127.0.0.1:0")
    with started(tmp_path, *options, lines=3) as (_, addresses):
        profile = tmp_path / "ottla" / "profiles.toml"
        wait_until(lambda: profile.exists() and addresses["console"] in profile.read_text(), seconds=60, what="the URL")
        targets = (addresses["console"].removeprefix("https://"), addresses["metrics"])
        config = generate(tmp_path / "prometheus.yml", "prometheus-config", *targets, "--interval", "2s")
        assert (tmp_path / "data" / "admin.password").read_text().strip() not in config.read_text()
        with prometheus(config) as server:
            wait_for_series(server, 'sum(up{job="ottla"}) == 2 and on() ottla_cluster_up == 1')
