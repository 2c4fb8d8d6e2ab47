"""Moving the offsets of a group: the plan, and its execution."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Self

import msgspec
from msgspec import Struct

from ottla.model import TopicPartition
from ottla.model.delays import is_retry_topic
from ottla.operations.errors import OperationError, Warn, raise_first
from ottla.operations.positions import Position, parse_partition, parse_position, resolve
from ottla.operations.rows import SeekRow
from ottla.settings.properties import decode_marked

if TYPE_CHECKING:
    from ottla.client import Admin

Chosen = Sequence[tuple[str, int | None]]
"""Selected topics, each with one partition or with all (``None``). An empty sequence selects everything."""


class ResetTarget(Struct, frozen=True, kw_only=True):
    """The target of a move. One of the fields is set: a position, another group, or offsets by partition."""

    position: Position | None = None
    group: str | None = None
    offsets: Mapping[TopicPartition, int] | None = None

    @classmethod
    def parse(cls, position: str | None, group: str | None, file: bytes | None) -> Self:
        """Parse the options of the command. Raises ``ValueError``."""
        return cls(
            position=None if position is None else parse_position(position),
            group=group,
            offsets=None if file is None else read_offsets(file),
        )


class _Line(Struct):
    topic: str
    partition: int
    offset: int | None = None
    after: int | None = None
    committed: int | None = None


def read_offsets(content: bytes) -> dict[TopicPartition, int]:
    """Read offsets from lines ``topic partition offset`` or from JSON. Raises ``ValueError``."""
    try:
        text = decode_marked(content).encode().lstrip()
    except UnicodeDecodeError:
        raise ValueError("the file is not UTF-8 text") from None
    lines = _json_lines(text) if text[:1] in (b"[", b"{") else _text_lines(text)
    offsets = {}
    for line in lines:
        offset = next((offset for offset in (line.offset, line.after, line.committed) if offset is not None), None)
        if offset is not None:
            offsets[TopicPartition(line.topic, line.partition)] = offset
    return offsets


async def plan(admin: "Admin", name: str, goal: ResetTarget, chosen: Chosen, warn: Warn) -> list[SeekRow]:
    """Return the old and the new offset of each partition, without a change of the cluster."""
    from ottla.operations import groups

    before = await groups.positions(admin, name)
    if goal.position is not None:
        if not before and not chosen:
            raise OperationError(f"group {name!r} has committed no offsets", "select the topics with --topic.")
        partitions = await _topic_partitions(admin, before, chosen)
        starts, ends = await groups.bounds(admin, partitions)
        alive = [partition for partition in partitions if partition in ends]
        after = await resolve(admin, goal.position, alive, starts, ends)
    else:
        wanted = await groups.positions(admin, goal.group) if goal.group else dict(goal.offsets or {})
        if goal.group and not wanted:
            await groups.describe_group(admin, goal.group)
            raise OperationError(
                f"group {goal.group!r} has committed no offsets",
                "`ottla group describe` shows a group's committed offsets.",
            )
        wanted = {partition: offset for partition, offset in wanted.items() if is_chosen(partition, chosen)}
        starts, ends = await groups.bounds(admin, wanted)
        # An offset outside the log is replaced by the nearest one that exists.
        after = {
            partition: min(max(offset, starts[partition]), ends[partition])
            for partition, offset in wanted.items()
            if partition in ends
        }
        if gone := sorted(wanted.keys() - after.keys()):
            warn(f"skipped (nonexistent or without a leader): {', '.join(map(str, gone))}")
    # A retry topic has finished retries until they are deleted, and those of another group are not this group's.
    moved = [partition for partition in sorted(after) if chosen or not is_retry_topic(partition.topic)]
    return [seek_row(name, partition, before.get(partition), after[partition]) for partition in moved]


async def carry_out(admin: "Admin", name: str, rows: Sequence[SeekRow]) -> None:
    """Commit the planned offsets. Those of a streams application keep the part of their metadata that stays true."""
    from ottla.client import OffsetAndMetadata
    from ottla.operations.applications.seek_metadata import after_seek

    offsets = {
        TopicPartition(row.topic, row.partition): OffsetAndMetadata(row.after) for row in rows if row.after is not None
    }
    for partition, old in (await admin.group_offsets(name, offsets)).items():
        if isinstance(old, OffsetAndMetadata):
            offset = offsets[partition].offset
            metadata = after_seek(old.metadata, old_offset=old.offset, new_offset=offset)
            offsets[partition] = OffsetAndMetadata(offset, metadata)
    raise_first(await admin.alter_group_offsets(name, offsets))


async def restart_share_group(admin: "Admin", name: str, rows: Sequence[SeekRow]) -> None:
    """Set the planned start offsets. Even one that does not move discards the acknowledgements of later records."""
    offsets = {TopicPartition(row.topic, row.partition): row.after for row in rows if row.after is not None}
    if offsets:
        raise_first(await admin.alter_share_group_offsets(name, offsets))


def parse_chosen(texts: Iterable[str]) -> Chosen:
    """Parse texts of the form ``TOPIC`` or ``TOPIC:PARTITION``."""
    chosen: list[tuple[str, int | None]] = []
    for text in texts:
        try:
            partition = parse_partition(text)
            chosen.append((partition.topic, partition.partition))
        except ValueError:
            chosen.append((text, None))
    return chosen


def is_chosen(partition: TopicPartition, chosen: Chosen) -> bool:
    """Return True if the partition is selected; without a selection, all partitions are."""
    return not chosen or any(
        topic == partition.topic and number in (None, partition.partition) for topic, number in chosen
    )


async def _topic_partitions(
    admin: "Admin", committed: Mapping[TopicPartition, int], chosen: Chosen
) -> list[TopicPartition]:
    if not chosen:
        return sorted(committed)
    partitions: set[TopicPartition] = set()
    for topic, number in chosen:
        (described,) = await admin.describe_topics([topic])
        known = described.partitions
        if number is not None and number not in known:
            raise OperationError(f"topic {topic!r} has no partition {number}", f"it has {len(known)}, numbered from 0.")
        partitions |= {TopicPartition(topic, partition) for partition in known if number in (None, partition)}
    return sorted(partitions)


def seek_row(group: str, partition: TopicPartition, before: int | None, after: int) -> SeekRow:
    return SeekRow(
        group=group,
        topic=partition.topic,
        partition=partition.partition,
        before=before,
        after=after,
        change=None if before is None else after - before,
    )


def _text_lines(text: bytes) -> list[_Line]:
    lines = []
    for number, line in enumerate(text.decode("utf-8", "replace").splitlines(), 1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        if len(words) != 3 or not words[1].isdigit() or not words[2].isdigit():
            raise ValueError(f"line {number} is not `topic partition offset`: {line[:60]!r}")
        lines.append(_Line(topic=words[0], partition=int(words[1]), offset=int(words[2])))
    return lines


def _json_lines(text: bytes) -> list[_Line]:
    lines: list[_Line] = []
    try:
        for document in _documents(text):
            for item in document if isinstance(document, list) else [document]:
                described = isinstance(item, dict) and isinstance(item.get("partitions"), list)
                lines += msgspec.convert(item["partitions"] if described else [item], list[_Line])
    except msgspec.MsgspecError as error:
        raise ValueError(f"not the output of `group describe -o json` or `group seek -o json`: {error}") from None
    return lines


def _documents(text: bytes) -> list[Any]:
    """Parse one JSON document, or one per line."""
    try:
        return [msgspec.json.decode(text)]
    except msgspec.DecodeError:
        return [msgspec.json.decode(line) for line in text.splitlines() if line.strip()]
