"""The cut of generated histories: transactions are whole, and each restored input has been processed at most once."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from random import Random
from unittest.mock import patch

import pytest
from msgspec import json
from msgspec.structs import replace
from tests.harness import seeds
from tests.harness.simulated_transactions import DECISIONS, INPUTS, OUTPUTS, START_MS, Cluster, Conditions, Value

from ottla.backup.cut import CutError, Plan, Planner, Target, choose_target
from ottla.backup.cut.order import Rank
from ottla.backup.cut.transaction_log import TransactionLogReader
from ottla.backup.layout import Point
from ottla.groups.records import OffsetKey
from ottla.model import TopicPartition
from ottla.model.internal_topics import TRANSACTION_STATE
from ottla.records.batch import iter_headers, read_header
from ottla.records.control import read_end_transaction
from ottla.records.reader import read_records

pytestmark = pytest.mark.slow


def plan_for(cluster: Cluster, target: Target) -> Plan:
    planner = Planner(target)
    for topic in target.topics:
        for index, state in enumerate(topic.partitions):
            planner.scan(topic.name, index).feed(b"".join(cluster.logs[topic.name, index][: state.end_offset]))
    return planner.finish()


def committed_records(cluster: Cluster, plan: Plan, partition: TopicPartition) -> dict[int, Value]:
    """Return what a consumer with `read_committed` gets from the restored partition."""
    end = plan.partitions[partition].end_offset
    log = memoryview(b"".join(cluster.logs[partition][:end]) + plan.partitions[partition].markers(end))
    pending: dict[int, dict[int, Value]] = {}
    committed = {}
    for position, header in iter_headers(log):
        if header.is_control:
            records = pending.pop(header.producer_id, {})
            if read_end_transaction(log[position:]).committed:
                committed.update(records)
        else:
            (record,) = read_records(log[position:])
            pending.setdefault(header.producer_id, {})[record.offset] = json.decode(record.value, type=Value)
    assert not pending, "an open transaction would block consumers"
    return committed


def check(cluster: Cluster, target: Target, skew_ms: float) -> None:
    plan = plan_for(cluster, target)
    assert not missing_transactions(cluster, target, plan, skew_ms)
    assert not plan.notices


def is_exact(cluster: Cluster, target: Target, skew_ms: float) -> bool:
    """Return False if the moment is refused or has a notice. Assert that nothing is missing without one."""
    try:
        plan = plan_for(cluster, target)
    except CutError:
        return False
    if missing_transactions(cluster, target, plan, skew_ms):
        assert any("may lack a producer's last transaction" in notice for notice in plan.notices)
    return not plan.notices


def missing_transactions(cluster: Cluster, target: Target, plan: Plan, skew_ms: float) -> list[int]:
    """Assert that the restored state is consistent. Return the transactions from before the moment that it lacks."""
    missing = []
    records = {partition: committed_records(cluster, plan, partition) for partition in (*INPUTS, *OUTPUTS)}
    restored = Counter(value.transaction for values in records.values() for value in values.values())
    for number, outcome in enumerate(cluster.outcomes):
        assert restored[number] in (0, outcome.records), f"transaction {number} is not whole"
        if outcome.decided_ms is None:
            assert not restored[number], f"transaction {number} was not committed"
        elif outcome.decided_ms < target.moment_ms - skew_ms and not restored[number]:
            missing.append(number)
        elif target.interval and outcome.decided_ms > target.moment_ms + 1:
            assert not restored[number], f"transaction {number} was committed after the moment"
    processed = sorted(value.source for partition in OUTPUTS for value in records[partition].values())
    consumed = []
    for partition in INPUTS:
        committed = plan.group_offsets.get(OffsetKey("processor", *partition))
        position = committed.offset if committed else 0
        assert position <= plan.partitions[partition].end_offset
        consumed += [(partition.partition, offset) for offset in records[partition] if offset < position]
    assert processed == sorted(consumed)
    return missing


def targets(points: list[Point], rng: Random, skew_ms: float) -> list[Target]:
    # A moment before the timestamps of all records and before the first point is refused.
    earliest_ms = min(START_MS + int(skew_ms) + 10, points[0].cut_ms)
    moments = [point.moment_ms for point in points]
    moments += [rng.randint(earliest_ms, points[-1].moment_ms) for _ in range(4)]
    return [choose_target(points, moment_ms) for moment_ms in moments]


def simulate(seed: int, conditions: Conditions, interval_ms: float = 300) -> tuple[Cluster, list[Target]]:
    rng = Random(seed)
    cluster = Cluster(rng, conditions)
    cluster.run(points=3, interval_ms=interval_ms)
    return cluster, targets(cluster.points, rng, conditions.skew_ms)


@pytest.mark.parametrize("seed", seeds.several(3))
@pytest.mark.parametrize("conditions", [Conditions(skew_ms=1), Conditions(skew_ms=2000, raise_epochs=True)], ids=str)
def test_every_cut_is_consistent(seed: int, conditions: Conditions) -> None:
    cluster, found = simulate(seed, conditions)
    for target in found:
        check(cluster, target, conditions.skew_ms)


def test_clocks_that_differ_by_a_fraction_of_a_millisecond_are_no_reason_to_refuse() -> None:
    cluster, found = simulate(2, Conditions(skew_ms=1, raise_epochs=False), interval_ms=100)
    for target in found:
        check(cluster, target, 1)


def test_with_more_skew_than_time_between_commits_a_cut_is_consistent_or_refused() -> None:
    exact = []
    for seed in seeds.several(4):
        cluster, found = simulate(seed, Conditions(skew_ms=40, raise_epochs=False))
        exact += [is_exact(cluster, target, 40) for target in found]
    assert sum(exact) > len(exact) / 2


OUTAGES = Conditions(skew_ms=1, pause_ms=8000, outage_ms=400_000)
LONG_WAITS = (755942628, 755942629, 755942630)
"""Seeds with which a restore point waits so long for markers that the transaction log is cut minutes after it."""


@pytest.mark.parametrize("seed", [0, 1, 2, *LONG_WAITS])
def test_markers_that_an_outage_delays_for_minutes(seed: int) -> None:
    cluster, found = simulate(seed, OUTAGES, interval_ms=400_000)
    for target in found:
        check(cluster, target, OUTAGES.skew_ms)


def targets_in_long_outages(cluster: Cluster) -> list[Target]:
    """Return moments at which a producer has been stalled for six minutes, and stays so beyond the horizon."""
    moments = []
    for partition in DECISIONS:
        previous_ms: dict[bytes, int] = {}
        for batch in cluster.logs[partition]:
            (record,) = read_records(batch)
            if record.timestamp - previous_ms.get(record.key, record.timestamp) > 430_000:
                moments.append(record.timestamp - 70_000)
            previous_ms[record.key] = record.timestamp
    last = cluster.points[-1]
    return [choose_target([last], min(moment_ms, last.moment_ms)) for moment_ms in moments]


@pytest.mark.parametrize("seed", [2, 5])
def test_a_moment_late_in_an_outage(seed: int) -> None:
    cluster, _ = simulate(seed, replace(OUTAGES, outage_ms=900_000), interval_ms=200_000)
    found = targets_in_long_outages(cluster)
    assert found
    for target in found:
        check(cluster, target, OUTAGES.skew_ms)


def compact(log: list[bytes], end_offset: int) -> None:
    latest: dict[bytes, int] = {}
    for offset in range(end_offset):
        if not log[offset]:
            continue
        (record,) = read_records(log[offset])
        if record.key in latest:
            log[latest[record.key]] = b""
        latest[record.key] = offset


def test_a_delayed_marker_whose_decision_was_compacted_splits_nothing() -> None:
    cluster, _ = simulate(119, OUTAGES, interval_ms=400_000)
    target = choose_target(cluster.points, cluster.points[0].cut_ms + 5000)
    for partition in DECISIONS:
        compact(cluster.logs[partition], target.floors[partition])
    with suppress(CutError):
        check(cluster, target, OUTAGES.skew_ms)


def any_conditions(rng: Random) -> Conditions:
    has_outages = rng.random() < 0.7
    return Conditions(
        skew_ms=rng.choice([0, 1, 40]),
        pause_ms=rng.choice([8000, 40_000]) if has_outages else 10,
        outage_ms=rng.choice([400_000, 900_000]) if has_outages else 200,
        raise_epochs=rng.choice([None, False, True]),
        unused_partitions=rng.random() < 0.5,
        partitions_per_producer=rng.choice([1, 2, 3, 3]),
    )


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(9, id="compacted decision in an outage"),
        pytest.param(15, id="compacted decision that raises the epoch"),
        pytest.param(30, id="delayed decision with an unused partition"),
        pytest.param(642923188, id="delayed decision after a hole, whose first marker seems older"),
        pytest.param(609150921, id="short history, and a delayed marker that fits the next decision"),
        pytest.param(609150933, id="short history, and a skew of one pause between commits"),
        *(pytest.param(seed, marks=pytest.mark.soak) for seed in seeds.several(200)),
    ],
)
def test_a_cut_is_exact_or_says_why_not(seed: int) -> None:
    conditions = any_conditions(Random(seed))
    has_outages = conditions.outage_ms >= OUTAGES.outage_ms
    cluster, found = simulate(seed, conditions, interval_ms=300_000 if has_outages else 200)
    found += targets_in_long_outages(cluster)[:4]
    # At these moments a restore point has not yet read the offsets of the transaction log.
    for point in cluster.points[:-1]:
        found.append(choose_target(cluster.points, point.cut_ms + (5000 if has_outages else 5)))
    exact = [is_exact(cluster, target, conditions.skew_ms) for target in found]
    assert any(exact)
    for target in sorted(found, key=lambda target: [target.floors[partition] for partition in DECISIONS]):
        for partition in DECISIONS:
            compact(cluster.logs[partition], target.floors[partition])
        is_exact(cluster, target, conditions.skew_ms)


@pytest.mark.parametrize("seed", [7, 10, *(pytest.param(seed, marks=pytest.mark.soak) for seed in seeds.several(200))])
def test_nothing_is_split_where_the_compacted_part_of_the_transaction_log_ends(seed: int) -> None:
    rng = Random(seed)
    skew_ms, pause_ms = rng.choice([5, 40]), rng.choice([2000, 8000])
    has_unused = rng.random() < 0.5
    conditions = Conditions(skew_ms=skew_ms, pause_ms=pause_ms, raise_epochs=False, unused_partitions=has_unused)
    cluster, _ = simulate(seed, conditions, interval_ms=pause_ms)
    records = sorted(
        (read_header(batch).max_timestamp, partition, offset)
        for partition in DECISIONS
        for offset, batch in enumerate(cluster.logs[partition])
    )
    for timestamp, partition, offset in records[-40:]:
        compact(cluster.logs[partition], offset + 1)
        moment_ms = timestamp + rng.randint(-skew_ms, 10)
        if cluster.points[0].cut_ms < moment_ms <= cluster.points[-1].moment_ms:
            is_exact(cluster, choose_target(cluster.points, moment_ms), skew_ms)
        is_exact(cluster, choose_target(cluster.points, None), skew_ms)


def test_a_restore_point_just_after_the_compacted_part_of_the_transaction_log_is_exact() -> None:
    cluster, (_, target, *_) = simulate(59, Conditions(pause_ms=2000, raise_epochs=False), interval_ms=6000)
    for partition in DECISIONS:
        log = cluster.logs[partition]
        compact(log, sum(read_header(batch).max_timestamp < target.moment_ms - 200 for batch in log))
    check(cluster, target, 0)


def test_commits_without_decisions_take_linear_work() -> None:
    cluster, _ = simulate(1, Conditions(raise_epochs=True), interval_ms=1000)
    target = choose_target(cluster.points[-1:], START_MS + 100)
    for partition in DECISIONS:
        compact(cluster.logs[partition], len(cluster.logs[partition]) // 2)
    with patch("ottla.backup.cut.order.Rank", wraps=Rank) as rank:
        (notice,) = plan_for(cluster, target).notices
    assert all(partition.topic in notice for partition in (*INPUTS, *OUTPUTS))
    assert rank.call_count < sum(map(len, cluster.logs.values()))


def test_old_decisions_are_forgotten() -> None:
    cluster, found = simulate(1, Conditions(pause_ms=8000), interval_ms=600_000)
    target = found[len(cluster.points) - 1]
    reader = TransactionLogReader(target, target.topics[-1].partitions[0])
    for batch in cluster.logs[DECISIONS[0]]:
        reader.read(memoryview(batch), read_header(batch), is_certain=True, follows_hole=False)
    oldest_ms = min(history.decisions[0].prepared_ms for history in reader.histories().values())
    assert START_MS < target.moment_ms - 700_000 < oldest_ms


def remove_transactions(log: list[bytes], before_ms: int, rng: Random) -> None:
    """Remove some of the transactions that end before a time, with or without their markers, as compaction does."""
    parts: dict[int, list[int]] = {}
    for offset, batch in enumerate(log):
        header = read_header(batch)
        if header.max_timestamp >= before_ms:
            return
        if not header.is_control:
            parts.setdefault(header.producer_id, []).append(offset)
            continue
        batches = parts.pop(header.producer_id, [])
        for removed in rng.choice([[], batches, [*batches, offset]]):
            log[removed] = b""


@pytest.mark.parametrize("seed", seeds.several(3))
def test_compaction_up_to_the_moment_does_not_move_the_cut(seed: int) -> None:
    cluster, found = simulate(seed, Conditions(raise_epochs=False))
    target = found[len(cluster.points) - 1]
    expected = plan_for(cluster, target)
    rng = Random(seed)
    for partition in (*INPUTS, *OUTPUTS):
        remove_transactions(cluster.logs[partition], target.moment_ms, rng)
    assert plan_for(cluster, target) == expected


def without_transaction_log(target: Target) -> Target:
    return replace(target, topics=tuple(topic for topic in target.topics if topic.name != TRANSACTION_STATE))


def test_raised_epochs_need_no_transaction_log() -> None:
    cluster, found = simulate(seeds.seed(), Conditions(raise_epochs=True))
    for target in found[: len(cluster.points)]:
        check(cluster, without_transaction_log(target), 0)


def test_without_the_transaction_log_other_producers_are_named() -> None:
    cluster, found = simulate(1, Conditions(raise_epochs=False))
    (notice,) = plan_for(cluster, without_transaction_log(found[0])).notices
    assert "lacks __transaction_state" in notice


def test_markers_that_fit_no_decision_are_refused() -> None:
    cluster, found = simulate(1, Conditions(raise_epochs=False, skew_ms=600_000))
    with pytest.raises(CutError, match="cannot be restored whole"):
        plan_for(cluster, found[1])


@pytest.mark.parametrize("seed", seeds.several(8))
def test_transactions_are_whole_in_the_partitions_that_were_not_offline(seed: int) -> None:
    cluster, _ = simulate(seed, Conditions(raise_epochs=False), interval_ms=100)
    first, _, last = cluster.points
    name, index = offline = Random(seed).choice(INPUTS)
    (copied,) = [topic.partitions[index] for topic in first.topics if topic.name == name]
    state = replace(copied, cut_offset=copied.end_offset, complete_until_ms=first.moment_ms)
    topics = tuple(
        replace(topic, partitions=(*topic.partitions[:index], state, *topic.partitions[index + 1 :]))
        if topic.name == name
        else topic
        for topic in last.topics
    )

    def restored(point: Point) -> Counter[int]:
        plan = plan_for(cluster, choose_target([point], None))
        online = [committed_records(cluster, plan, partition) for partition in {*INPUTS, *OUTPUTS} - {offline}]
        return Counter(value.transaction for records in online for value in records.values())

    found = restored(replace(last, topics=topics))
    whole = restored(last)
    for number, outcome in enumerate(cluster.outcomes):
        is_required = outcome.decided_ms is not None and outcome.decided_ms < last.moment_ms
        assert found[number] == whole[number] or not (found[number] or is_required)
