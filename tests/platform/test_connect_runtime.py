"""The connector API as a third party's connectors meet it in real workers (harness/connect_plugins.py)."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from harness import connect_plugins
from harness.clusters import Cluster
from harness.connect_plugins import SEQUENCES
from harness.connect_workers import ConnectWorker, connect_cluster
from harness.processes import wait_until
from ottla.client import ConsumerRecord, NewTopic, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer

pytestmark = pytest.mark.timeout(240)

StartWorker = Callable[..., ConnectWorker]
STRINGS = {"key.converter": "StringConverter", "value.converter": "StringConverter"}


@pytest.fixture
def start_worker(
    cluster: Cluster, unique: Callable[[str], str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[StartWorker]:
    connect_plugins.install(tmp_path, monkeypatch)
    with connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), STRINGS) as start:
        yield start


@pytest.fixture
def topic(cluster: Cluster, unique: Callable[[str], str]) -> str:
    name = unique("t")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topics([NewTopic(name, partitions=2, replication_factor=1)])
    return name


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(lambda: bool(condition()), seconds=60, what=what, pause=0.05)


def counting(directory: Path, topic: str, limit: int) -> dict[str, str]:
    (directory / "limit").write_text(str(limit))
    return {"connector.class": "com.example.CountingConnector", "topic": topic, "directory": str(directory)}


def committed(directory: Path) -> list[int]:
    paths = [directory / f"committed-{name}" for name in SEQUENCES]
    return [int(path.read_text() or 0) if path.exists() else 0 for path in paths]


def records_of(cluster: Cluster, topic: str) -> list[ConsumerRecord[bytes, bytes]]:
    with Admin(cluster.bootstrap) as admin, Consumer(cluster.bootstrap, isolation_level="read_committed") as consumer:
        partitions = [TopicPartition(topic, number) for number in admin.describe_topics([topic])[0].partitions]
        ends, records = consumer.end_offsets(partitions), []
        consumer.assign(dict.fromkeys(partitions, 0))
        while any(consumer.position(partition) < end for partition, end in ends.items()):
            records += [record for batch in consumer.poll(0.1) for record in batch]
        return records


def tasks_of(worker: ConnectWorker, name: str) -> list[dict[str, Any]]:
    tasks: list[dict[str, Any]] = worker.ask("GET", f"/connectors/{name}/status")[1]["tasks"]
    return tasks


def trace_of(worker: ConnectWorker, name: str) -> str:
    return str(tasks_of(worker, name)[0].get("trace", ""))


def test_a_source_writes_each_record_once_while_its_tasks_change_and_a_worker_is_killed(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path
) -> None:
    workers = [start_worker(), start_worker()]
    assert (
        workers[0].ask("PUT", "/connectors/in/config", counting(tmp_path, topic, 10**6) | {"tasks.max": "3"})[0] == 201
    )

    def running_at() -> list[str]:
        return [task["worker_id"] for task in tasks_of(workers[0], "in") if task["state"] == "RUNNING"]

    def progress() -> None:
        before = max(committed(tmp_path))
        until(lambda: min(committed(tmp_path)) > before, "progress in all sequences")

    until(lambda: len(running_at()) == 3 and len(set(running_at())) == 2, "three tasks at two workers")
    progress()
    assert len(workers[1].ask("PATCH", "/connectors/in/config", {"tasks.max": "2"})[1]["tasks"]) == 2
    until(lambda: len(running_at()) == 2, "two tasks")
    progress()
    workers[1].kill()
    workers[1].start()
    progress()
    until(lambda: workers[0].ask("GET", "/connectors/in/topics")[1] == {"in": {"topics": [topic]}}, "the topic in use")
    assert [worker.stop() for worker in workers] == [0, 0]
    expected = [f"{name}{n}" for name, count in zip(SEQUENCES, committed(tmp_path), strict=True) for n in range(count)]
    assert sorted(record.value.decode() for record in records_of(cluster, topic)) == sorted(expected)


def test_a_connector_can_choose_where_transactions_end(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path
) -> None:
    worker = start_worker()
    worker.ask("PUT", "/connectors/in/config", counting(tmp_path, topic, 8) | {"transaction.boundary": "connector"})
    until(lambda: committed(tmp_path) == [5] * 6, "the first transaction")
    assert worker.ask("PUT", "/connectors/in/stop")[0] == 204
    until(lambda: worker.state("in") == "STOPPED", "the stop")
    assert len(records_of(cluster, topic)) == 5 * 6
    interval = {"transaction.boundary": "interval", "transaction.boundary.interval.ms": "300"}
    worker.ask("PATCH", "/connectors/in/config", interval)
    worker.ask("PUT", "/connectors/in/resume")
    until(lambda: committed(tmp_path) == [8] * 6, "the end of the interval")
    assert len(records_of(cluster, topic)) == 8 * 6


def test_a_sink_defers_its_commits_waits_out_an_outage_and_has_dead_letters(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path, unique: Callable[[str], str]
) -> None:
    worker, name, dead_letters = start_worker(), unique("out"), unique("dlq")
    config = {
        "connector.class": "Buffering",
        "topics": topic,
        "directory": str(tmp_path),
        "tasks.max": "2",
        "errors.tolerance": "all",
        "errors.retry.delay.max.ms": "100",
        "errors.deadletterqueue.topic.name": dead_letters,
        "errors.deadletterqueue.context.headers.enable": "true",
    }

    def offsets() -> dict[int, int]:
        entries = worker.ask("GET", f"/connectors/{name}/offsets")[1]["offsets"]
        return {entry["partition"]["kafka_partition"]: entry["offset"]["kafka_offset"] for entry in entries}

    (tmp_path / "outage").touch()
    with Producer(cluster.bootstrap) as producer:
        for partition, values in enumerate([["1", "reject", "2", "3", "4", "5"], ["6", "7"]]):
            producer.send_many(topic, [value.encode() for value in values], partition=partition)
    assert worker.ask("PUT", f"/connectors/{name}/config", config)[0] == 201
    until(lambda: "Waiting: retrying after an error: the other system is down" in trace_of(worker, name), "the reason")
    assert worker.state(name) == "RUNNING"
    (tmp_path / "outage").unlink()
    until(lambda: offsets() == {0: 6} and not any("trace" in task for task in tasks_of(worker, name)), "one commit")
    (letter,) = records_of(cluster, dead_letters)
    assert (letter.value, dict(letter.headers)["__connect.errors.stage"]) == (b"reject", b"TASK_PUT")
    worker.ask("PUT", f"/connectors/{name}/pause")
    until(lambda: offsets() == {0: 6, 1: 2}, "the commit before the pause")
    written = {path.name.partition("-"): path.read_text().split() for path in tmp_path.glob("task*")}
    assert sorted(written.values()) == [list("12345"), list("67")]
    assert {task for task, _, _ in written} == {"task0", "task1"}


def test_a_sink_commits_all_before_a_bad_record(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path, unique: Callable[[str], str]
) -> None:
    worker, name = start_worker(), unique("out")
    with Producer(cluster.bootstrap) as producer:
        producer.send_many(topic, [b"1", b"2", b"{", b"3"], partition=0)
    converter = {"value.converter": "JsonConverter", "value.converter.schemas.enable": "false"}
    config = {"connector.class": "BufferingConnector", "topics": topic, "directory": str(tmp_path), **converter}
    worker.ask("PUT", f"/connectors/{name}/config", config)
    until(lambda: f"{topic}-0 at offset 2 has a value" in trace_of(worker, name), "the failure")
    assert worker.ask("GET", f"/connectors/{name}/offsets")[1]["offsets"][0]["offset"] == {"kafka_offset": 2}
    assert (tmp_path / "task0-partition0").read_text().split() == ["1", "2"]


def test_a_backlog_is_written_in_order_up_to_a_bad_record_although_it_is_converted_ahead(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path, unique: Callable[[str], str]
) -> None:
    worker, name = start_worker(), unique("out")
    texts = [f"{number:064}" for number in range(45_000)]
    values = [json.dumps(text).encode() for text in texts]
    with Producer(cluster.bootstrap) as producer:
        producer.send_many(topic, [*values, b"{", *values[:15_000]], partition=0)
    converter = {"value.converter": "JsonConverter", "value.converter.schemas.enable": "false"}
    config = {"connector.class": "BufferingConnector", "topics": topic, "directory": str(tmp_path), **converter}
    (tmp_path / "outage").touch()
    worker.ask("PUT", f"/connectors/{name}/config", config | {"errors.retry.delay.max.ms": "100"})
    until(lambda: "the other system is down" in trace_of(worker, name), "the outage")
    assert worker.ask("GET", f"/connectors/{name}/offsets")[1]["offsets"] == []
    (tmp_path / "outage").unlink()
    until(lambda: f"{topic}-0 at offset 45000 has a value" in trace_of(worker, name), "the failure")
    assert worker.ask("GET", f"/connectors/{name}/offsets")[1]["offsets"][0]["offset"] == {"kafka_offset": 45_000}
    assert (tmp_path / "task0-partition0").read_text().split() == texts


def test_a_hung_task_is_restarted_and_a_permanent_failure_waits_for_the_operator(
    start_worker: StartWorker, topic: str, tmp_path: Path
) -> None:
    worker = start_worker({"task.call.timeout.ms": "1000"})
    (tmp_path / "hang").touch()
    worker.ask("PUT", "/connectors/in/config", counting(tmp_path, topic, 1))
    until(lambda: "has not responded for 1 s" in trace_of(worker, "in"), "the hang")
    (tmp_path / "gap").touch()
    (tmp_path / "hang").unlink()
    until(lambda: "data is missing\nFix the cause" in trace_of(worker, "in"), "the permanent failure")
    (tmp_path / "gap").unlink()
    (tmp_path / "limit").write_text("2")
    assert worker.ask("POST", "/connectors/in/tasks/0/restart")[0] == 204
    until(lambda: committed(tmp_path) == [2] * 6, "the records")


def test_a_config_provider_supplies_a_secret_that_no_response_shows(
    start_worker: StartWorker, cluster: Cluster, topic: str, tmp_path: Path
) -> None:
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / "db").write_text("pin=s3cret\n")
    (tmp_path / "private").write_text("pin=other\n")
    worker = start_worker(
        {
            "config.providers": "file",
            "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
            "config.providers.file.param.allowed.paths": str(tmp_path / "secrets"),
        }
    )
    config, reference = counting(tmp_path, topic, 1), f"${{file:{tmp_path}/secrets/db:pin}}"
    answers = [
        worker.ask("PUT", "/connectors/in/config", config | changes)
        for changes in (
            {"pin": f"${{file:{tmp_path}/secrets/../private:pin}}"},
            {"tasks.max": reference},
            {"pin": reference},
        )
    ]
    assert [status for status, _ in answers] == [400, 400, 201]
    assert "outside the provider's allowed.paths" in answers[0][1]["message"]
    assert answers[2][1]["config"]["pin"] == reference
    until(lambda: committed(tmp_path) == [1] * 6, "the records")
    assert {record.key for record in records_of(cluster, topic)} == {b"s3cret"}
    stored = [record.value.decode() for record in records_of(cluster, worker.settings["config.storage.topic"])]
    assert "s3cret" not in json.dumps([answers, stored]) + worker.log_text()

    assert {"class": "com.example.CountingConnector", "type": "source", "version": "1.2"} in worker.ask(
        "GET", "/connector-plugins"
    )[1]
    assert worker.ask("PUT", "/admin/loggers/org.apache.kafka.connect?scope=cluster", {"level": "info"})[0] == 204
    assert worker.ask("GET", "/admin/loggers/ottla.connect.runtime")[1]["level"] == "INFO"
    (tmp_path / "outage").touch()
    until(lambda: "task is waiting" in worker.log_text(), "a line at that level")
