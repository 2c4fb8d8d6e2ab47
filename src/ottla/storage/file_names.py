"""File and directory names of a log directory, as Kafka writes them."""

import re
from typing import Final

from ottla.model import TopicPartition

FILLER: Final = b"\x7f"
"""The byte that pads the active segment behind its last batch (``flush/preallocation``)."""
LOG_SUFFIX: Final = ".log"
OFFSET_INDEX_SUFFIX: Final = ".index"
TIME_INDEX_SUFFIX: Final = ".timeindex"
TXN_INDEX_SUFFIX: Final = ".txnindex"
SNAPSHOT_SUFFIX: Final = ".snapshot"
KEY_INDEX_SUFFIX: Final = ".keys"
"""Ottla's own (``keys/runs``). Apache Kafka ignores these files."""
ERASING_FILE: Final = "erasing"
"""Ottla's own, and empty. While it is in a partition's directory, the log keeps its key index whatever its settings."""
SEGMENT_SUFFIXES: Final = (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)
INDEX_SUFFIXES: Final = (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)

DELETED_SUFFIX: Final = ".deleted"
CLEANED_SUFFIX: Final = ".cleaned"
SWAP_SUFFIX: Final = ".swap"
STAGED_SUFFIX: Final = ".new"
"""A key index file of a cleaned segment. Not ``.cleaned``: recovery would conclude from it that no swap had begun."""
METADATA_SNAPSHOT_DELETED_SUFFIX: Final = ".checkpoint.deleted"

DELETE_DIRECTORY_SUFFIX: Final = "-delete"
FUTURE_DIRECTORY_SUFFIX: Final = "-future"
STRAY_DIRECTORY_SUFFIX: Final = "-stray"

PARTITION_METADATA: Final = "partition.metadata"
LEADER_EPOCH_CHECKPOINT: Final = "leader-epoch-checkpoint"
RECOVERY_POINT_CHECKPOINT: Final = "recovery-point-offset-checkpoint"
LOG_START_CHECKPOINT: Final = "log-start-offset-checkpoint"
HIGH_WATERMARK_CHECKPOINT: Final = "replication-offset-checkpoint"
CLEANER_CHECKPOINT: Final = "cleaner-offset-checkpoint"
META_PROPERTIES: Final = "meta.properties"
CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
RUNNING: Final = ".ottla_running"
RESERVE: Final = ".ottla_reserve"
"""Holds space for a completely full disk (``directories/reserve``). Apache Kafka ignores it."""
FORMAT_2: Final = ".ottla_format_2"
SQL_STATE: Final = "sql-state"
"""The SQL server's state under `ottla start`. It is inside the directory of the metadata log: Apache Kafka ignores
directories there, but refuses to start with any in a log directory that is not a partition's."""
LOCK: Final = ".lock"
CLUSTER_METADATA: Final = TopicPartition("__cluster_metadata", 0)

NAME_BYTES_MAX: Final = 255
"""The longest name of a directory. A long topic name is cut to make room for the suffix."""

_MARKED_DIRECTORY = re.compile(r"^(?P<partition>.+)\.(?P<unique>[0-9a-f]{32})(?P<mark>-delete|-future|-stray)$")
_KEY_INDEX_FILE = r"\d{20}\.\d+\.keys(\.new)?(\.tmp)?"
_SEGMENT_FILE = re.compile(r"^(?P<offset>\d{20})(?P<suffix>\..+)$")


def segment_file(base_offset: int, suffix: str) -> str:
    return f"{base_offset:020d}{suffix}"


def parse_segment_file(name: str) -> tuple[int, str] | None:
    """Return ``(base offset, suffix)`` of a segment's file, or None. The suffix begins at the first dot."""
    match = _SEGMENT_FILE.match(name)
    return (int(match["offset"]), match["suffix"]) if match else None


def is_key_index_file(name: str) -> bool:
    """Return True for a file of the key index, also if it is staged or unfinished."""
    return KEY_INDEX_SUFFIX in name and re.fullmatch(_KEY_INDEX_FILE, name) is not None


def offset_in(name: str) -> int:
    """Return the base offset in the name of a segment's file. It is above all offsets if the name has none."""
    parsed = parse_segment_file(name)
    return parsed[0] if parsed else 2**63


def parse_partition_directory(name: str) -> TopicPartition | None:
    """Return the partition whose directory has this name, or None if it is not the name of a partition directory."""
    topic, dash, partition = name.rpartition("-")
    if not dash or not topic or not partition.isascii() or not partition.isdigit():
        return None
    return TopicPartition(topic, int(partition))


def parse_marked_directory(name: str) -> tuple[str, str] | None:
    """Return ``(partition directory, mark)`` of a ``-delete``, ``-future`` or ``-stray`` directory, else None."""
    match = _MARKED_DIRECTORY.match(name)
    return (match["partition"], match["mark"]) if match else None


def marked_directory(topic_partition: TopicPartition, unique: str, mark: str) -> str:
    """Return a name like ``<topic>-<p>.<32 hex>-delete``. The topic is cut if the name would be too long."""
    tail = f"-{topic_partition.partition}.{unique}{mark}"
    return topic_partition.topic[: NAME_BYTES_MAX - len(tail)] + tail
