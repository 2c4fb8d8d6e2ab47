"""Each record ends up in exactly one object, wherever the sink is interrupted."""

import itertools
import json
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from harness.clusters import Cluster
from harness.connect_workers import connect_cluster
from harness.names import unique
from harness.processes import free_port, wait_until
from harness.s3_server import S3Directory, S3Server
from ottla.client.sync import Producer
from ottla.connect.api import RetriableError, SinkRecord, TopicPartition
from ottla.connect.connectors.objects.sink import task
from ottla.connect.testing import SinkTester
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.object_store import ObjectStoreError

PARTITION = TopicPartition("t", 0)
RECORDS = [
    SinkRecord(topic="t", offset=number, timestamp_ms=number, key=number, value={"n": number, "group": number % 2})
    for number in range(7)
]
BY_GROUP = {"partitioner.class": "FieldPartitioner", "partition.field.name": "group"}
WITH_KEYS = {"store.kafka.keys": "true", "keys.format.class": "JsonFormat"}
BY_CLOCK = {"partitioner.class": "HourlyPartitioner", "rotate.schedule.interval.ms": "7200000"}


class Crash(Exception):
    """The process is gone."""


class Faults:
    """Raises an error before or after one of the writes to the bucket."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.steps_left = -1
        self.error: Exception = Crash()
        for method in ("put", "replace", "delete"):
            monkeypatch.setattr(CloudBucket, method, self._interrupted(getattr(CloudBucket, method)))

    def _interrupted(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            self._step()
            result = method(*arguments)
            self._step()
            return result

        return call

    def _step(self) -> None:
        self.steps_left -= 1
        if self.steps_left == -1:
            raise self.error


def numbers(directory: S3Directory) -> list[int]:
    """Return the numbers in all objects, after checking that any keys belong to them."""
    objects = {name: list(map(json.loads, data.splitlines())) for name, data in directory.objects().items()}
    values = {name: [row["n"] for row in rows] for name, rows in objects.items() if ".keys" not in name}
    keys = {name.replace(".keys", ""): rows for name, rows in objects.items() if ".keys" in name}
    assert keys in ({}, values)
    return sorted(itertools.chain(*values.values()))


@pytest.mark.parametrize("more", [BY_GROUP, BY_CLOCK | WITH_KEYS], ids=["several open files", "wall clock and keys"])
def test_a_crash_at_each_step(s3: S3Server, monkeypatch: pytest.MonkeyPatch, more: dict[str, str]) -> None:
    faults, hours = Faults(monkeypatch), itertools.count()
    monkeypatch.setattr(task, "now_ms", lambda: next(hours) * 3_600_000)
    for step in itertools.count():
        directory = S3Directory(s3, unique("topics"))
        with SinkTester(directory.sink("Json", more | {"flush.size": "4"})) as sink:
            faults.steps_left = step
            with suppress(Crash):
                sink.put(RECORDS)
                sink.flush(closing=True)
            if faults.steps_left >= 0:
                assert step > 10
                return
            visible = {name: data for name, data in directory.objects().items() if ".keys" not in name}
            for flush_size, steps in (("3", step % 5), ("5", -1)):  # The recovery crashes too.
                sink.restart({"flush.size": flush_size})
                faults.steps_left = steps
                with suppress(Crash):
                    sink.put(RECORDS)
                    sink.flush(closing=True)
            assert sink.offsets == {PARTITION: len(RECORDS)}
        assert numbers(directory) == list(range(len(RECORDS))), step
        assert visible.items() <= directory.objects().items()


def test_an_outage_is_retried_without_a_restart(directory: S3Directory, monkeypatch: pytest.MonkeyPatch) -> None:
    faults = Faults(monkeypatch)
    faults.steps_left, faults.error = 5, ObjectStoreError("503 Slow Down", retriable=True)
    with SinkTester(directory.sink("Json", BY_GROUP | {"retry.backoff.ms": "7"})) as sink:
        with pytest.raises(RetriableError, match="Slow Down") as raised:
            sink.put(RECORDS)
        assert (raised.value.backoff_ms, sink.offsets) == (7, {})
        sink.flush(closing=True)
    assert numbers(directory) == list(range(7))


def test_a_refused_connection_is_retriable(directory: S3Directory) -> None:
    more = {"store.url": f"http://127.0.0.1:{free_port()}", "s3.part.retries": 0}
    with SinkTester(directory.sink("Json", more)) as sink, pytest.raises(RetriableError):
        sink.put(RECORDS)


def test_a_replaced_task_is_fenced(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json")) as old, SinkTester(directory.sink("Json", {"flush.size": 2})) as new:
        old.put(RECORDS[:1])
        new.put(RECORDS[:4])
        with pytest.raises(ObjectStoreError, match="another task"):
            old.put(RECORDS)
    assert numbers(directory) == [0, 1, 2, 3]


def test_an_older_object_of_the_same_name_does_not_count(
    directory: S3Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory.store.put("t/partition=0/t+0+0000000000.json", b'{"n":9,"group":0}\n' * 3)
    Faults(monkeypatch).steps_left = 2
    with SinkTester(directory.sink("Json")) as sink:
        with pytest.raises(Crash):
            sink.put(RECORDS[:3])
        sink.restart()
        sink.put(RECORDS[:3])
    assert numbers(directory) == [0, 1, 2]


def test_a_new_topic_of_the_same_name_is_not_skipped(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json")) as sink:
        sink.put(RECORDS[:3])
    with SinkTester(directory.sink("Json")) as sink:
        sink.put([replace(record, timestamp_ms=99, value={"n": 10 + record.offset}) for record in RECORDS[:3]])
    assert numbers(directory) == [10, 11, 12]


def test_reset_offsets_write_everything_again(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json")) as sink:
        sink.put(RECORDS[:3])
        sink.flush()
    with SinkTester(directory.sink("Json", BY_GROUP)) as sink:
        sink.put(RECORDS[:3])
    assert numbers(directory) == [0, 0, 1, 1, 2, 2]


def test_a_killed_worker(directory: S3Directory, cluster: Cluster, tmp_path: Path) -> None:
    topic, count = unique("events"), 1500
    connector = f"/connectors/{unique('out')}"  # It names the consumer group, on a cluster that other tests share.
    more = {"topics": topic, "flush.size": 20, "rotate.schedule.interval.ms": 500} | BY_GROUP
    converters = {"value.converter.schemas.enable": "false", "key.converter": "StringConverter"}
    with Producer(cluster.bootstrap) as producer:
        for number in range(count):
            producer.send(topic, json.dumps({"n": number, "group": number % 3}).encode())
    with connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), {}) as start:
        worker = start()
        assert worker.ask("PUT", f"{connector}/config", directory.sink("Json", more | converters))[0] == 201
        wait_until(lambda: len(directory.store.list().collect()) > 5, seconds=60, what="the first objects")
        worker.kill()
        worker.start()
        changed = directory.sink("Json", more | converters | {"flush.size": 170})
        wait_until(lambda: worker.ask("PUT", f"{connector}/config", changed)[0] == 200, seconds=60, what="a leader")

        def committed() -> int:
            offsets = worker.ask("GET", f"{connector}/offsets")[1]["offsets"]
            return sum(entry["offset"]["kafka_offset"] for entry in offsets)

        wait_until(lambda: committed() == count, seconds=60, what="all offsets", pause=0.2)
    assert numbers(directory) == list(range(count))
