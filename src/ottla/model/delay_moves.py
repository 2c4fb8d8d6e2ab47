"""How a mover that was killed leaves its move to the next one (docs/design/clients.md#delayed-jobs).

Before a mover writes the copies of a level's records, it commits a ``Move`` as the metadata of the level's offset. Each
copy names its origin in a header. The next mover reads what the destinations have gained since, and writes only the
copies that it does not find::

    level 2, committed offset 40     {"stop": 43, "levels": {"1": 17}, "target": {"0": 900}}
    level 1, from offset 17          the copy of offset 40
    target-0, from offset 900        the copy of offset 42, among other records: only 41 is left to move

Invariants: every copy of a record from the committed offset on is at or after the move's offset of its partition.
Movers and workers delete no record from there on.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.model.delays import Header, checksum

ORIGIN_HEADER: Final = "ottla.origin"
ALL_PARTITIONS: Final = -1
"""Stands for each partition of a target, in a move that has too many to list."""
METADATA_CHARACTERS_MAX: Final = 4096
"""Kafka's default of ``offset.metadata.max.bytes``."""


class Move(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The records of a level that may have copies already, and where those would be."""

    stop: int
    """The offset after the last of the records. They begin at the committed offset."""
    levels: dict[int, int] = {}
    """By partition of the delay topic, its end offset before the first copy was written."""
    target: dict[int, int] = {}
    """The same for the target."""

    def joined(self, other: "Move | None") -> "Move":
        """Return a move that covers the copies of both."""
        if other is None:
            return self
        return Move(
            stop=max(self.stop, other.stop),
            levels=_lowest([self.levels, other.levels]),
            target=_lowest([self.target, other.target]),
        )

    def target_start(self, partition: int) -> int | None:
        """Return the offset from which a partition of the target may have copies; None if it has none."""
        return min((self.target[key] for key in (partition, ALL_PARTITIONS) if key in self.target), default=None)


def encode_move(move: Move | None) -> str:
    """Return the metadata of a level's committed offset."""
    if move is None:
        return ""
    encoded = msgspec.json.encode(move)
    if len(encoded) > METADATA_CHARACTERS_MAX:
        encoded = msgspec.json.encode(replace(move, target={ALL_PARTITIONS: min(move.target.values())}))
    return encoded.decode()


def decode_move(metadata: str | None) -> Move | None:
    try:
        return msgspec.json.decode(metadata or "", type=Move)
    except msgspec.DecodeError:
        return None


def origin_prefix(delay_topic: str, level: int) -> bytes:
    """Return what the origins of a level's records begin with. A handler may forward headers to another queue."""
    return f"{checksum(delay_topic)}:{level}:".encode()


def origin_of(prefix: bytes, offset: int, appended_ms: int) -> bytes:
    """Return the origin of a record's copy. The time tells apart the records that have one offset after a restore."""
    return b"%b%d:%d" % (prefix, offset, appended_ms)


def origin_among(headers: Sequence[Header], prefix: bytes, offsets: range) -> bytes | None:
    """Return the origin of a record if it is the copy of one of these offsets of a level."""
    for name, origin in headers:
        if name == ORIGIN_HEADER and origin is not None and origin.startswith(prefix):
            offset = origin.removeprefix(prefix).partition(b":")[0]
            if offset.isdigit() and len(offset) < 20 and int(offset) in offsets:
                return origin
    return None


def without_origin(headers: Sequence[Header]) -> tuple[Header, ...]:
    return tuple(header for header in headers if header[0] != ORIGIN_HEADER)


def _lowest(mappings: Iterable[Mapping[int, int]]) -> dict[int, int]:
    lowest: dict[int, int] = {}
    for offsets in mappings:
        for partition, offset in offsets.items():
            lowest[partition] = min(offset, lowest.get(partition, offset))
    return lowest
