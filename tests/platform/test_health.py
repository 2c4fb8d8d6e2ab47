"""The health of connectors and queries that really fail, stall and drop records: commands, console and alerts."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from harness import clusters
from harness.command import Ottla
from harness.http_stub import Reply, http_stub
from harness.jobs import SETTINGS, SMALL, add_query, add_sink, write
from harness.processes import end, free_port, wait_until
from harness.prometheus import promtool, scrape
from harness.services import Service
from harness.started import ask, started
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.monitoring.job_metrics import add_observed_metrics
from ottla.monitoring.job_rules import judge_drops, judge_jobs
from ottla.monitoring.jobs import Drops, JobStatus, Stall, add_job_metrics
from ottla.monitoring.kinds import CONNECTORS, QUERIES, SHARE_GROUPS
from ottla.monitoring.observation import Observation
from ottla.operations.rows import JobName
from ottla.runtime.metrics import Exposition, labels
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.timeout(300)

SERVICE_CHECKS = ("connectors", "queries", "dropped records")
FINDINGS = {
    "Failing": r"\w+ (\S+) has failed.*",
    "Stalled": r"\w+ (\S+) is stalled.*",
    "DroppingRecords": r"[\w ]+? (\S+) has dropped.*",
    "Warning": r"\w+ ([^\s:]+).*",
}
"""By the end of the name of its alert."""
GATE = """
import os, time
from ottla.sql.udf import udf

@udf
def once_exists(path: str) -> str:
    while not os.path.exists(path):
        time.sleep(0.05)
    return path
"""
Rows = list[dict[str, Any]]


def faults(rows: Rows) -> set[tuple[str, str]]:
    """Return the kind and the job of each finding about a connector or a query."""
    found = set()
    for row in rows:
        if row["check"] in SERVICE_CHECKS and row["severity"] != "ok":
            assert row["fix"], row
            matches = ((kind, re.fullmatch(pattern, row["finding"], re.DOTALL)) for kind, pattern in FINDINGS.items())
            kind, name = next((kind, match[1]) for kind, match in matches if match)
            has_its_severity = row["healthy"] == (kind not in ("Failing", "Stalled"))
            found.add((kind if has_its_severity else f"unexpected {row['severity']}", name))
    return found


def text_of(rows: Rows) -> str:
    return "\n".join(f"{row['severity']} {row['check']}: {row['finding']}. {row['fix']}" for row in rows)


def wait_for_rows(
    ottla: Ottla, holds: Callable[[Rows], object], *options: str, command: str = "cluster health"
) -> Rows:
    rows: Rows = []

    def is_reached() -> bool:
        done = ottla.run(*command.split(), "-o", "json", *options)
        health = json.loads(done.stdout)
        assert done.returncode == (0 if health["healthy"] else 1)
        rows[:] = health["checks"]
        print(text_of(rows))
        return bool(holds(rows))

    wait_until(is_reached, seconds=90, what="the findings", pause=0.5)
    return rows


def alerts_are(exposition: str, expected: set[tuple[str, str]], directory: Path, *options: str) -> bool:
    """Return True if promtool finds that exactly these alerts fire while the metrics stay as they are."""
    (directory / "alerts.yml").write_bytes(clusters.ottla("generate", "alerts", *options).stdout)
    samples = re.findall(r"^(ottla_(?:connect_task|sql_query|share_group)_.*) (\S+)$", exposition, re.MULTILINE)
    firing = 'ALERTS{alertstate="firing",alertname=~"(ConnectorTask|SqlQuery|ShareGroup).*"}'
    named = f'label_join({firing}, "name", "", "connector", "query", "group")'
    kinds = f'label_replace({named}, "kind", "$1", "alertname", "(?:ConnectorTask|SqlQuery|ShareGroup)(.*)")'
    check = {
        "expr": f"group by (kind, name) ({kinds})",
        "eval_time": "3m",
        "exp_samples": [{"labels": f'{{kind="{kind}",name="{name}"}}', "value": 1} for kind, name in expected],
    }
    series = [{"series": name, "values": f"{value} " * 4} for name, value in samples]
    test = {
        "rule_files": ["alerts.yml"],
        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [check]}],
    }
    (directory / "test.yml").write_text(json.dumps(test))
    done = promtool("test", "rules", directory / "test.yml")
    print(done.stdout, done.stderr)  # Shown if the test fails.
    return done.returncode == 0


def test_the_alerts_agree_with_the_rules_at_their_thresholds(tmp_path: Path) -> None:
    cases: dict[str, dict[str, Any]] = {
        "idle": {"state": "running"},
        "paused": {"state": "paused"},
        "failed": {"state": "failed", "warnings": ("w",)},
        "slow": {"state": "running", "stall": Stall("s", 59)},
        "retrying": {"state": "running", "stall": Stall("s", 59), "warnings": ("w",)},
        "stalled": {"state": "running", "stall": Stall("s", 60), "warnings": ("w",)},
        "unstarted": {"state": "starting", "stall": Stall("s", 60)},
        "old": {"state": "paused", "drops": Drops.at(1_000, 10**12, {"late": 1})},
        "acknowledged": {"state": "running", "drops": Drops.at(1_000, 2_000, {"late": 1})},
        "again": {"state": "running", "drops": Drops.at(1_001, 2_000, {"late": 1})},
    }
    exposition, rows = Exposition(), []
    for kind, prefix in ((CONNECTORS, "ottla_connect_task"), (QUERIES, "ottla_sql_query")):
        jobs = [JobStatus(name=f"{name}-{kind.noun}", **facts) for name, facts in cases.items()]
        add_job_metrics(exposition, prefix, [(job, labels(**{kind.noun: job.name})) for job in jobs])
        names = [JobName(kind=kind.name, name=f"{name}-{kind.noun}") for name in ("acknowledged", "again")]
        acknowledgements = dict.fromkeys(names, Drops(by_reason={"late": 1}, last_ms=1_000))
        add_observed_metrics(exposition, Observation(acknowledgements=acknowledgements))
        rows += judge_jobs(kind, jobs, stall_seconds=60) + judge_drops(kind, jobs, acknowledgements)
    found = faults([{field: getattr(row, field) for field in row.__struct_fields__} for row in rows])
    kinds = {
        "failed": "Failing",
        "stalled": "Stalled",
        "unstarted": "Stalled",
        "retrying": "Warning",
        "old": "DroppingRecords",
        "again": "DroppingRecords",
    }
    assert found == {(kind, f"{name}-{noun}") for name, kind in kinds.items() for noun in ("connector", "query")}
    assert alerts_are(exposition.text(), found, tmp_path)


def test_the_alert_about_a_slow_record_follows_stalled_after(tmp_path: Path) -> None:
    jobs = [JobStatus(name=f"for-{held}", state="running", slowest=Stall("s", held)) for held in (599, 600)]
    exposition = Exposition()
    add_observed_metrics(exposition, Observation(jobs={SHARE_GROUPS: jobs}))
    assert [row.finding for row in judge_jobs(SHARE_GROUPS, jobs, stall_seconds=600)] == ["share group for-600: s"]
    assert alerts_are(exposition.text(), {("Warning", "for-600")}, tmp_path, "--stalled-after", "10m")


def test_commands_console_and_alerts_report_the_same_faults(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "all", *SETTINGS) as (_, urls), http_stub(Reply(503)) as target:
        bootstrap, connect, sql = urls["bootstrap"], urls["connect"], urls["sql"]
        ottla = Ottla(bootstrap, tmp_path)
        assert ask(f"{urls['console']}/api/v1/health")["healthy"]
        assert ottla("cluster", "health", "--connect-url", connect, "--sql-url", sql).stdout.endswith(b"\nhealthy\n")
        with Admin(bootstrap) as admin:
            assert admin.list_topics() == [], "a health check has started a service"

        write(bootstrap, "good", b'{"v": "a"}')
        write(bootstrap, "bad", b"not JSON", b'{"v": "a"}')
        add_sink(connect, "idle", "good", tmp_path)
        add_sink(connect, "tolerant", "bad", tmp_path, errors_tolerance="all")
        add_sink(connect, "diverting", "bad", tmp_path, errors_tolerance="all", errors_deadletterqueue_topic_name="dlq")
        finite = {
            "connector.class": "DatagenConnector",
            "kafka.topic": "made",
            "quickstart": "orders",
            "iterations": "1",
        }
        ask(f"{connect}/connectors", {"name": "finished", "config": finite | {"value.converter": "JsonConverter"}})
        add_query(sql, "quiet", "good")
        keyless = add_query(sql, "keyless", "bad", "id, COUNT(*) AS n FROM {} GROUP BY id")
        expected = {("DroppingRecords", name) for name in ("tolerant", "diverting", keyless)}
        reasons = (
            "(tolerated errors: 1)",
            "(dead letters in dlq: 1)",
            "(null key: 1, unreadable: 1)",
            "4 running",
            "2 running",
        )
        wait_for_rows(ottla, lambda rows: faults(rows) == expected and all(part in text_of(rows) for part in reasons))
        assert ottla("cluster", "health").stdout.endswith(b"no failure found, but records were dropped\n")

        add_sink(connect, "failing", "bad", tmp_path)
        posting = {"connector.class": "HttpSink", "topics": "good", "http.api.url": target.url, "max.retries": "100000"}
        posting |= {"value.converter": "StringConverter", "retry.backoff.ms": "100"}
        ask(f"{connect}/connectors", {"name": "refused", "config": posting})
        with Admin(bootstrap) as admin:
            admin.create_topic("BROKEN", partitions=2, config={"max.message.bytes": "20"})
        broken = add_query(sql, "broken", "good")
        expected |= {("Failing", "failing"), ("Stalled", "refused"), ("Failing", broken)}
        rows = wait_for_rows(ottla, lambda rows: faults(rows) == expected, "--stalled-after", "1s")
        assert f"`ottla connect restart failing --url {connect}`" in text_of(rows)
        assert "bad-0 at offset 0" in text_of(rows)
        wait_for_rows(ottla, lambda rows: faults(rows) == expected, "--stalled-after", "1s", command="doctor")
        wait_until(
            lambda: alerts_are(scrape(urls["console"]).text, expected, tmp_path, "--stalled-after", "1s"),
            seconds=60,
            what="the alerts",
        )
        assert faults(ottla.json("cluster", "health", "--brokers-only")["checks"]) == set()

        def console_agrees() -> bool:
            health = ask(f"{urls['console']}/api/v1/health")
            # With the console's threshold of a minute, the retries may still be a warning.
            found = {("Stalled" if name == "refused" else kind, name) for kind, name in faults(health["checks"])}
            return found == expected and not health["healthy"]

        wait_until(console_agrees, seconds=60, what="the console's findings", pause=0.2)

        target.default = Reply(200)
        urlopen(Request(f"{connect}/connectors/failing/pause", method="PUT"), timeout=60).close()
        ask(f"{sql}/ksql", {"ksql": f"PAUSE {broken};"})
        wait_for_rows(ottla, lambda rows: all(row["healthy"] for row in rows) and text_of(rows).count("1 paused") == 2)


def test_deleted_input_and_failed_expressions_are_reported(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "connect,sql", *SETTINGS, lines=3) as (_, urls):
        bootstrap, sql = urls["bootstrap"], urls["sql"]
        ottla = Ottla(bootstrap, tmp_path)
        write(bootstrap, "words", b'{"v": "a"}')
        query = add_query(sql, "numbers", "words", "* FROM {} WHERE CAST(v AS INT) > 0")
        first = TopicPartition("words", 0)

        def is_paused() -> bool:
            return [job["state"] for job in ask(f"{sql}/ottla/health")["jobs"]] == ["paused"]

        with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
            group = f"_confluent-ksql-default_query_{query}"
            wait_until(
                lambda: getattr(admin.group_offsets(group).get(first), "offset", 0) == 1, seconds=60, what="the commit"
            )
            ask(f"{sql}/ksql", {"ksql": f"PAUSE {query};"})
            wait_until(is_paused, seconds=60, what="the pause")
            for _ in range(4):
                producer.send("words", b'{"v": "a"}', partition=0)
            producer.flush()
            admin.alter_group_offsets("connect-behind", {first: 2})
            admin.delete_records({first: 4})
        ask(f"{sql}/ksql", {"ksql": f"RESUME {query};"})
        add_sink(urls["connect"], "new", "words", tmp_path)
        add_sink(urls["connect"], "behind", "words", tmp_path)
        reasons = (
            "connector behind has dropped 2 records (deleted before they were read: 2)",
            "ok connectors: 2 running",
            f"query {query} has dropped 5 records (deleted before they were read: 3, failed expression: 2)",
        )
        # Until a job has committed past the gap, its consumer group shows the same loss.
        expected = {("DroppingRecords", "behind"), ("DroppingRecords", query)}
        wait_for_rows(ottla, lambda rows: faults(rows) == expected and all(part in text_of(rows) for part in reasons))

        def warnings() -> list[str]:
            (shown,) = ask(f"{sql}/ksql", {"ksql": "SHOW QUERIES;"})[0]["queries"]
            return [warning["message"] for warning in shown["warnings"]]

        deleted, failed = warnings()
        assert deleted.startswith("the result lacks 3 offsets of topic words")
        assert failed.startswith("expressions have failed 2 times")
        ottla("cluster", "acknowledge", "query", query)
        wait_until(lambda: not warnings(), seconds=60, what="the acknowledgement")


@pytest.mark.soak
def test_a_query_that_hangs_is_stalled(tmp_path: Path) -> None:
    (extensions := tmp_path / "ext").mkdir()
    (extensions / "gate.py").write_text(GATE)
    gate = tmp_path / "gate"
    with started(tmp_path, "--services", "sql", *SETTINGS, f"-cksql.extension.dir={extensions}", lines=2) as (_, urls):
        ottla = Ottla(urls["bootstrap"], tmp_path)
        write(urls["bootstrap"], "paths")
        query = add_query(urls["sql"], "hanging", "paths", "id, once_exists(v) AS v FROM {}")
        try:
            with Producer(urls["bootstrap"]) as producer:
                producer.send("paths", json.dumps({"v": str(gate)}).encode())
            wait_for_rows(ottla, lambda rows: faults(rows) == {("Stalled", query)}, "--stalled-after", "1s")
        finally:
            gate.touch()
        wait_for_rows(ottla, lambda rows: "ok queries: 1 running" in text_of(rows), "--stalled-after", "1s")


def runs_on_both(url: str) -> bool:
    jobs = ask(f"{url}/ottla/health")["jobs"]
    return len({job["instance"] for job in jobs if job["state"] == "running"}) == 2


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., Service]]:
    """A function that starts a standalone service."""
    services: list[Service] = []

    def start_service(name: str, bootstrap: str, *options: str) -> Service:
        (home := tmp_path / f"service-{len(services)}").mkdir()
        state = ("-c", f"ksql.streams.state.dir={home}") if name == "sql" else ()
        services.append(Service(name, bootstrap, home, *state, *options))
        return services[-1]

    yield start_service
    for service in services:
        service.kill()


def test_any_instance_reports_on_all_and_only_to_its_own_cluster(
    cluster_kind: str, start: Callable[..., Service], tmp_path: Path
) -> None:
    node = clusters.make_node(cluster_kind, tmp_path / "data", config=SMALL)
    node.start()
    try:
        ottla = Ottla(node.bootstrap, tmp_path)
        workers = [start("connect", node.bootstrap, "-c", "heartbeat.interval.ms=200") for _ in range(2)]
        servers = [start("sql", node.bootstrap, "-X", "heartbeat.interval.ms=200") for _ in range(2)]
        write(node.bootstrap, "bad")
        add_sink(workers[0].url, "tolerant", "bad", tmp_path, errors_tolerance="all")
        add_sink(workers[0].url, "tolerant-too", "bad", tmp_path, errors_tolerance="all")
        query = add_query(servers[0].url, "copied", "bad")
        expected = {("DroppingRecords", name) for name in ("tolerant", "tolerant-too", query)}
        for service in (*workers, *servers):
            wait_until(partial(runs_on_both, service.url), seconds=60, what="both instances")
        with Producer(node.bootstrap) as producer:
            producer.send("bad", b"not JSON")
        wait_for_rows(ottla, lambda rows: faults(rows) == expected)
        for worker, server in zip(workers, servers, strict=True):
            wait_for_rows(
                ottla, lambda rows: faults(rows) == expected, "--connect-url", worker.url, "--sql-url", server.url
            )

        # Another connector causes a rebalance, which restarts all tasks.
        write(node.bootstrap, "empty")
        add_sink(workers[0].url, "third", "empty", tmp_path)
        wait_for_rows(ottla, lambda rows: faults(rows) == expected and "3 running" in text_of(rows))

        urls = ("--connect-url", workers[0].url, "--sql-url", servers[0].url)
        with KafkaBroker() as other:
            shown = ottla("cluster", "health", "-b", other.bootstrap_servers, *urls).stdout.decode()
        assert shown.count("belongs to another Kafka cluster") == 2
        assert "dropped" not in shown
        assert shown.endswith("no failure found, but not checked: connectors, queries\n")

        # A wrong URL does not hide the workers that the cluster knows.
        rows = ottla.json("cluster", "health", "--connect-url", f"127.0.0.1:{free_port()}")["checks"]
        assert "not checked: the Connect worker at" in text_of(rows)
        assert "connector tolerant has dropped" in text_of(rows)

        for worker in workers:
            end(worker.process)
        wait_for_rows(ottla, lambda rows: "not checked: the cluster has stored connectors, but no" in text_of(rows))
        assert b"FAIL  connectors: none is running" in ottla("cluster", "health", *urls, code=1).stdout
    finally:
        node.stop()
