"""The offset rules of a sink: by example, against a model with crashes, and in both of their users."""

import asyncio
from collections.abc import Mapping, Sequence
from random import Random
from typing import ClassVar
from unittest.mock import AsyncMock, Mock

import pytest

from ottla.client import NewTopic, OffsetAndMetadata, TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.connect.api import Definition, SinkConnector, SinkContext, SinkRecord, SinkTask, Values
from ottla.connect.config.client_settings import connector_clients
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.plugins import Plugin
from ottla.connect.tasks.run import Run
from ottla.connect.tasks.sink import run_sink
from ottla.connect.tasks.sink_offsets import Commit, Recovery, SinkOffsets
from ottla.connect.testing import SinkTester
from ottla.testing import KafkaBroker

A = TopicPartition("orders", 0)
B = TopicPartition("orders", 1)


def started(stored: Commit, chosen: Mapping[TopicPartition, int] | None = None) -> SinkOffsets:
    """Return the offsets of a task that has A and B."""
    offsets = SinkOffsets()
    offsets.record_commit(stored)
    offered = {partition: stored[partition].offset if partition in stored else 0 for partition in (A, B)}
    offsets.record_start(offered, chosen or {})
    return offsets


@pytest.mark.parametrize(
    ("durable", "committed"),
    [
        pytest.param({A: 9, B: 4}, {A: 9, B: 4}, id="all"),
        pytest.param({A: 7, B: 4}, {A: 7, B: 4}, id="buffered records"),
        pytest.param({B: 4}, {B: 4}, id="a partition left out"),
        pytest.param({A: 5, B: 0}, {}, id="unchanged"),
        pytest.param({A: 100}, {A: 9}, id="beyond what was put"),
        pytest.param({A: 2}, {A: 2}, id="back"),
        pytest.param({TopicPartition("other", 0): 3}, {}, id="another task's partition"),
    ],
)
def test_only_durable_offsets_are_committed(
    durable: dict[TopicPartition, int], committed: dict[TopicPartition, int]
) -> None:
    offsets = started({A: OffsetAndMetadata(5)})
    offsets.record_consumed({A: 9, B: 4})
    offsets.record_flush(dict(offsets.consumed), durable)
    commit = offsets.decide_commit()
    assert commit == {partition: OffsetAndMetadata(offset) for partition, offset in committed.items()}
    assert offsets.decide_commit() == commit, "it stays due until it is stored"
    offsets.record_commit(commit)
    assert offsets.decide_commit() == {}


def test_a_task_can_choose_where_it_starts() -> None:
    assert started({A: OffsetAndMetadata(5)}, {A: 8}).consumed == {A: 8, B: 0}


def test_unknown_and_unchanged_positions_have_not_moved() -> None:
    offsets = started({A: OffsetAndMetadata(5)})
    assert offsets.moved({A: 5, B: -1}) == {}
    assert offsets.moved({A: 3, B: 1}) == {A: 3, B: 1}


def test_a_checkpoint_is_recovered_until_its_batch_is_committed() -> None:
    offsets = started({A: OffsetAndMetadata(5)})
    assert offsets.decide_checkpoint(None, {A: 9}) == {}
    offsets.record_commit(offsets.decide_checkpoint("length 12", {A: 9}))
    restarted = started(dict(offsets.stored))
    assert restarted.consumed == {A: 5, B: 0}
    assert restarted.recovery([A, B]) == Recovery(checkpoint="length 12", ends={A: 9})
    assert restarted.recovery([B]) is None

    offsets.record_consumed({A: 9})
    offsets.record_flush({A: 9}, {A: 9})
    offsets.record_commit(offsets.decide_commit())
    assert started(dict(offsets.stored)).recovery([A, B]) is None


def test_a_checkpoint_does_not_commit_buffered_records() -> None:
    offsets = started({})
    offsets.record_consumed({A: 4})
    offsets.record_flush({A: 4}, {A: 1})
    assert offsets.decide_checkpoint("state", {A: 6})[A].offset == 1


@pytest.mark.parametrize("metadata", ["", "a note", "[]", '{"next": "9", "state": "x"}', '{"next": 9}'])
def test_the_metadata_of_other_programs_is_no_checkpoint(metadata: str) -> None:
    assert started({A: OffsetAndMetadata(5, metadata)}).recovery([A]) is None


def test_a_renewal_repeats_what_the_group_has_and_restores_what_it_has_lost() -> None:
    offsets = started({A: OffsetAndMetadata(5, "a note", 3), B: OffsetAndMetadata(2)})
    offsets.record_consumed({A: 9, B: 9})
    reset = OffsetAndMetadata(1, "reset by a tool")
    assert offsets.decide_renewal({A: None, B: reset}) == {A: OffsetAndMetadata(5, "a note", 3), B: reset}


def test_nothing_is_committed_for_a_deleted_topic() -> None:
    offsets = started({A: OffsetAndMetadata(5)})
    offsets.record_consumed({A: 9})
    offsets.record_flush({A: 9}, {A: 9})
    offsets.retain({B})
    assert offsets.consumed == {B: 0}
    assert offsets.decide_commit() == offsets.decide_renewal({A: None}) == {}


class Model:
    """A group, and a task that writes offsets to a destination. The task may crash between any two steps."""

    def __init__(self, rng: Random, *, buffers: bool, checkpoints: bool) -> None:
        self.rng = rng
        self.buffers = buffers
        self.checkpoints = checkpoints
        self.group: Commit = {}
        self.written: dict[TopicPartition, list[int]] = {A: [], B: []}
        self.restart()

    def restart(self) -> None:
        self.buffered: dict[TopicPartition, list[int]] = {A: [], B: []}
        self.offsets = started(self.group)
        if (recovery := self.offsets.recovery([A, B])) is not None:
            for partition, end in recovery.ends.items():
                begun = range(self.offsets.consumed[partition], end)
                self.written[partition] += [offset for offset in begun if offset not in self.written[partition]]
            self.offsets.record_consumed(recovery.ends)
            self.flush()

    def put(self) -> None:
        partitions = self.rng.choice([[A], [B], [A, B]])
        ends = {partition: self.offsets.consumed[partition] + self.rng.randint(1, 4) for partition in partitions}
        self.commit(self.offsets.decide_checkpoint("state" if self.checkpoints else None, ends))
        for partition, end in ends.items():
            self.maybe_crash()
            destination = self.buffered if self.buffers else self.written
            destination[partition] += range(self.offsets.consumed[partition], end)
        self.offsets.record_consumed(ends)
        self.maybe_crash()
        self.flush()

    def flush(self) -> None:
        offered = dict(self.offsets.consumed)
        durable = dict(offered)
        for partition, buffer in self.buffered.items():
            if self.rng.random() < 0.3:
                self.written[partition] += buffer
                buffer.clear()
            elif buffer and self.rng.random() < 0.5:
                durable[partition] = buffer[0]
            elif buffer:
                del durable[partition]
        self.offsets.record_flush(offered, durable)
        self.commit(self.offsets.decide_commit())

    def commit(self, commit: Commit) -> None:
        self.group |= commit
        self.offsets.record_commit(commit)

    def maybe_crash(self) -> None:
        """Check the invariants, lose and renew offsets, and sometimes crash."""
        for partition, stored in self.group.items():
            assert set(range(stored.offset)) <= set(self.written[partition]), "a committed record is not written"
        found = {partition: self.rng.choice([None, self.group[partition]]) for partition in self.offsets.stored}
        assert self.offsets.decide_renewal(found) == self.group
        if self.rng.random() < 0.1:
            raise InterruptedError


@pytest.mark.parametrize("checkpoints", [False, True])
@pytest.mark.parametrize("buffers", [False, True])
def test_crashes_lose_no_record_and_a_checkpoint_prevents_duplicates(*, buffers: bool, checkpoints: bool) -> None:
    for seed in range(25):
        model = Model(Random(seed), buffers=buffers, checkpoints=checkpoints)
        for _ in range(60):
            try:
                model.put()
            except InterruptedError:
                model.restart()
        assert all(model.group[partition].offset > 0 for partition in (A, B)), seed
        if checkpoints and not buffers:
            assert all(written == list(range(len(written))) for written in model.written.values()), seed


class Scripted(SinkTask):
    """Has a checkpoint, and fails at the value `crash`. Only its first two records become durable."""

    def __init__(self) -> None:
        self.values: list[str] = []
        self.recovered: tuple[str, list[int]] | None = None

    def checkpoint(self) -> str:
        return "state"

    def put(self, records: Sequence[SinkRecord]) -> None:
        self.values += [record.value for record in records]
        if "crash" in self.values:
            raise InterruptedError

    def recover(self, checkpoint: str, records: Sequence[SinkRecord]) -> None:
        self.recovered = checkpoint, [record.offset for record in records]

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        return {partition: min(offset, 2) for partition, offset in offsets.items()}


class ScriptedConnector(SinkConnector):
    settings: ClassVar[Definition] = Definition()

    def open(self, config: Values, context: SinkContext) -> Scripted:
        return Scripted()


CONFIG = {"topics": "orders", "key.converter": "StringConverter", "value.converter": "StringConverter"}


def test_the_tester_commits_durable_offsets() -> None:
    with SinkTester(CONFIG, connector=ScriptedConnector) as sink:
        for value in "abcd":
            sink.send("orders", value)
        assert sink.offsets == {A: 2}


def test_the_tester_recovers_an_unfinished_put() -> None:
    values = ["a", "b", "crash", "c"]
    records = [SinkRecord(topic="orders", value=value, partition=0, offset=at) for at, value in enumerate(values)]
    with SinkTester(CONFIG, connector=ScriptedConnector) as sink:
        sink.put(records[:1])
        with pytest.raises(InterruptedError):
            sink.put(records[1:3])
        sink.restart()
        sink.put(records)
        assert (sink.task.recovered, sink.task.values) == (("state", [1, 2]), ["c"])


def test_a_running_sink_commits_durable_offsets() -> None:
    async def run_until_written(bootstrap: str) -> None:
        plugin = Plugin("ScriptedConnector", f"{__name__}:ScriptedConnector")
        clients = connector_clients({"bootstrap.servers": bootstrap}, {})
        specification = Mock(task=0, task_count=1, clients=clients, call_timeout_ms=60_000)
        specification.name = "out"
        run = Run(specification, ConnectorConfig(CONFIG, plugin=plugin), AsyncMock(), asyncio.Event())
        running = asyncio.create_task(run_sink(run))
        try:
            while run.counts.written < 4 and not running.done():
                await asyncio.wait([running], timeout=0.01)
            run.stopping.set()
            await running
        finally:
            for thread in run.threads:
                thread.end()

    with KafkaBroker() as kafka:
        with Admin(kafka.bootstrap_servers) as admin:
            admin.create_topics([NewTopic("orders", partitions=1)])
        with Producer(kafka.bootstrap_servers) as producer:
            for value in "abcd":
                producer.send("orders", value.encode())
        asyncio.run(run_until_written(kafka.bootstrap_servers))
        with Admin(kafka.bootstrap_servers) as admin:
            assert admin.group_offsets("connect-out")[A].offset == 2
