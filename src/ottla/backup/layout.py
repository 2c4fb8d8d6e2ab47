"""The objects of a backup: their names and formats.

::

    journal/NUMBER.json    Entry: the slices that were copied since the entry before, and perhaps a restore point
    chunks/NUMBER-ID       record batches as the brokers sent them, in slices of one or more partitions
    slices/NUMBER-ID.json  SliceList: some slices of a base entry that a prune has written
    keys/ID.json           WrappedKey: the data key of an encrypted backup, whose JSON objects are ``Encrypted``

An entry is written after its chunks, so it refers only to complete ones. Entries are numbered without gaps. A backup
consists of the newest entry that ``is_base``, all later ones, and the restore points of its ``earlier_points``.

A number is taken by a put that fails if the entry exists, so each entry continues the one before it, however many
writers there are. A chunk has the number of the entry for which it was written. If that entry exists and no entry
refers to the chunk, none ever will.
"""

import re
from collections.abc import Mapping
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from ottla.model.backup_status import MissedRecords

JOURNAL: Final = "journal"
CHUNKS: Final = "chunks"
SLICE_LISTS: Final = "slices"
KEYS: Final = "keys"
VERSION: Final = 2
"""An object has version 1 unless releases up to 0.4.0 would misread it: they refuse any other."""
_ENTRY_NAME: Final = re.compile(rf"{JOURNAL}/([0-9]{{12}})\.json")
_PART_NAME: Final = re.compile(rf"(?:{CHUNKS}|{SLICE_LISTS})/([0-9]{{12}})-[0-9a-f]{{16}}(?:\.json)?")


class Slice(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Consecutive batches of one partition in a chunk: all that the source had in ``[start_offset, end_offset)``."""

    log_id: int
    start_offset: int
    end_offset: int
    chunk: str
    """Empty if ``size`` is 0: compaction has removed all batches of these offsets."""
    position: int
    size: int
    crc32c: int
    compacted_below: int = 0
    """If compaction has removed records from the slice: the high watermark when it was read.

    The records that replaced them are below that offset, so a log that ends earlier may lack the value of a key.
    """


class PartitionState(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A partition at a restore point."""

    log_id: int
    """Identifies the partition's slices. A partition gets a new one if it has to be copied again from its start."""
    start_offset: int
    cut_offset: int
    """The high watermark at the restore point."""
    end_offset: int
    """How far the copy goes. Each transaction with a marker below any ``cut_offset`` has ended below this offset."""
    complete_until_ms: int | None = None
    """Only if the partition was offline: the moment of the last point that has all its records, or 0.

    The offsets are then those of what had been copied before, and the guarantee of ``end_offset`` does not hold.
    """

    @property
    def is_offline(self) -> bool:
        return self.complete_until_ms is not None


class TopicState(Struct, frozen=True, kw_only=True):
    name: str
    topic_id: str
    replication_factor: int
    configs: Mapping[str, str]
    """The topic's own settings."""
    inherited_configs: Mapping[str, str]
    """The effective values of its other settings. A key that is missing has Ottla's default."""
    lacks_configs: bool = False
    """True if the source has not revealed the topic's settings."""
    partitions: tuple[PartitionState, ...]


class GroupOffset(Struct, frozen=True, kw_only=True):
    group: str
    topic: str
    partition: int
    offset: int
    metadata: str


class Acl(Struct, frozen=True, kw_only=True):
    """An ACL, with the numbers of Kafka's protocol."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int


class Quota(Struct, frozen=True, kw_only=True):
    entity: Mapping[str, str | None]
    """The name for each entity type. None stands for the default."""
    values: Mapping[str, float]


class TopicOffsets(Struct, frozen=True, kw_only=True):
    """The log start offset and the high watermark of each partition of a topic. Both are -1 for an offline one."""

    topic_id: str
    start_offsets: tuple[int, ...]
    end_offsets: tuple[int, ...]


class Sample(Struct, frozen=True, kw_only=True):
    """The topics as they were listed between ``start_ms`` and ``end_ms``, without those of the coordinators."""

    start_ms: int
    end_ms: int
    changes: Mapping[str, TopicOffsets | None]
    """The topics that differ from the sample before it in the same point. None is a deleted one."""


class Point(Struct, frozen=True, kw_only=True):
    """A restore point: the cluster with everything that it had acknowledged before ``moment_ms``."""

    moment_ms: int
    cut_ms: int = 0
    """When the last ``cut_offset`` had been read. The point has nothing that began later."""
    topics: tuple[TopicState, ...]
    """They include the internal topics of the coordinators, if the source lets them be read."""
    group_offsets: tuple[GroupOffset, ...] = ()
    """The committed offsets, which are listed here only if ``__consumer_offsets`` is not among the topics."""
    acls: tuple[Acl, ...] = ()
    quotas: tuple[Quota, ...] = ()
    cluster_configs: Mapping[str, str] = {}
    """The dynamic defaults of all brokers."""
    broker_configs: Mapping[int, Mapping[str, str | None]] | None = None
    """The effective settings of each leader. A missing key has Ottla's default, and None is a secret.

    Releases up to 0.4.0 wrote none, and left out the ``inherited_configs`` that the source called defaults.
    """
    features: Mapping[str, int] = {}
    """The finalized level of each feature."""
    group_configs: Mapping[str, Mapping[str, str]] = {}
    """The own settings of each group that has some."""
    omissions: tuple[str, ...] = ()
    """A sentence for each thing that the source has and does not reveal, and for each guarantee that it cannot give."""
    denied_topics: tuple[str, ...] = ()
    """The topics that are missing for lack of Read."""
    last_copied: tuple[TopicState, ...] = ()
    """Each denied topic that an earlier point has, as it was in the last such point."""
    missed: MissedRecords | None = None
    excluded_topics: tuple[str, ...] = ()
    """The topics that the entry's ``selection`` leaves out."""
    samples: tuple[Sample, ...] = ()
    """What ``create --follow`` has seen since its previous point, oldest first."""


class LastBatch(Struct, frozen=True, array_like=True):
    """The last batch of a copy. The source's log has diverged from the copy if it has another one there."""

    base_offset: int
    next_offset: int
    leader_epoch: int
    crc: int


class LogCopy(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How far a partition has been copied. ``create`` continues from here."""

    topic: str
    topic_id: str
    partition: int
    log_id: int
    first_offset: int
    """Where the copy began."""
    start_offset: int
    """No later restore point needs the offsets below this."""
    end_offset: int
    read_ms: int
    """When the copy last reached the high watermark, or else when it began."""
    last_batch: LastBatch | None = None
    size: int = 0
    slice_count: int = 0
    may_lack_tombstones: bool = False


class SliceList(Struct, frozen=True, kw_only=True):
    version: Literal[1] = 1
    slices: tuple[Slice, ...]


class TopicSelection(Struct, frozen=True, kw_only=True):
    """The patterns of ``--topic`` and ``--exclude-topic``. Without any, it selects all topics."""

    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()


class EarlierPoint(Struct, frozen=True, array_like=True):
    """A restore point that a prune has kept before a base. Nothing else of its entry counts."""

    number: int
    moment_ms: int
    size: int
    """The bytes of the base's slices that were copied for this point, or for removed ones just before it."""


class Entry(Struct, frozen=True, kw_only=True):
    version: Literal[1, 2] = 1
    """2 with a ``selection`` or ``earlier_points``."""
    number: int
    entry_id: str = ""
    previous_id: str = ""
    """The random ``entry_id`` of the entry before. Without conditional puts, another writer can replace that one."""
    cluster_id: str
    is_base: bool = False
    """True for the first entry, and for one into which a prune has merged what is still needed of the earlier ones."""
    slices: tuple[Slice, ...] = ()
    slice_lists: tuple[str, ...] = ()
    """The objects that list further slices of this entry."""
    earlier_points: tuple[EarlierPoint, ...] = ()
    """Oldest first."""
    selection: TopicSelection = TopicSelection()
    point: Point | None = None
    logs: tuple[LogCopy, ...] = ()
    """All partitions that are being copied, so that ``create`` needs only the newest entry."""
    next_log_id: int = 0
    newest_moment_ms: int = 0
    """The moment of the newest restore point up to this entry. Moments rise with the numbers of their entries."""


class Encrypted(Struct, frozen=True, kw_only=True):
    """What is stored for an entry or a slice list of an encrypted backup."""

    version: Literal[2]
    key_id: str
    ciphertext: bytes


class WrappedKey(Struct, frozen=True, kw_only=True):
    version: Literal[2]
    key_id: str
    salt: bytes
    scrypt_cost: Annotated[int, Meta(ge=1, le=20)]
    """The binary logarithm of scrypt's N."""
    ciphertext: bytes


def entry_name(number: int) -> str:
    return f"{JOURNAL}/{number:012d}.json"


def chunk_name(chunk: str) -> str:
    return f"{CHUNKS}/{chunk}"


def slice_list_name(slice_list: str) -> str:
    return f"{SLICE_LISTS}/{slice_list}.json"


def key_name(unique: bytes) -> str:
    return f"{KEYS}/{unique.hex()}.json"


def part_id(number: int, unique: bytes) -> str:
    """Return what identifies a chunk or a slice list of the entry ``number``. ``unique`` has eight bytes."""
    return f"{number:012d}-{unique.hex()}"


def entry_number(name: str) -> int | None:
    """Return the number in an entry's name; None for any other object."""
    match = _ENTRY_NAME.fullmatch(name)
    return None if match is None else int(match[1])


def part_number(name: str) -> int | None:
    """Return the number of the entry for which a chunk or a slice list was written; None for any other object."""
    match = _PART_NAME.fullmatch(name)
    return None if match is None else int(match[1])
