"""What changes when an application begins to repartition its inputs. Covers: streams/partitioning."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from zlib import crc32

import pytest

from ottla.client import GroupMember, OffsetAndMetadata, TopicPartition, murmur2
from ottla.streams import App, Processor, Tumbling
from ottla.streams.batch import Input
from ottla.streams.origins import Origins, with_origins
from ottla.streams.partitioning import handover
from ottla.streams.partitioning.inputs import keyed_parts, with_repartitioned
from ottla.streams.partitioning.placement import KeySample, Placement
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.assignor import TaskAssignor
from ottla.streams.runtime.placement import LocalState, Replication
from ottla.streams.runtime.watermarks.stages import Graph, forwarding_stages, stages_of, with_forwarding
from ottla.streams.task import Task
from ottla.streams.timestamps import FutureTimestamps
from ottla.streams.topology import Topology, check_name, input_repartition

KEYS = [b"key%d" % number for number in range(50)]
MOVED = "shop-ottla-a-repartition"


def first(left: Any, _: Any) -> Any:
    return left


USES: dict[str, tuple[Callable[[App], object], set[str]]] = {
    "filter": (lambda app: app.stream("a").filter(bool).to("out"), set()),
    "new key": (lambda app: app.stream("a").group_by(bytes, key=bytes, name="g").count(name="n"), set()),
    "global table": (lambda app: app.stream("a").join(app.global_table("b", name="b"), first), set()),
    "table": (lambda app: app.table("a", name="a"), {"a"}),
    "to_table": (lambda app: app.stream("a").map(bytes).to_table(name="a"), {"a"}),
    "window": (lambda app: app.stream("a", "b").group_by_key().window(Tumbling("1m")).count(name="n"), {"a", "b"}),
    "two streams": (lambda app: app.stream("a").join(app.stream("b"), first, within=1, name="j"), {"a", "b"}),
    "one side": (lambda app: app.stream("a").repartition(name="r").join(app.table("b", name="b"), first), {"b"}),
}


def counting() -> tuple[Topology, Topology]:
    """Return a topology before and after its input is repartitioned."""
    app = App("shop", "127.0.0.1:1")
    app.stream("a").group_by_key().count(name="n").to_stream().to("out", value=int)
    topology = app.topology
    return topology, with_repartitioned(topology, {"a": Placement(topology.sources[0], 2, "default")})


@pytest.mark.parametrize("use", USES)
def test_inputs_are_keyed_if_their_keys_have_state(use: str) -> None:
    define, expected = USES[use]
    app = App("shop", "127.0.0.1:1")
    define(app)
    assert {topic for part in keyed_parts(app.topology) for topic in part.sources} == expected


@pytest.mark.parametrize(
    ("partitioner", "hashed"),
    [("default", lambda key: murmur2(key) & 0x7FFF_FFFF), ("consistent_random", crc32)],
)
def test_keys_belong_where_the_applications_partitioner_puts_them(
    partitioner: str, hashed: Callable[[bytes], int]
) -> None:
    placement = Placement(counting()[0].sources[0], 3, partitioner)
    assert placement.partitions_of([None, *KEYS], origin=4) == [1, *(hashed(key) % 3 for key in KEYS)]
    own = [key for key in KEYS if hashed(key) % 3 == 2]
    assert not placement.has_misplaced(2, [None, *own])
    assert all(placement.has_misplaced(2, [*own, key]) for key in set(KEYS).difference(own))


def test_values_and_positions_pass_the_repartition_topic() -> None:
    values = [b"tea", b"", None, b"\xff" * 13]
    origins = Origins("a")
    records = Input(MOVED, [b"k"] * 4, with_origins(values, 2, [7, 8, 9, 11]), [0] * 4, [0, 1, 2, 3], 4)
    assert origins.take(records).values == values
    assert [origins.position_of(offset) for offset in (2, 3, 4)] == [("a", 2, 9), ("a", 2, 11), None]


def test_a_sample_finds_only_keys_that_are_in_two_partitions() -> None:
    sample = KeySample()
    assert not sample.is_split(0, KEYS[:25])
    assert not sample.is_split(1, KEYS[25:])
    assert not sample.is_split(0, KEYS[:5])
    assert sample.is_split(0, KEYS[24:26])


def test_a_tasks_progress_is_found_before_and_after_the_forwarding_task_has_committed() -> None:
    progress = {"stream-time": 70, "sales": 60, "out:order": 65, handover.PLACEMENT: handover.IN_PLACE}
    forwarding = handover.for_forwarding_task(progress)
    assert forwarding.keys() & progress.keys() == {handover.PLACEMENT}
    restarted = handover.for_forwarding_task(forwarding | {f"{MOVED}:order": 90})
    assert handover.for_stateful_task(progress) == handover.for_stateful_task(restarted) == progress


def test_a_task_waits_until_a_member_that_reads_the_input_directly_has_given_it_up() -> None:
    assignor = TaskAssignor(counting()[1].split(), Replication(), LocalState)
    switched = GroupMember(member_id="new", topics=frozenset({"a", MOVED}), owned=(), generation=1)
    direct = GroupMember(member_id="old", topics=frozenset({"a"}), owned=(TopicPartition("a", 1),), generation=1)
    assigned = assignor.assign([switched, direct], {"a": 2, MOVED: 2})
    assert set(assigned["new"]) == {TopicPartition("a", 0), TopicPartition(MOVED, 0)}
    assert assigned["old"] == []


def test_readers_learn_of_the_new_stage_from_the_offsets() -> None:
    before, after = (stages_of("shop", topology.split()) for topology in counting())
    metadata = checkpoints.encode({}, handover.for_forwarding_task({}), 1)
    forwarding = forwarding_stages({"shop": {TopicPartition("a", 0): OffsetAndMetadata(5, metadata)}})
    graph = Graph(with_forwarding(before, forwarding))
    assert [stage.inputs for stage in graph.writers_of("out")] == [(MOVED,)]
    assert [stage.inputs for stage in graph.writers_of(MOVED)] == [("a",)]
    assert with_forwarding(after, forwarding) == set(after)


def test_the_new_topic_has_a_valid_name_and_matches_no_pattern() -> None:
    check_name(input_repartition("shop", "a" * 249), "a topic")
    app = App("shop", "127.0.0.1:1")
    app.stream(pattern=".*").group_by_key().count(name="n")
    assert list(app.topology.matches(["a", MOVED], ()).values()) == [("a",)]


def test_a_record_from_the_future_does_not_shift_the_forwarded_ones() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("a").group_by_key().window(Tumbling("1m")).count(name="n")
    topology = with_repartitioned(app.topology, {"a": Placement(app.topology.sources[0], 2, "default")})
    future = FutureTimestamps(0, lambda: 100, {"a", MOVED})
    task = Task(topology.split()[1], 1, {}, failed=lambda _: None, future=future)
    task.add(Input("a", [b"k"] * 5, [b"a", b"b", b"c", b"d", b"e"], [1, 2, 3, 999, 4], [3, 5, 6, 8, 9], 10))
    forwarded = [value for count in (2, 3) for output in task.process(count) for value in output.values]
    assert forwarded == with_origins([b"a", b"b", b"c", b"e"], 1, [3, 5, 6, 9])


def test_a_merged_input_takes_the_partition_count_of_the_state_and_keeps_each_partition_together() -> None:
    app = App("shop", "127.0.0.1:1")
    app.table("b", name="b").to_stream().merge(app.stream("a")).to("out")
    (part,) = keyed_parts(app.topology)
    assert part.partition_count({"a": 50, "b": 2}) == 2
    topology = with_repartitioned(app.topology, {"a": Placement(part.sources["a"], 2, "default")})
    task = Task(topology.split()[1], 3, {}, failed=lambda _: None)
    task.add(Input("a", KEYS, KEYS, [0] * 50, list(range(50)), 50))
    assert [output.partitions for output in task.process(50)] == [[1] * 50]


def test_the_input_of_a_processors_store_decides_the_partition_count() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("b").process(Processor, app.key_value_store("s", key=str, value=int)).merge(app.stream("a")).to("out")
    (part,) = keyed_parts(app.topology)
    assert list(part.sources) == ["a"]
    assert part.partition_count({"a": 3, "b": 2}) == 2
    assert part.partition_count({"a": 4, "b": 4, "shop-s-changelog": 2}) == 4, "so that the error advises a reset"
