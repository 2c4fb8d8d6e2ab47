"""Chooses the offsets that a scan fetches, and checks that they still have the records which ``as_of`` needs."""

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping

from msgspec import Struct

from ottla.analytics.errors import IncompleteHistoryError
from ottla.analytics.scans.cluster import Cluster, Ranges, Snapshot
from ottla.analytics.scans.predicates import Bounds, Condition, bounds_of


class Plan(Struct, frozen=True, kw_only=True):
    """The offsets to fetch. In the partitions of ``gapless``, a gap from compaction may hide a row of ``as_of``."""

    ranges: Ranges
    gapless: frozenset[int] = frozenset()
    passed_over: Ranges = {}
    """The offsets of a compacted topic before those found by time. They may have had records that match."""


async def plan_scan(cluster: Cluster, snapshot: Snapshot, condition: Condition | None, history_ms: int | None) -> Plan:
    """Plan a scan for the records that satisfy a condition.

    With ``history_ms``, raise ``IncompleteHistoryError`` if such records may have been deleted since that time.
    """
    bounds = {}
    for partition in snapshot.ranges:
        limits = Bounds() if condition is None else bounds_of(condition, partition)
        if limits is not None:
            bounds[partition] = limits
    ranges = await _ranges(cluster, snapshot, bounds)
    passed_over = await _passed_over(cluster, snapshot, bounds, ranges)
    if history_ms is None:
        return Plan(ranges=ranges, passed_over=passed_over)
    gapless = await overwritten_partitions(cluster, snapshot, ranges, history_ms)
    for partition, offsets in ranges.items():
        log_start = snapshot.ranges[partition].start
        if max(bounds[partition].start, 0) < log_start == offsets.start:
            reason = f"the records of partition {partition} before offset {log_start} have been deleted"
            raise IncompleteHistoryError(snapshot.topic, reason)
        if partition in gapless and offsets.start > log_start:
            # A lookup by time passes over a gap that is directly before the offset that it finds.
            ranges[partition] = range(offsets.start - 1, offsets.stop)
    return Plan(ranges=ranges, gapless=gapless, passed_over=passed_over)


async def _ranges(cluster: Cluster, snapshot: Snapshot, bounds: Mapping[int, Bounds]) -> dict[int, range]:
    partitions_by_time = defaultdict(list)
    for partition, limits in bounds.items():
        if limits.since_ms > 0:
            partitions_by_time[limits.since_ms].append(partition)
    first_offsets: dict[int, int] = {}
    for time_ms, partitions in partitions_by_time.items():
        first_offsets |= await cluster.first_offsets_since(snapshot, partitions, time_ms)
    ranges = {}
    for partition, limits in bounds.items():
        visible = snapshot.ranges[partition]
        start = max(visible.start, limits.start, first_offsets.get(partition, 0))
        ranges[partition] = range(start, min(visible.stop, limits.stop))
    return ranges


async def _passed_over(cluster: Cluster, snapshot: Snapshot, bounds: Mapping[int, Bounds], ranges: Ranges) -> Ranges:
    passed_over = {}
    for partition, offsets in ranges.items():
        start = max(snapshot.ranges[partition].start, bounds[partition].start)
        if before := range(start, min(offsets.start, offsets.stop)):
            passed_over[partition] = before
    return passed_over if passed_over and (await cluster.cleaning(snapshot.topic)).is_enabled else {}


async def overwritten_partitions(
    cluster: Cluster, snapshot: Snapshot, partitions: Iterable[int], time_ms: int
) -> frozenset[int]:
    """Return the partitions in which compaction can have replaced records with those from after a time."""
    lag_ms = (await cluster.cleaning(snapshot.topic)).min_compaction_lag_ms
    # Without a lag, the cleaner also takes records from the future.
    if lag_ms and time.time() * 1000 - lag_ms <= time_ms:
        return frozenset()
    present = snapshot.followed_by(await cluster.snapshot_after(snapshot))
    later = await cluster.first_offsets_since(present, partitions, time_ms + 1)
    return frozenset(partition for partition, offset in later.items() if offset < present.ranges[partition].stop)
