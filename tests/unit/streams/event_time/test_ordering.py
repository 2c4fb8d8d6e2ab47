"""Which repartition topics are ordered, and how far their writers are.
Covers: streams/event_time/ordering, streams/runtime/watermarks/upstream, streams/local."""

from __future__ import annotations

from collections import defaultdict
from math import inf

import pytest
from msgspec.structs import replace

from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.streams import App, TestDriver, Tumbling
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.reorder import NO_TIME
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.watermarks import upstream
from ottla.streams.runtime.watermarks.activity import Activity
from ottla.streams.runtime.watermarks.stages import Graph, Stage, stages_of
from ottla.streams.runtime.watermarks.upstream import Lookup, Upstream

ZONES = "shop-zones-repartition"


def hourly_counts(grace_ms: int = 0) -> App:
    app = App("shop", "127.0.0.1:1")
    zones = app.stream("trips", key=str, value=str).group_by(str, key=str, name="zones")
    zones.window(Tumbling(10, grace=grace_ms)).count(name="counts").to_stream().map_pairs(
        lambda window, count: (f"{window.key} {window.start}", count), key=str, value=int
    ).to("counts")
    return app


class Writers:
    """The three tasks before the repartition topic of ``hourly_counts``."""

    def __init__(self, idle_ms: int = 0, grace_ms: int = 0) -> None:
        self.wall_clock_ms = 0
        self._activity = Activity(idle_ms)
        parts = hourly_counts(grace_ms).topology.split()
        stages = stages_of("shop", parts)
        self.upstream = Upstream(stages[1], Graph(stages), Ordering(parts), {"trips": 3, ZONES: 3})
        self.ends: dict[TopicPartition, int] = defaultdict(int)
        self._committed: dict[TopicPartition, OffsetAndMetadata] = {}
        self._lookups = 0

    def set(self, number: int, *, end: int, committed: int, time: int) -> None:
        partition = TopicPartition("trips", number)
        self.ends[partition] = end
        self._committed[partition] = OffsetAndMetadata(committed, checkpoints.encode({}, {f"{ZONES}:order": time}))

    def bounds(self) -> list[tuple[float, int]]:
        """Look up the offsets. Return the time of each bound, with the number of the lookup whose records it is for."""
        self._lookups += 1
        known_until = {TopicPartition(ZONES, 0): self._lookups}
        committed = {"shop": dict(self._committed)}
        ends = self.ends.copy()
        active = self._activity.observe(ends, self._lookups)
        lookup = Lookup(
            began_at=self._lookups,
            known_until=known_until,
            committed=committed,
            ends=ends,
            active=active,
            wall_clock_ms=self.wall_clock_ms,
        )
        return [(time, *ends.values()) for time, ends in self.upstream.observe(lookup).known_until.items()]


def test_the_slowest_partition_with_a_backlog_holds_the_watermark() -> None:
    writers = Writers()
    writers.set(0, end=9, committed=9, time=10)
    writers.set(1, end=9, committed=5, time=700)
    writers.ends[TopicPartition("trips", 2)] = 1  # Its task has never run.
    assert writers.bounds() == [(NO_TIME, 1)]
    assert writers.upstream.held_back_by == ("trips", 2)
    writers.set(2, end=1, committed=1, time=20)
    assert writers.bounds() == [(700, 2)]
    assert writers.upstream.held_back_by == ("trips", 1)
    writers.set(1, end=9, committed=9, time=900)
    assert writers.bounds() == [(inf, 3)]
    assert writers.upstream.held_back_by is None


def test_a_partition_that_keeps_up_with_steady_traffic_holds_back_only_newer_records() -> None:
    writers = Writers()
    writers.set(0, end=5, committed=0, time=10)
    assert writers.bounds() == [(10, 1)]
    writers.set(0, end=10, committed=5, time=11)
    assert writers.bounds() == [(11, 2), (inf, 1)]


def test_with_an_idle_time_a_partition_without_lag_holds_the_watermark_until_it_is_silent() -> None:
    writers = Writers(idle_ms=1_500)  # The lookups are a second apart.
    times = []
    for lookup in range(1, 7):
        slow = min(lookup, 3)
        writers.set(0, end=lookup, committed=lookup, time=900 + lookup)
        writers.set(1, end=slow, committed=slow, time=slow)
        times.append(max(writers.bounds())[0])
    assert times == [1, 2, 3, 3, 905, 906]


def watermarks_with_a_slow_producer(writers: Writers) -> list[float]:
    """Partition 1 is 900 ms behind, and quiet after the third lookup. The lookups are a second apart."""
    times = []
    for lookup in range(1, 8):
        slow = min(lookup, 3)
        writers.set(0, end=lookup, committed=lookup, time=900 + lookup)
        writers.set(1, end=slow, committed=slow, time=slow)
        times.append(max(writers.bounds())[0])
    return times


def test_a_producer_that_is_behind_holds_the_watermark_until_it_is_quiet() -> None:
    writers = Writers(grace_ms=1000)
    writers.wall_clock_ms = 60_000
    assert watermarks_with_a_slow_producer(writers) == [1, 2, 3, 3, 3, inf, inf]


@pytest.mark.parametrize(("wall_clock_ms", "grace_ms"), [(1000, 0), (60_000, 2000)])
def test_a_producer_that_is_current_or_well_within_the_grace_period_holds_nothing(
    wall_clock_ms: int, grace_ms: int
) -> None:
    writers = Writers(grace_ms=grace_ms)
    writers.wall_clock_ms = wall_clock_ms
    assert watermarks_with_a_slow_producer(writers) == [inf] * 7


def test_a_busy_partition_whose_records_are_filtered_out_does_not_hold_results_for_ever() -> None:
    writers = Writers()
    writers.wall_clock_ms = 60_000
    causes = []
    for lookup in range(1, 6):
        writers.set(0, end=lookup, committed=lookup, time=900 + lookup)
        writers.set(1, end=lookup, committed=lookup, time=5)
        writers.bounds()
        causes.append(writers.upstream.held_back_by)
    assert causes == [("trips", 1)] * 3 + [None] * 2


@pytest.mark.parametrize("lookups_per_commit", [1, 3, 50])
def test_a_silent_writer_under_steady_traffic_neither_holds_back_nor_pauses_a_backlog(lookups_per_commit: int) -> None:
    writers = Writers()
    writers.ends[TopicPartition(ZONES, 1)] = 2 * upstream.WAITING_RECORDS_MAX
    for lookup in range(1, 1000):
        writers.set(0, end=10**9, committed=lookup, time=lookup)
        writers.set(1, end=lookup + 1, committed=lookup - lookup % lookups_per_commit, time=NO_TIME)
        known_until = dict(writers.bounds())
        if lookup > 4 * lookups_per_commit:
            assert lookup - known_until[lookup] <= 4 * lookups_per_commit
            assert (writers.upstream.held_back_by, writers.upstream.too_fast) == (("trips", 0), set())
    assert len(writers.upstream._rounds) < 20


def test_fast_writers_wait_when_too_many_records_do() -> None:
    writers = Writers()
    for number, time in enumerate((10, 500, 900)):
        writers.set(number, end=9, committed=5, time=time)
    writers.bounds()
    assert writers.upstream.too_fast == set()
    writers.ends[TopicPartition(ZONES, 1)] = 2 * upstream.WAITING_RECORDS_MAX
    writers.bounds()
    assert (writers.upstream.slowest, writers.upstream.too_fast) == ({(0, 0)}, {(0, 1), (0, 2)})


@pytest.mark.parametrize("has_written", [False, True])
def test_the_reader_of_an_unsorted_topic_waits_for_the_first_record_of_each_writer(has_written: bool) -> None:
    parts = hourly_counts().topology.split()
    stages = (*stages_of("shop", parts), Stage(group="filter", number=0, inputs=("all",), outputs=("trips",)))
    reader = Upstream(stages[0], Graph(stages), Ordering(parts), {"all": 2, "trips": 2, ZONES: 2})
    written = checkpoints.encode({}, {"trips:order": 10})
    committed = {
        TopicPartition("all", 0): OffsetAndMetadata(5, written),
        TopicPartition("all", 1): OffsetAndMetadata(5, written if has_written else ""),
    }
    lookup = Lookup(began_at=1, known_until={}, committed={"filter": committed}, ends=dict.fromkeys(committed, 9))
    assert list(reader.observe(lookup).known_until) == [inf if has_written else NO_TIME]

    after_timeout = replace(lookup, began_at=2, abandoned=["filter"])
    assert list(reader.observe(after_timeout).known_until) == [inf]
    assert reader.abandoned_backlogs(after_timeout) == (set() if has_written else {"filter"})


def test_a_count_is_ordered_only_if_a_later_operation_needs_that() -> None:
    app = App("shop", "127.0.0.1:1")
    counts = app.stream("trips", value=str).group_by(str, key=str, name="zones").count(name="counts")
    assert list(Ordering(app.topology.split()).writers) == []
    counts.to_stream().group_by(str, key=str, name="sizes").window(Tumbling(10)).count(name="changes")
    assert sorted(Ordering(app.topology.split()).writers) == ["shop-sizes-repartition", ZONES]


@pytest.mark.parametrize("is_looked_up", [False, True])
def test_a_foreign_key_join_is_not_ordered_and_says_so_where_that_matters(is_looked_up: bool) -> None:
    app = App("shop", "127.0.0.1:1")
    orders, customers = (app.table(name, key=str, value=str, name=name) for name in ("orders", "customers"))
    joined = orders.join(customers, max, foreign_key=str, name="joined")
    if is_looked_up:
        app.stream("payments", key=str, value=str).join(joined, max).to("out")
    ordering = Ordering(app.topology.split())
    assert ordering.writers == {}
    named = [warning.split()[1] for warning in ordering.warnings()]
    assert named == (["shop-joined-subscription-response-topic"] if is_looked_up else [])


def test_a_table_that_is_joined_before_and_after_a_repartition_is_reported() -> None:
    app = App("shop", "127.0.0.1:1")
    people = app.table("people", key=str, value=str, name="people")
    app.stream("sales", key=str, value=str).join(people, max).repartition(name="sellers").join(people, max).to("out")
    (warning,) = Ordering(app.topology.split()).warnings()
    assert warning.startswith("topic shop-sellers-repartition is on a cycle")


@pytest.mark.parametrize("takes_advice", [False, True])
def test_a_stream_that_is_merged_with_its_own_result_is_reported(takes_advice: bool) -> None:
    app = App("shop", "127.0.0.1:1")
    trips = app.stream("trips", key=str, value=str)
    latest = trips.group_by(str, key=str, name="zones").reduce(lambda _, new: new, name="latest")
    latest.to_stream().merge(trips.repartition(name="trips") if takes_advice else trips).to("out")
    ordering = Ordering(app.topology.split())
    assert (ZONES in ordering.writers) == takes_advice
    assert [warning.split()[1] for warning in ordering.warnings()] == ([] if takes_advice else [ZONES])


def test_a_topic_of_its_own_before_a_window_is_followed() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("trips", value=str).select_key(str, key=str).to("by-zone")
    app.stream("by-zone", key=str, value=str).group_by_key().window(Tumbling(10)).count(name="counts")
    parts = app.topology.split()
    stages = stages_of("shop", parts)
    assert Ordering(parts).warnings() == []
    assert list(Upstream(stages[1], Graph(stages), Ordering(parts), {}).inputs) == ["by-zone"]


def test_the_driver_processes_a_batch_on_several_partitions_as_workers_do() -> None:
    driver = TestDriver(hourly_counts(), partitions=4)
    with driver.batch():
        for time in range(100):
            driver.send("trips", "north", key=f"car{time % 7}", timestamp_ms=time)
    assert dict(driver.read("counts", key=str, value=int)) == {f"north {start}": 10 for start in range(0, 100, 10)}
