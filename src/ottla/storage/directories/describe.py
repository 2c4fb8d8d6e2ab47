"""Describe a node's log directories for DescribeLogDirs: the space on their disks, and the logs in them."""

from collections.abc import Iterable

from msgspec import Struct

from ottla.model import TopicPartition, Uuid
from ottla.storage.log_store import LogStore
from ottla.wire.disk_status import BrokerDisks


class LogSize(Struct, frozen=True, kw_only=True):
    """One partition in the description of a log directory. ``size`` in bytes."""

    topic_partition: TopicPartition
    size: int
    log_end_offset: int


class LogDirectoryDescription(Struct, frozen=True, kw_only=True):
    """One log directory. If it is offline, ``error`` is set and the sizes and logs are empty."""

    path: str
    directory_id: Uuid
    error: str | None
    total_bytes: int
    usable_bytes: int
    cordoned: bool
    logs: tuple[LogSize, ...]


def describe_disks(store: LogStore, offline: Iterable[TopicPartition] = ()) -> BrokerDisks:
    """Return the last measurements of the disks. On the event loop."""
    statuses = {directory: directory.reserve.status() for directory in store.all_online()}
    logs = [statuses.pop(directory) for directory in store.directories if directory in statuses]
    return BrokerDisks(logs=logs, metadata=next(iter(statuses.values()), None), offline=list(offline))


def describe_directories(store: LogStore) -> list[LogDirectoryDescription]:
    """Describe all log directories. Blocking, because it asks the file systems; any thread."""
    descriptions = []
    for directory in store.directories:
        total, usable = -1, -1
        logs: tuple[LogSize, ...] = ()
        error = str(directory.failure) if directory.failure is not None else None
        if error is None:
            try:
                total, usable = store.disk.usage(directory.path)
            except OSError as failure:
                error = str(failure)
            else:
                logs = tuple(
                    LogSize(topic_partition=log.topic_partition, size=log.size, log_end_offset=log.log_end_offset)
                    for log in store.logs_in(directory)
                )
        descriptions.append(
            LogDirectoryDescription(
                path=directory.path,
                directory_id=directory.directory_id,
                error=error,
                total_bytes=total,
                usable_bytes=usable,
                cordoned=directory.path in store.cordoned,
                logs=logs,
            )
        )
    return descriptions
