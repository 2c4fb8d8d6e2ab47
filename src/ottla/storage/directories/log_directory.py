"""One log directory of ``log.dirs``: its lock, its identity, its checkpoints, its reserve and its failure."""

import os
from collections.abc import Mapping
from random import Random
from threading import Lock

from ottla.model import TopicPartition, Uuid
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_files import (
    MalformedFile,
    MetaProperties,
    read_meta_properties,
    read_offsets,
    read_running,
    remove_running,
    take_clean_shutdown,
    write_clean_shutdown,
    write_meta_properties,
    write_offsets,
    write_running,
)
from ottla.storage.directories.reserve import Reserve
from ottla.storage.disk import Disk
from ottla.storage.errors import LogDirectoryError
from ottla.storage.file_names import (
    CLEANER_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOCK,
    LOG_START_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)

_log = get_logger("ottla.storage.store")

RESERVED_DIRECTORY_IDS = 100


class LogDirectory:
    """An opened log directory. It stays locked until ``unlock``."""

    def __init__(self, disk: Disk, path: str) -> None:
        self.disk = disk
        self.path = path
        self.failure: OSError | None = None
        self.clean_shutdown = False
        self.broker_epoch = -1
        """The last broker epoch, or -1 if something that was written in it may be missing."""
        self.directory_id = Uuid.ZERO
        self.recovery_points: dict[TopicPartition, int] = {}
        self.recovery_points_known = True
        """False if the checkpoint exists but cannot be read. Then any record may have been durable."""
        self.checkpointing = Lock()
        """Held while a checkpoint is collected and written, because the event loop and worker threads both do that."""
        self.log_starts: dict[TopicPartition, int] = {}
        self.high_watermarks: dict[TopicPartition, int] = {}
        self.clean_points: dict[TopicPartition, int] = {}
        """The offsets up to which compacted logs are clean.

        Always current, unlike the other offsets, which were loaded.
        """
        self.reserve = Reserve(disk, path)
        self._lock = -1

    @classmethod
    def open(cls, disk: Disk, path: str, *, cluster_id: str, node_id: int, rng: Random) -> "LogDirectory":
        """Lock the directory and read its identity and its checkpoints. A new directory is formatted. Blocking.

        Raises ``OSError``, and ``LogDirectoryError`` if the directory is in use or belongs to another node.
        """
        directory = cls(disk, path)
        disk.sync_new_names(disk.make_directories(path))
        directory._take_lock()
        directory.reserve.open()
        try:
            directory._identify(cluster_id, node_id, rng)
            directory._read_checkpoints()
            epoch = take_clean_shutdown(disk, path)
            killed_epoch = read_running(disk, path)
        except BaseException:
            directory.unlock()
            raise
        directory.clean_shutdown = epoch is not None
        directory.broker_epoch = killed_epoch if epoch is None else epoch
        return directory

    @classmethod
    def offline(cls, disk: Disk, path: str, error: OSError) -> "LogDirectory":
        """Return a directory that is offline from the start, because its disk reported an error."""
        directory = cls(disk, path)
        directory.failure = error
        return directory

    def _take_lock(self) -> None:
        try:
            self._lock = self.disk.lock(self._file(LOCK))
        except BlockingIOError as error:
            raise LogDirectoryError(
                self.path, f"in use: {self._file(LOCK)} is locked by another process. Stop it, or choose another one."
            ) from error

    def _identify(self, cluster_id: str, node_id: int, rng: Random) -> None:
        try:
            properties = read_meta_properties(self.disk, self.path)
        except MalformedFile as error:
            raise LogDirectoryError(self.path, str(error)) from error
        if properties is not None:
            if properties.cluster_id != cluster_id:
                raise LogDirectoryError(
                    self.path, f"belongs to cluster {properties.cluster_id}, this node to {cluster_id}"
                )
            if properties.node_id != node_id:
                raise LogDirectoryError(self.path, f"belongs to node {properties.node_id}, this is node {node_id}")
            if properties.directory_id is not None:
                self.directory_id = properties.directory_id
                return
        self.directory_id = new_directory_id(rng)
        write_meta_properties(
            self.disk,
            self.path,
            MetaProperties(cluster_id=cluster_id, node_id=node_id, directory_id=self.directory_id),
        )

    def _read_checkpoints(self) -> None:
        recovery_points = self._offsets(RECOVERY_POINT_CHECKPOINT)
        self.recovery_points_known = recovery_points is not None
        self.recovery_points = recovery_points or {}
        self.log_starts = self.read_log_starts()
        self.high_watermarks = self._offsets(HIGH_WATERMARK_CHECKPOINT) or {}
        self.clean_points = self._offsets(CLEANER_CHECKPOINT) or {}

    def _offsets(self, name: str) -> dict[TopicPartition, int] | None:
        """Read an offset checkpoint. Return None if it exists but cannot be read.

        Without log start offsets, logs begin with their first segment: deleted records may come back, but none is lost.
        Without clean points, logs are cleaned from their start.
        """
        try:
            return read_offsets(self.disk, self._file(name))
        except MalformedFile as error:
            # Apache Kafka creates its checkpoints as empty files, and fills them when it has offsets to write.
            if self.disk.read_file(self._file(name)):
                _log.error("checkpoint unreadable", reason=error)
            return None

    def write_recovery_points(self, offsets: Mapping[TopicPartition, int]) -> None:
        write_offsets(self.disk, self._file(RECOVERY_POINT_CHECKPOINT), offsets)

    def read_log_starts(self) -> dict[TopicPartition, int]:
        return self._offsets(LOG_START_CHECKPOINT) or {}

    def write_log_starts(self, offsets: Mapping[TopicPartition, int]) -> None:
        write_offsets(self.disk, self._file(LOG_START_CHECKPOINT), offsets)

    def write_high_watermarks(self, offsets: Mapping[TopicPartition, int]) -> None:
        write_offsets(self.disk, self._file(HIGH_WATERMARK_CHECKPOINT), offsets)

    def write_clean_points(self) -> None:
        write_offsets(self.disk, self._file(CLEANER_CHECKPOINT), self.clean_points)

    def mark_running(self, broker_epoch: int) -> None:
        write_running(self.disk, self.path, broker_epoch)

    def doubt(self) -> None:
        """Note that something may be missing here, although the process goes on or ends in order."""
        remove_running(self.disk, self.path)

    def mark_clean_shutdown(self, broker_epoch: int) -> None:
        write_clean_shutdown(self.disk, self.path, broker_epoch)

    @property
    def locked(self) -> bool:
        """True if this process holds the lock, and so may write to the directory."""
        return self._lock >= 0

    def unlock(self) -> None:
        with self.checkpointing:
            if self._lock >= 0:
                self.reserve.close()
                self.disk.close(self._lock)
                self._lock = -1

    def _file(self, name: str) -> str:
        return os.path.join(self.path, name)


def new_directory_id(rng: Random) -> Uuid:
    """Return a random id that is not reserved. The first hundred ids are."""
    while True:
        candidate = Uuid.random(rng)
        if int.from_bytes(candidate, "big") >= RESERVED_DIRECTORY_IDS:
            return candidate
