"""A sort buffer forwards records by timestamp once no hold covers them, also after a restart."""

from __future__ import annotations

from functools import partial

import pytest

from ottla.formats.serdes import STRING
from ottla.streams.batch import Input
from ottla.streams.event_time.sorting import Kind, SortBuffer, with_row_ids
from ottla.streams.operators.sinks import TopicWriter
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Task
from ottla.streams.topology import Sink, Source, Topology

Records = list[tuple[str, int]]


class Sorter:
    def __init__(self, kind: Kind) -> None:
        self._kind: Kind = kind
        self._backend = MemoryBackend()
        self.task = self._start({}, sorts=True)

    def restart(self, *, sorts: bool, keeps_metadata: bool = True) -> None:
        self.task.flush()
        self.task.stores["buffer"].commit(0)
        self.task = self._start(self.task.processor_metadata if keeps_metadata else {}, sorts=sorts)

    def process(self, records: Records) -> Records:
        keys: list[bytes | None] = [key.encode() for key, _ in records]
        self.task.add(Input("in", keys, keys, [time for _, time in records], list(range(len(keys))), len(keys)))
        return self._results()

    def release(self, hold: float) -> Records:
        self.task.holds.release(self.task.holds.newest_time(), hold)
        return self._results()

    def _results(self) -> Records:
        outputs = self.task.process()
        assert not any(any(output.headers or ()) for output in outputs)
        rows = (row for output in outputs for row in zip(output.keys, output.timestamps, strict=True))
        return [((key or b"").decode(), time) for key, time in rows]

    def _start(self, processor_metadata: dict[str, int], *, sorts: bool) -> Task:
        topology = Topology("app")
        topology.sources.append(Source(topics=("in",), key=STRING, value=STRING))
        buffer = SortBuffer("buffer", topology, sorts=sorts)
        records = topology.sources[0]
        if self._kind == "changes":
            records = with_row_ids(records, lambda key, _: key.encode())
        node = buffer.add(records, STRING, STRING, self._kind)
        node.children.append(Sink(topic="out", build=partial(TopicWriter, "out", STRING, STRING)))
        stores = {"buffer": Store(buffer.store, self._backend)}
        task = Task(topology.split()[0], 0, stores, processor_metadata=processor_metadata)
        task.holds.follow(["in"])
        return task


def test_events_wait_from_the_time_of_a_hold_and_keep_their_order_at_equal_times() -> None:
    sorter = Sorter("events")
    assert sorter.process([("c", 30), ("b", 20), ("z", 10), ("a", 10)]) == []
    assert sorter.release(20) == [("z", 10), ("a", 10)]
    assert sorter.task.holds.lowest() == 20
    sorter.restart(sorts=True)
    assert sorter.process([("late", 5)]) == [("late", 5)]
    assert sorter.release(float("inf")) == [("b", 20), ("c", 30)]


@pytest.mark.parametrize("kind", ["rows", "changes"])
def test_the_changes_of_a_row_keep_their_order_if_their_timestamps_go_back(kind: Kind) -> None:
    sorter = Sorter(kind)
    sorter.process([("a", 30), ("b", 20), ("a", 10)])
    assert sorter.release(30) == [("b", 20)]
    assert sorter.process([("a", 5)]) == []
    assert sorter.release(float("inf")) == [("a", 30), ("a", 10), ("a", 5)]
    assert list(sorter.task.stores["buffer"].scan(b"")) == []


def test_a_buffer_that_is_switched_off_forwards_its_rest_first_and_can_be_switched_on_again() -> None:
    sorter = Sorter("events")
    sorter.process([("b", 20), ("a", 10)])
    sorter.restart(sorts=False)
    assert sorter.process([("d", 40), ("c", 30)]) == [("a", 10), ("b", 20), ("d", 40), ("c", 30)]
    sorter.restart(sorts=True)
    assert sorter.process([("f", 60), ("e", 50)]) == []
    assert sorter.release(float("inf")) == [("e", 50), ("f", 60)]


def test_waiting_records_outlast_offsets_that_have_lost_their_metadata() -> None:
    sorter = Sorter("events")
    sorter.process([("a", 10), ("z", 30)])
    sorter.restart(sorts=True, keeps_metadata=False)
    assert sorter.process([("b", 10)]) == []
    assert sorter.release(float("inf")) == [("a", 10), ("b", 10), ("z", 30)]
