"""The results of windows and joins over complete input. Nothing here knows about partitions or arrival."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

from harness.event_time.inputs import Event

Counts = dict[tuple[str, int], int]
"""By key and window start."""
Pair = tuple[int | None, int | None]
"""The ids of the two sides of a join's result."""


def hopping_counts(records: Iterable[tuple[str, int]], size: int, advance: int) -> Counts:
    """Count keys with timestamps."""
    return Counter(
        (key, start) for key, time in records for start in range(time // advance * advance, time - size, -advance)
    )


def sliding_counts(records: Iterable[tuple[str, int]], size: int) -> Counts:
    """A window ends at each record, and one starts just after it."""
    counts = {}
    for key, times in _times_by_key(records).items():
        for start in {start for time in times for start in (time - size, time + 1)}:
            if count := sum(start <= time <= start + size for time in times):
                counts[key, start] = count
    return counts


def session_counts(records: Iterable[tuple[str, int]], gap: int) -> Counts:
    counts: Counts = Counter()
    for key, times in _times_by_key(records).items():
        start = previous = times[0]
        for time in times:
            if time - previous > gap:
                start = time
            counts[key, start] += 1
            previous = time
    return counts


def first_and_last(events: Iterable[Event], size: int | None) -> dict[tuple[str, int], int]:
    """Return for each zone and tumbling window the id of the last event, by the zone and the id of the first."""
    ids = defaultdict(list)
    for event in sorted(events, key=lambda event: event.time):
        ids[event.zone, size and event.time // size].append(event.id)
    return {(zone, found[0]): found[-1] for (zone, _), found in ids.items()}


def stream_pairs(left: Sequence[Event], right: Sequence[Event], within: int, kind: str) -> Counter[Pair]:
    pairs: list[Pair] = [
        (first.id, second.id)
        for first in left
        for second in right
        if first.owner == second.owner and abs(first.time - second.time) <= within
    ]
    matched = {number for pair in pairs for number in pair}
    if kind != "inner":
        pairs += [(event.id, None) for event in left if event.id not in matched]
    if kind == "outer":
        pairs += [(None, event.id) for event in right if event.id not in matched]
    return Counter(pairs)


def table_pairs(stream: Sequence[Event], table: Sequence[Event], kind: str) -> Counter[Pair]:
    """Join each event with its owner's row as of its time."""
    pairs: list[Pair] = []
    for event in stream:
        versions = [row for row in table if row.owner == event.owner and row.time <= event.time]
        if versions and not versions[-1].is_tombstone:
            pairs.append((event.id, versions[-1].id))
        elif kind == "left":
            pairs.append((event.id, None))
    return Counter(pairs)


def silences(events: Iterable[Event], length: int, until: int) -> Counter[tuple[str, int]]:
    """Return each owner and time at which it has had no event for so long, up to a time."""
    return Counter(
        (owner, time + length)
        for owner, times in _times_by_key((event.owner, event.time) for event in events).items()
        for time, following in zip(times, [*times[1:], until], strict=True)
        if time + length <= following
    )


def _times_by_key(records: Iterable[tuple[str, int]]) -> dict[str, list[int]]:
    times = defaultdict(list)
    for key, time in sorted(records):
        times[key].append(time)
    return times
