"""Read and write the small text files of a log directory.

These are offset checkpoints, topic ids, the identity of the directory and the mark of a clean shutdown. A checkpoint
has the version (0) on the first line, the number of entries on the second, and then one entry on each line. A file is
always replaced as a whole.
"""

import json
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.model import TopicPartition, Uuid
from ottla.settings.properties import parse_properties
from ottla.storage.disk import Disk
from ottla.storage.errors import UnfinishedRestore
from ottla.storage.file_names import CLEAN_SHUTDOWN, META_PROPERTIES, PARTITION_METADATA, RUNNING

UNFINISHED_RESTORE: Final = "unfinished-restore"
"""The version in ``meta.properties`` during a restore. Apache Kafka and older releases refuse it too."""


class MalformedFile(ValueError):
    """A file that does not have the format that Apache Kafka writes."""


def encode_lines(entries: list[str]) -> bytes:
    return "".join(f"{line}\n" for line in ("0", str(len(entries)), *entries)).encode()


def decode_lines(path: str, data: bytes) -> list[list[str]]:
    """Return the fields of each entry. Raises ``MalformedFile``."""
    try:
        lines = data.decode("utf-8").splitlines()
        version, count = int(lines[0]), int(lines[1])
    except (UnicodeDecodeError, IndexError, ValueError) as error:
        raise MalformedFile(f"{path}: no version and count") from error
    if version != 0:
        raise MalformedFile(f"{path}: unknown version {version}")
    entries = [line.split() for line in lines[2:] if line.strip()]
    if len(entries) != count:
        raise MalformedFile(f"{path}: {count} entries announced, {len(entries)} found")
    return entries


# Offset checkpoints --------------------------------------------------------------------------------------------------


def read_offsets(disk: Disk, path: str) -> dict[TopicPartition, int]:
    """Read an offset checkpoint. Return no offsets if the file does not exist. Raises ``MalformedFile``."""
    try:
        data = disk.read_file(path)
    except FileNotFoundError:
        return {}
    offsets: dict[TopicPartition, int] = {}
    for fields in decode_lines(path, data):
        try:
            topic, partition, offset = fields
            offsets[TopicPartition(topic, int(partition))] = int(offset)
        except ValueError as error:
            raise MalformedFile(f"{path}: malformed entry {' '.join(fields)!r}") from error
    return offsets


def write_offsets(disk: Disk, path: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Replace an offset checkpoint durably."""
    entries = [f"{topic} {partition} {offset}" for (topic, partition), offset in offsets.items()]
    disk.replace_file(path, encode_lines(entries), durable=True)


# Topic id ------------------------------------------------------------------------------------------------------------


def read_topic_id(disk: Disk, directory: str) -> Uuid | None:
    """Return the id in ``partition.metadata``, or None if the file does not exist. Raises ``MalformedFile``."""
    path = os.path.join(directory, PARTITION_METADATA)
    try:
        lines = disk.read_file(path).decode("utf-8", "replace").splitlines()
    except FileNotFoundError:
        return None
    fields = dict(line.split(": ", 1) for line in lines if ": " in line)
    try:
        if int(fields["version"]) != 0:
            raise MalformedFile(f"{path}: unknown version {fields['version']}")
        topic_id = Uuid.parse(fields["topic_id"].strip())
    except MalformedFile:
        raise
    except (KeyError, ValueError) as error:
        raise MalformedFile(f"{path}: no version and topic id") from error
    if topic_id == Uuid.ZERO:
        raise MalformedFile(f"{path}: the topic id is zero")
    return topic_id


def write_topic_id(disk: Disk, directory: str, topic_id: Uuid, *, durable: bool) -> None:
    data = f"version: 0\ntopic_id: {topic_id}".encode()
    disk.replace_file(os.path.join(directory, PARTITION_METADATA), data, durable=durable)


# Identity of a log directory -----------------------------------------------------------------------------------------


class MetaProperties(Struct, frozen=True, kw_only=True):
    """The identity of a log directory. Kafka brokers before 3.7 wrote no ``directory_id``."""

    cluster_id: str
    node_id: int
    directory_id: Uuid | None


def read_meta_properties(disk: Disk, directory: str) -> MetaProperties | None:
    """Read ``meta.properties`` of version 0 or 1. Return None if it does not exist.

    Raises ``MalformedFile`` and ``UnfinishedRestore``.
    """
    path = os.path.join(directory, META_PROPERTIES)
    try:
        text = disk.read_file(path).decode("latin-1")
    except FileNotFoundError:
        return None
    try:
        fields = {name: value.strip() for name, value in parse_properties(text).items()}
        if fields.get("version") == UNFINISHED_RESTORE:
            raise UnfinishedRestore(directory, "`ottla backup restore` has not finished writing it")
        version = int(fields.get("version", "0"))
        if version not in {0, 1}:
            raise MalformedFile(f"{path}: unknown version {version}")
        node_id = int(fields["node.id"] if version else fields["broker.id"])
        directory_id = Uuid.parse(fields["directory.id"]) if "directory.id" in fields else None
        return MetaProperties(cluster_id=fields["cluster.id"], node_id=node_id, directory_id=directory_id)
    except MalformedFile:
        raise
    except (KeyError, ValueError) as error:
        raise MalformedFile(f"{path}: incomplete or malformed ({error})") from error


def write_meta_properties(disk: Disk, directory: str, properties: MetaProperties) -> None:
    lines = ["#", f"cluster.id={properties.cluster_id}"]
    if properties.directory_id is not None:
        lines.append(f"directory.id={properties.directory_id}")
    lines += [f"node.id={properties.node_id}", "version=1"]
    data = "".join(f"{line}\n" for line in lines).encode("latin-1")
    disk.replace_file(os.path.join(directory, META_PROPERTIES), data, durable=True)


def write_unfinished_restore(disk: Disk, directory: str) -> None:
    """Keep brokers from opening the directory, until ``write_meta_properties``."""
    disk.replace_file(
        os.path.join(directory, META_PROPERTIES), f"version={UNFINISHED_RESTORE}\n".encode(), durable=True
    )


# Clean shutdown ------------------------------------------------------------------------------------------------------


def take_clean_shutdown(disk: Disk, directory: str) -> int | None:
    """Remove the mark of a clean shutdown, durably, and return its broker epoch, or -1 if that is unknown.

    Return None if there is no mark. Call this before the logs are opened: a crash after that is an unclean shutdown.
    """
    path = os.path.join(directory, CLEAN_SHUTDOWN)
    try:
        data = disk.read_file(path)
    except FileNotFoundError:
        return None
    disk.unlink(path)
    disk.sync_directory(directory)
    try:
        return int(json.loads(data)["brokerEpoch"])
    except ValueError, KeyError, TypeError:
        return -1


def write_running(disk: Disk, directory: str, broker_epoch: int) -> None:
    """Note which process writes here. It need not be durable: after a power cut it means nothing."""
    original = disk.identity(os.path.join(directory, META_PROPERTIES))
    note = {"brokerEpoch": broker_epoch, "boot": disk.boot_id(), "original": original}
    disk.replace_file(os.path.join(directory, RUNNING), json.dumps(note).encode(), durable=False)


def remove_running(disk: Disk, directory: str) -> None:
    """Remove that note, because the disk may have lost something."""
    with suppress(OSError):
        disk.unlink(os.path.join(directory, RUNNING))


def read_running(disk: Disk, directory: str) -> int:
    """Return the epoch of the broker that wrote here last, or -1 if the machine was started again since then, or if
    this is a copy of its directory.

    The system keeps what a process has written, also if the process was killed.
    """
    boot, original = disk.boot_id(), disk.identity(os.path.join(directory, META_PROPERTIES))
    try:
        found = json.loads(disk.read_file(os.path.join(directory, RUNNING)))
        return int(found["brokerEpoch"]) if boot and (found["boot"], found["original"]) == (boot, original) else -1
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return -1


def write_clean_shutdown(disk: Disk, directory: str, broker_epoch: int) -> None:
    data = json.dumps({"version": 0, "brokerEpoch": broker_epoch}, separators=(",", ":")).encode()
    disk.replace_file(os.path.join(directory, CLEAN_SHUTDOWN), data, durable=True)
