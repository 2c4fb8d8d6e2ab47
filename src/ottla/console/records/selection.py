"""The query parameters that select records, and the offsets that they stand for.

A cursor is ``PARTITION:OFFSET,...``. Each offset is the boundary between the records that were read and the others.
"""

import re
from collections.abc import Mapping
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct, field

from ottla.client import Admin, TopicPartition
from ottla.console.monitor.topics import known_offsets
from ottla.console.records.decoder import Encoding
from ottla.console.records.pages import Order, Ranges
from ottla.formats.display.decodings import Decoding
from ottla.formats.display.search import Scope
from ottla.operations import groups
from ottla.operations.positions import Position, parse_position, parse_time, resolve
from ottla.services.http import HttpError

Isolation = Literal["read_uncommitted", "read_committed"]
ALL_TIMES: Final = range(-(2**63), 2**63)
_CURSOR_ENTRY = re.compile(r"(\d{1,10}):(\d{1,19})", re.ASCII)


class Selection(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Where to begin: at ``cursor``, else at the offsets of ``group``, else at ``from``, else at the first record in
    ``order``. Where to stop: at the cursor ``until``, else at the last record."""

    order: Order = "oldest"
    position: str = field(default="", name="from")
    cursor: str = ""
    until: str = ""
    group: str = ""
    from_time: str = ""
    to_time: str = ""
    """Only the records whose timestamp is at least ``from_time`` and less than ``to_time``."""
    partition: Annotated[int, Meta(ge=0)] | None = None
    contains: str = ""
    scope: Scope = field(default="all", name="in")
    key: str | None = None
    """Only the records whose key is displayed as exactly this text."""
    isolation: Isolation | None = None
    encoding: Encoding = "text"
    key_as: Decoding = "auto"
    value_as: Decoding = "auto"
    proto: str = ""
    """The id of uploaded `.proto` files."""
    key_message: str = ""
    value_message: str = ""

    @property
    def isolation_level(self) -> Isolation:
        return self.isolation or ("read_uncommitted" if self.key is None else "read_committed")

    @property
    def is_search(self) -> bool:
        return bool(self.contains) or self.key is not None

    def __post_init__(self) -> None:
        if self.encoding == "base64" and (self.key_as, self.value_as) != ("auto", "auto") and not self.is_search:
            raise ValueError("key_as and value_as cannot be combined with encoding=base64, except for a search")
        if bool(self.proto) != ("protobuf" in (self.key_as, self.value_as)):
            raise ValueError("key_as=protobuf or value_as=protobuf and proto need each other")
        if self.key_message and self.key_as != "protobuf":
            raise ValueError("key_message needs key_as=protobuf")
        if self.value_message and self.value_as != "protobuf":
            raise ValueError("value_message needs value_as=protobuf")


class Selected(Struct, frozen=True, kw_only=True):
    """The offsets to read, and the partitions that cannot be read because they have no leader."""

    ranges: Ranges
    ends: dict[int, int]
    leaderless: list[int]
    times: range
    """The timestamps of the wanted records. Timestamps are not ordered, so ``ranges`` has other records too."""


async def select(admin: Admin, topic: str, selection: Selection) -> Selected:
    """Look up the offsets of a selection."""
    (metadata,) = await admin.describe_topics([topic])
    if selection.partition is not None and selection.partition not in metadata.partitions:
        raise HttpError(400, f"topic {topic} has no partition {selection.partition}")
    numbers = sorted(metadata.partitions) if selection.partition is None else [selection.partition]
    known = await known_offsets(admin, [metadata], read_committed=selection.isolation_level == "read_committed")
    bounds = {partition: offsets for partition, offsets in known.items() if partition.partition in numbers}
    begin, until = await _beginning(admin, topic, selection, bounds), parse_cursor(selection.until)
    if selection.order == "oldest":
        # With read_committed, an offset can be beyond the last stable offset and still be valid.
        ahead = {key: begin[key.partition] for key, (_, end) in bounds.items() if begin.get(key.partition, 0) > end}
        await refuse_beyond_end(admin, ahead)
    lower, upper = (begin, until) if selection.order == "oldest" else (until, begin)
    times = _times(selection)
    if times.start > 0:
        # All records before this offset are older. No such offset exists for the end: a later record can be late.
        firsts = await _resolve(admin, Position(kind="time", number=times.start), bounds)
        lower = lower | {key.partition: max(first, lower.get(key.partition, 0)) for key, first in firsts.items()}
    ranges = {}
    for (_, number), (start, end) in bounds.items():
        first = max(start, lower.get(number, start))
        ranges[number] = range(first, max(first, min(end, upper.get(number, end))))
    ends = {partition.partition: end for partition, (_, end) in bounds.items()}
    leaderless = [number for number in numbers if number not in ranges]
    return Selected(ranges=ranges, ends=ends, leaderless=leaderless, times=times)


async def refuse_beyond_end(admin: Admin, offsets: Mapping[TopicPartition, int]) -> None:
    """Raise 416 for an offset beyond the end of its partition, from which a consumer would skip the next records."""
    _, ends = await groups.bounds(admin, offsets) if offsets else ({}, {})
    for partition, end in sorted(ends.items()):
        if offsets[partition] > end:
            reason = f"offset {offsets[partition]} is beyond the end of {partition}, which is {end}"
            raise HttpError(416, f"{reason}: the topic may have been recreated or truncated")


async def _beginning(
    admin: Admin, topic: str, selection: Selection, bounds: Mapping[TopicPartition, tuple[int, int]]
) -> dict[int, int]:
    offsets: dict[TopicPartition, int] = {}
    if selection.position:
        try:
            position = parse_position(selection.position)
        except ValueError as error:
            raise HttpError(400, f"from: {error}") from None
        offsets = await _resolve(admin, position, bounds)
    if selection.group:
        offsets |= await groups.committed_offsets(admin, selection.group)
    numbered = {partition.partition: offset for partition, offset in offsets.items() if partition.topic == topic}
    return numbered | parse_cursor(selection.cursor)


async def _resolve(
    admin: Admin, position: Position, bounds: Mapping[TopicPartition, tuple[int, int]]
) -> dict[TopicPartition, int]:
    starts, ends = ({partition: offsets[side] for partition, offsets in bounds.items()} for side in (0, 1))
    return await resolve(admin, position, bounds, starts, ends)


def _times(selection: Selection) -> range:
    start = _time("from_time", selection.from_time) if selection.from_time else ALL_TIMES.start
    stop = _time("to_time", selection.to_time) if selection.to_time else ALL_TIMES.stop
    if stop <= start:
        raise HttpError(400, "the end of the time range must be after its start")
    return range(start, stop)


def _time(name: str, text: str) -> int:
    try:
        timestamp_ms = parse_time(text)
    except ValueError as error:
        raise HttpError(400, f"{name}: {error}") from None
    if abs(timestamp_ms) not in ALL_TIMES:
        raise HttpError(400, f"{name}: {text[:40]} is out of range")
    return timestamp_ms


def next_cursor(selection: Selection, remaining: Ranges) -> str:
    """Return the cursor after a page. A partition without a leader keeps its offset."""
    side = "start" if selection.order == "oldest" else "stop"
    offsets = {partition: getattr(offsets, side) for partition, offsets in remaining.items()}
    return format_cursor(parse_cursor(selection.cursor) | offsets)


def format_cursor(offsets: Mapping[int, int]) -> str:
    return ",".join(f"{partition}:{offset}" for partition, offset in sorted(offsets.items()))


def parse_cursor(text: str) -> dict[int, int]:
    offsets = {}
    for entry in text.split(",") if text else ():
        match = _CURSOR_ENTRY.fullmatch(entry)
        if match is None or int(match[2]) >= 2**63:
            raise HttpError(400, f"invalid cursor: {entry[:40]!r} is not PARTITION:OFFSET")
        offsets[int(match[1])] = int(match[2])
    return offsets
