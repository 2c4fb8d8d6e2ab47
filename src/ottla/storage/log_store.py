"""All logs of a node, in all its log directories: open, create, delete, retain and close them.

``open`` locks the directories and reads their checkpoints. ``load`` then opens the logs. It needs the topics'
configuration, so it comes after the metadata log has been read. The metadata log is not opened here, but its recovery
point is written with those of its directory, because one file holds them all.

If the disk of a directory fails, the directory goes offline with all its logs. If the files of one partition are
damaged, or its topic id cannot be read, only that partition goes offline, and its files stay as they are.

``storage/directories/log_table`` has the tables, ``checkpoint_writer`` writes the checkpoints, ``log_removal`` deletes,
and ``future_logs`` moves replicas between directories.
"""

import errno
import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from random import Random, SystemRandom
from typing import TYPE_CHECKING, Final, Self

from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_files import MalformedFile, read_topic_id, write_topic_id
from ottla.storage.directories.checkpoint_writer import Checkpointing
from ottla.storage.directories.future_logs import FutureLogs
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.directories.log_removal import LogRemoval
from ottla.storage.directories.log_table import LogTable
from ottla.storage.disk import Disk
from ottla.storage.errors import NO_SPACE, SHORTAGES, CorruptLogError, LogDirectoryError, storage_error
from ottla.storage.file_names import (
    CLUSTER_METADATA,
    DELETE_DIRECTORY_SUFFIX,
    FUTURE_DIRECTORY_SUFFIX,
    PARTITION_METADATA,
    parse_marked_directory,
    parse_partition_directory,
)
from ottla.storage.log import Log
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ottla.storage.keys.scheduler import KeyIndexes

_log = get_logger("ottla.storage.store")

FILE_DELETE_DELAY_MS_DEFAULT: Final = 60_000
KEY_INDEX_BUFFER_BYTES_DEFAULT: Final = 32 << 20
NEW_LOG_BYTES: Final = 16 << 10
"""The blocks of a directory and its small files."""
SERIAL_CLOSES_MAX: Final = 256
"""A clean close syncs several files of each log. More logs than this are closed in threads, so that the file system can
commit their syncs together."""
CLOSE_THREADS: Final = 8


def _check_directories(directories: Sequence[LogDirectory]) -> None:
    """Raise an error if no directory is online, or if two of them have the same id."""
    online = [directory for directory in directories if directory.failure is None]
    if not online and directories[0].failure is not None:
        raise directories[0].failure
    ids = [directory.directory_id for directory in online]
    for directory in online:
        if ids.count(directory.directory_id) > 1:
            raise LogDirectoryError(directory.path, f"shares the id {directory.directory_id} with another one")


class LogStore:
    """The logs of a node by partition.

    Methods belong to the event loop's thread. Some block and may run in another thread; their docstrings say so.
    """

    def __init__(
        self,
        disk: Disk,
        directories: Sequence[LogDirectory],
        rng: Random,
        metadata_directory: LogDirectory | None = None,
    ) -> None:
        self._held = LogTable(disk, directories, metadata_directory)
        self._checkpoints = Checkpointing(self._held)
        self._removal = LogRemoval(self._held, self._checkpoints, rng, self.fail_directory)
        self.disk = disk
        self.directories = self._held.directories
        self.reserves = {directory.path: directory.reserve for directory in directories}
        self.metadata_directory = metadata_directory
        """The directory of the metadata log, if one is configured. It may also be one of ``directories``."""
        self.logs = self._held.logs
        """The logs that serve their partitions."""
        self.future_logs = FutureLogs(self._held, self._checkpoints, self._removal)
        """The replicas that are being moved from one directory to another."""
        self.offline_logs: dict[TopicPartition, KafkaError] = {}
        """The partitions that are offline, each with the reason. Their files stay as they are."""
        self.recovery_threads = 1
        """Threads that check logs after an unclean shutdown, for each directory (num.recovery.threads.per.data.dir)."""
        self.topic_id_of: Callable[[str], Uuid | None] = lambda _: None
        """Returns the topic id that the metadata has for a topic name."""
        self.cordoned: frozenset[str] = frozenset()
        """Paths of the directories that get no new partitions, unless all online directories are cordoned."""
        self.preferred_directories: dict[TopicPartition, str] = {}
        """The directories that the operator chose for replicas which do not exist yet."""
        self.on_directory_failed: Callable[[LogDirectory, OSError], None] | None = None
        self.on_rolled: Callable[[Log], None] | None = None
        """Called when a segment was sealed, to flush the log soon (``GroupCommit.flush_soon``)."""
        self.on_created: Callable[[Log], None] | None = None
        """Called when a partition was created, because its file names are not durable yet."""
        self.key_index_buffer_bytes = KEY_INDEX_BUFFER_BYTES_DEFAULT
        self.key_indexes: KeyIndexes | None = None
        """Exists from the moment when the first log has a key index."""
        self.on_first_key_index: Callable[[KeyIndexes], None] | None = None

    @classmethod
    def open(
        cls,
        directories: Sequence[str | Path],
        *,
        cluster_id: str,
        node_id: int,
        disk: Disk | None = None,
        rng: Random | None = None,
        metadata_directory: str | Path | None = None,
    ) -> Self:
        """Lock the directories, format new ones and read the checkpoints. Blocking.

        ``metadata_directory`` (metadata.log.dir) is locked too. It holds partitions only if it is also one of
        ``directories``. A directory whose disk reports an error is offline from the start.

        Raises ``LogDirectoryError`` if a directory is in use or belongs to another node. Raises ``OSError`` if the disk
        of the metadata log fails, or the disks of all directories. After an error no directory stays locked.
        """
        disk = disk or Disk()
        rng = rng or SystemRandom()
        opened: list[LogDirectory] = []
        try:
            paths = [os.path.abspath(path) for path in directories]
            separate = None if metadata_directory is None else os.path.abspath(metadata_directory)
            for absolute in paths if separate is None or separate in paths else (*paths, separate):
                try:
                    opened.append(LogDirectory.open(disk, absolute, cluster_id=cluster_id, node_id=node_id, rng=rng))
                except OSError as error:
                    if absolute == separate:
                        raise
                    _log.error("log directory offline", path=absolute, reason=error)
                    opened.append(LogDirectory.offline(disk, absolute, error))
            _check_directories(opened[: len(paths)])
        except BaseException:
            for directory in opened:
                directory.unlock()
            raise
        return cls(
            disk,
            opened[: len(paths)],
            rng,
            next((directory for directory in opened if directory.path == separate), None),
        )

    # Loading ---------------------------------------------------------------------------------------------------------

    def load(self, config_of: Callable[[str], LogConfig], *, now_ms: int) -> None:
        """Open all logs; ``config_of(topic)`` returns a topic's configuration.

        Blocking. Call it once, before all other methods.
        """
        for directory in self._held.online():
            try:
                self._load_directory(directory, config_of, now_ms)
            except OSError as error:
                self.fail_directory(directory.path, error)
        for path, failure in self.future_logs.cut_back(now_ms).items():
            self.fail_directory(path, failure)
        for log in self.logs.values():
            self.update_key_index(log)

    def _load_directory(self, directory: LogDirectory, config_of: Callable[[str], LogConfig], now_ms: int) -> None:
        partition_paths: list[tuple[str, TopicPartition]] = []
        for entry in self.disk.entries(directory.path):
            path = os.path.join(directory.path, entry.name)
            if not entry.is_directory:
                continue
            marked = parse_marked_directory(entry.name)
            if marked is not None:
                replica = parse_partition_directory(marked[0])
                if marked[1] == DELETE_DIRECTORY_SUFFIX:
                    self._removal.add(path, now_ms + FILE_DELETE_DELAY_MS_DEFAULT)
                elif marked[1] == FUTURE_DIRECTORY_SUFFIX and replica is not None:
                    self.future_logs.load(directory, path, replica, config_of, now_ms)
                continue
            topic_partition = parse_partition_directory(entry.name)
            if topic_partition is None:
                _log.warning("not a partition directory, left alone", path=path)
            elif topic_partition != CLUSTER_METADATA:
                partition_paths.append((path, topic_partition))
        bytes_cut = 0
        for (path, topic_partition), opened in zip(
            partition_paths, self._open_all(directory, partition_paths, config_of, now_ms), strict=True
        ):
            bytes_cut += self._take_in(directory, path, topic_partition, opened)
        checkpointed = {*directory.recovery_points, *directory.log_starts, *directory.clean_points} - {CLUSTER_METADATA}
        if bytes_cut or any(self._held.directory_of(partition) is not directory for partition in sorted(checkpointed)):
            self._checkpoints.write(directory)

    def _open_all(
        self,
        directory: LogDirectory,
        partition_paths: Sequence[tuple[str, TopicPartition]],
        config_of: Callable[[str], LogConfig],
        now_ms: int,
    ) -> list[Log | KafkaError]:
        """Open the logs of a directory, in several threads if their batches have to be checked."""

        def open_one(entry: tuple[str, TopicPartition]) -> Log | KafkaError:
            path, topic_partition = entry
            try:
                topic_id = self._topic_id(directory, path, topic_partition)
                log = self._held.open_log(directory, path, topic_partition, config_of, now_ms)
            except KafkaError as error:
                return error
            log.topic_id = topic_id
            return log

        if self.recovery_threads == 1 or directory.clean_shutdown or len(partition_paths) < 2:
            return [open_one(entry) for entry in partition_paths]
        with ThreadPoolExecutor(self.recovery_threads, thread_name_prefix="ottla-recovery") as pool:
            return list(pool.map(open_one, partition_paths))

    def _take_in(
        self, directory: LogDirectory, path: str, topic_partition: TopicPartition, opened: Log | KafkaError
    ) -> int:
        """Serve a log, or put its partition offline; return the number of bytes that recovery cut off."""
        if not isinstance(opened, KafkaError) and topic_partition in self.offline_logs:
            opened.release()
            opened = CorruptLogError(path, 0, "another log directory holds the same partition")
        if isinstance(opened, KafkaError):
            _log.error("partition offline", partition=topic_partition, reason=opened.message)
            self.offline_logs.setdefault(topic_partition, opened)
            self._held.offline_in.setdefault(topic_partition, directory)
            if isinstance(opened, CorruptLogError) and opened.durable_to is not None:
                # The checkpoint could not be read. Keep the recovery point that was derived from the damaged file.
                directory.recovery_points.setdefault(topic_partition, opened.durable_to)
            return 0
        before = self.logs.pop(topic_partition, None)
        log = opened if before is None else self._choose(before, opened)
        log.events = self
        self.logs[topic_partition] = log
        return log.bytes_cut

    def _choose(self, one: Log, other: Log) -> Log:
        """Return the log to serve if two directories hold the same partition, and set the other one aside.

        If both have the same topic id, the partition was being moved when the last run ended, and the longer log served
        last. If the ids differ, one log belongs to a topic that was deleted while its directory was offline. The files
        of the other log are renamed and kept, in case that explanation is wrong.
        """
        known = self.topic_id_of(one.topic_partition.topic)
        if one.topic_id != other.topic_id and known in (one.topic_id, other.topic_id):
            served, unused = (one, other) if one.topic_id == known else (other, one)
        else:
            served, unused = (other, one) if other.log_end_offset > one.log_end_offset else (one, other)
        _log.warning("a partition lies in two log directories", used=served.directory, set_aside=unused.directory)
        try:
            if one.topic_id == other.topic_id:
                self._inherit_log_start(served, unused)
            self._removal.set_aside(unused)
        except KafkaError as error:
            # The unused log stays in place, so that the next start can still read its log start offset.
            _log.error("a duplicate log could not be resolved", path=unused.directory, reason=error.message)
        return served

    def _inherit_log_start(self, served: Log, unused: Log) -> None:
        """Keep deleted records hidden: the copy of a move gets its log start offset only when the move ends."""
        checkpointed = self._held.directory_at(unused.log_directory).log_starts.get(unused.topic_partition, 0)
        start = min(checkpointed, served.log_end_offset)
        if start <= served.log_start_offset:
            return
        served.advance_log_start(start)
        try:
            self._checkpoints.add_log_start(served)
        except OSError as error:
            _log.error("checkpoint not written", path=served.log_directory, reason=error)

    def _topic_id(self, directory: LogDirectory, path: str, topic_partition: TopicPartition) -> Uuid | None:
        """Return the partition's topic id, or None if it was never made durable. Raises ``CorruptLogError``."""
        try:
            return read_topic_id(self.disk, path)
        except MalformedFile as error:
            metadata = os.path.join(path, PARTITION_METADATA)
            written = bool(self.disk.read_file(metadata).strip(b"\0"))
            durable = directory.recovery_points.get(topic_partition, 0) or not directory.recovery_points_known
            if not written and not durable:
                # Power was lost before the first flush of a new partition. ``create`` will write the id again.
                self.disk.unlink(metadata)
                return None
            raise CorruptLogError(metadata, 0, str(error)) from error

    # Logs ------------------------------------------------------------------------------------------------------------

    def get(self, topic_partition: TopicPartition) -> Log | None:
        """Return the partition's log, or None if there is none that serves."""
        return self.logs.get(topic_partition)

    def check_place(self, topic_partition: TopicPartition, directory_id: Uuid, *, new: bool) -> None:
        """Raise ``KafkaError(KAFKA_STORAGE_ERROR)`` if a missing log must not be created.

        That is so if the partition is not ``new`` and its log may lie in a directory that is offline. ``directory_id``
        is the directory that the controller has recorded for it.
        """
        online = {directory.directory_id for directory in self._held.online()}
        if new or len(online) == len(self.directories) or directory_id in online:
            return
        offline = ", ".join(directory.path for directory in self.directories if directory.failure is not None)
        raise storage_error(f"{topic_partition} may lie in a log directory that is offline ({offline})")

    def directory_id(self, log: Log) -> Uuid:
        """Return the id of the log directory that holds the log."""
        return self._held.directory_at(log.log_directory).directory_id

    def create(
        self,
        topic_partition: TopicPartition,
        topic_id: Uuid,
        config: LogConfig,
        *,
        now_ms: int,
        directory_id: Uuid | None = None,
    ) -> Log:
        """Create the log of a new partition, or return the log that exists.

        The new log goes to the directory that the operator chose, else to ``directory_id``, else to the online
        directory with room and the fewest logs. It is durable after its first flush.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)`` if the partition is offline, if its log has another topic id, if no
        directory is online, or if the disk reports an error.
        """
        existing = self.logs.get(topic_partition)
        if existing is not None:
            return self._adopt(existing, topic_id)
        offline = self.offline_logs.get(topic_partition)
        if offline is not None:
            raise offline
        directory = self._directory_for(topic_partition, directory_id)
        path = os.path.join(directory.path, str(topic_partition))
        directory.reserve.record_write(NEW_LOG_BYTES)
        try:
            if directory.reserve.space.is_exhausted:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            self.disk.make_directory(path)
            write_topic_id(self.disk, path, topic_id, durable=False)
            log = Log.open(path, topic_partition, config, disk=self.disk, now_ms=now_ms)
        except OSError as error:
            if error.errno in NO_SPACE:
                # The next attempt makes the directory again.
                with suppress(OSError):
                    self.disk.remove_tree(path)
            raise storage_error(f"{topic_partition} could not be created in {directory.path}: {error}") from error
        log.topic_id = topic_id
        log.note_created(os.path.join(path, PARTITION_METADATA))
        log.events = self
        self.logs[topic_partition] = log
        self.update_key_index(log)
        if self.on_created is not None:
            self.on_created(log)
        return log

    def _adopt(self, log: Log, topic_id: Uuid) -> Log:
        if log.topic_id is None:
            write_topic_id(self.disk, log.directory, topic_id, durable=True)
            log.topic_id = topic_id
        if log.topic_id != topic_id:
            raise storage_error(f"{log.directory} holds topic id {log.topic_id}, not {topic_id}")
        return log

    def _directory_for(self, topic_partition: TopicPartition, directory_id: Uuid | None) -> LogDirectory:
        preferred = self.preferred_directories.pop(topic_partition, None)
        for directory in self._held.online():
            if directory.path == preferred or (preferred is None and directory.directory_id == directory_id):
                return directory
        return self._emptiest()

    def _emptiest(self) -> LogDirectory:
        online = self._held.online()
        if not online:
            raise storage_error("no log directory is online")
        candidates = [directory for directory in online if directory.path not in self.cordoned] or online
        if len(candidates) == 1:
            return candidates[0]
        counts = Counter(log.log_directory for log in self.logs.values())
        return min(candidates, key=lambda directory: (directory.reserve.space.is_full, counts[directory.path]))

    def update_key_index(self, log: Log) -> None:
        """Open the key index of a serving log, or delete it, as the log's configuration and its erasures require."""
        if log.failure is not None:
            return
        is_needed = log.config.key_index or log.is_erasing
        if is_needed and log.key_index is None:
            indexes = self._require_key_indexes()
            log.key_index = indexes.open(log)
            if log.is_erasing:
                indexes.found_erasure()
        elif not is_needed and log.key_index is not None:
            log.key_index.drop(0, log.log_end_offset)
            log.key_index.close()
            log.key_index = None

    def _require_key_indexes(self) -> "KeyIndexes":
        if self.key_indexes is None:
            from ottla.storage.keys.scheduler import KeyIndexes  # noqa: PLC0415 - only for topics with a key index

            self.key_indexes = KeyIndexes(self.disk, self.key_index_buffer_bytes)
            if self.on_first_key_index is not None:
                self.on_first_key_index(self.key_indexes)
        return self.key_indexes

    def delete(self, topic_partition: TopicPartition, *, now_ms: int) -> bool:
        """Delete one log as ``delete_all`` does; return False if there is none."""
        return bool(self.delete_all([topic_partition], now_ms=now_ms))

    def delete_all(self, topic_partitions: Sequence[TopicPartition], *, now_ms: int) -> int:
        """Stop serving logs and rename their directories, durably; return how many. ``purge`` removes the files.

        Blocks for a moment that depends little on the number of logs. If some directories cannot be renamed, the others
        still are, and ``KafkaError(KAFKA_STORAGE_ERROR)`` is raised at the end.
        """
        logs = [log for log in (self.logs.pop(key, None) for key in topic_partitions) if log is not None]
        failures: list[KafkaError] = []
        for log in logs:
            try:
                self._removal.delete(log, now_ms=now_ms)
            except KafkaError as error:
                failures.append(error)
        for path in dict.fromkeys(log.log_directory for log in logs):
            self._removal.forget(path)
        if failures:
            raise failures[0]
        return len(logs)

    def set_aside(self, topic_partition: TopicPartition) -> None:
        """Stop serving a log that belongs to no known partition: its directory becomes ``-stray`` and stays.

        Blocks for a moment. Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        log = self.logs.pop(topic_partition, None)
        if log is not None:
            self._removal.set_aside(log)
            self._removal.forget(log.log_directory)

    # Retention -------------------------------------------------------------------------------------------------------

    def retain(self, log: Log, now_ms: int, high_watermark: int) -> int:
        """Delete the expired segments of a log; return how many. After a disk error the next call tries again."""
        if log.failure is not None or self.logs.get(log.topic_partition) is not log:
            return 0
        try:
            if log.log_start_offset == log.log_end_offset and self.reserves[log.log_directory].space.is_full:
                # Deleted records stay in the active segment until it rolls, and no producer can make it roll now.
                log.roll(now_ms)
            return log.retain(now_ms, high_watermark)
        except OSError as error:
            if error.errno not in SHORTAGES:
                log.fail(error)
            _log.warning("retention put off", partition=log.topic_partition, reason=error)
        except KafkaError as error:
            _log.warning("retention put off", partition=log.topic_partition, reason=error)
        return 0

    def purge(self, now_ms: int) -> int:
        """Remove the deleted logs and segments whose delay has passed; return how many. Blocking, any thread."""
        removed = self._removal.purge(now_ms)
        for log in tuple(self.logs.values()):
            try:
                removed += log.purge(now_ms)
            except OSError as error:
                _log.warning("deleted segment not removed", path=log.directory, reason=error)
        return removed

    # Checkpoints -----------------------------------------------------------------------------------------------------

    def keep_recovery_point_of(self, metadata_log: Log) -> None:
        """Write the recovery point of the metadata log along with those of its log directory, from now on."""
        self._held.metadata_log = metadata_log
        metadata_log.events = self

    def checkpoint_recovery_points(self) -> dict[str, OSError]:
        """Write all recovery points. Called every minute. Blocking, any thread.

        Like the other two ``checkpoint`` methods this returns the directories that failed, with the error. Pass them to
        ``fail_directory`` on the event loop's thread.
        """
        return self._checkpoints.write_all_recovery_points()

    def checkpoint_log_starts(self) -> dict[str, OSError]:
        """Write all log start offsets. Called every minute, and before DeleteRecords is answered.

        Blocking, any thread.
        """
        return self._checkpoints.write_all_log_starts()

    def checkpoint_high_watermarks(self, high_watermarks: Mapping[TopicPartition, int]) -> dict[str, OSError]:
        """Write these high watermarks. Called every five seconds. Blocking, any thread."""
        return self._checkpoints.write_all_high_watermarks(high_watermarks)

    def high_watermark(self, topic_partition: TopicPartition) -> int:
        """Return the partition's high watermark as the checkpoint had it at this start, or 0."""
        home = self._held.directory_of(topic_partition)
        for directory in self.directories if home is None else (home, *self.directories):
            if topic_partition in directory.high_watermarks:
                return directory.high_watermarks[topic_partition]
        return 0

    def clean_point(self, log: Log) -> int | None:
        """Return the offset up to which the log has been cleaned, or None if it never was."""
        return self._held.directory_at(log.log_directory).clean_points.get(log.topic_partition)

    def record_clean_point(self, log: Log, offset: int, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Record durably that the log is clean up to ``offset``, unless ``unless()`` returns True.

        ``unless`` is called with the checkpoint lock held. Blocking, any thread. Raises ``OSError``.
        """
        self._checkpoints.record_clean_point(log, offset, unless=unless)

    def mark_running(self, broker_epoch: int) -> None:
        """Note the epoch of this broker, so that its next process can tell the controller that nothing is missing."""
        for directory in self.directories:
            if directory.failure is None:
                directory.mark_running(broker_epoch)

    # Failures --------------------------------------------------------------------------------------------------------

    def log_rolled(self, log: Log) -> None:
        """Have the log flushed soon: one of its segments was sealed."""
        if self.on_rolled is not None and log is not self._held.metadata_log:
            self.on_rolled(log)

    def log_shrinking(self, log: Log) -> None:
        """Write the lowered recovery point before the records go."""
        self._checkpoints.before_truncation(log)

    def log_failed(self, log: Log, error: OSError) -> None:
        """Take the log directory offline."""
        self.fail_directory(log.log_directory, error)

    def fail_directory(self, path: str, error: OSError) -> None:
        """Take a log directory offline: none of its records are served or acknowledged any more.

        A second call for the same directory does nothing.
        """
        directory = self.directory_named(path)
        if directory is None or directory.failure is not None:
            return
        directory.failure = error
        for other in self.directories:
            other.doubt()  # One that cannot be written keeps its note, but then the others have none.
        _log.error("log directory offline", path=path, reason=error)
        reason = storage_error(f"log directory {path} is offline: {error}")
        for log in self._held.logs_in(directory):
            log.failure = log.failure or error
            log.abort_cleaning()
            if log.key_index is not None:
                log.key_index.close()
            self.offline_logs[log.topic_partition] = reason
        for future in self._held.future_logs_in(directory):
            future.failure = future.failure or error
        metadata_log = self._held.metadata_log
        if metadata_log is not None and metadata_log.log_directory == path:
            metadata_log.failure = metadata_log.failure or error
        if self.on_directory_failed is not None:
            self.on_directory_failed(directory, error)

    def directory_named(self, path: str) -> LogDirectory | None:
        """Return the directory of ``log.dirs`` with this path, or None."""
        return next((directory for directory in self.directories if directory.path == path), None)

    def all_online(self) -> list[LogDirectory]:
        """Return the online log directories, and that of the metadata log."""
        return self._held.with_metadata(self._held.online())

    @property
    def offline_directories(self) -> dict[str, OSError]:
        return {directory.path: directory.failure for directory in self.directories if directory.failure is not None}

    # Closing ---------------------------------------------------------------------------------------------------------

    def close(self, *, clean: bool = True, broker_epoch: int = -1) -> None:
        """Close all logs and unlock the directories. Blocking.

        A clean close flushes the logs, writes the checkpoints and then the mark of a clean shutdown.
        """
        for directory in self.all_online():
            directory.reserve.begin_stop()
        for directory in self.directories:
            # A directory with a log that could not be opened gets no mark: the next start has to check that log.
            directory_clean = clean and directory.failure is None and directory not in self._held.offline_in.values()
            logs = (*self._held.future_logs_in(directory), *self._held.logs_in(directory))
            directory_clean = self._close_logs(logs, directory_clean)
            if directory_clean:
                try:
                    self._checkpoints.write(directory)
                    directory.mark_clean_shutdown(broker_epoch)
                except OSError as error:
                    _log.error("no clean shutdown", path=directory.path, reason=error)
                    directory_clean = False
            if not directory_clean:
                directory.doubt()
            directory.unlock()
        separate = self.metadata_directory
        if separate is not None and separate not in self.directories:
            if clean and separate.failure is None:
                try:
                    self._checkpoints.write_recovery_points(separate)
                except OSError as error:
                    _log.error("checkpoint not written", path=separate.path, reason=error)
            separate.unlock()

    def _close_logs(self, logs: Sequence[Log], clean: bool) -> bool:
        """Close the logs of a directory. Return True if all were closed cleanly."""
        if clean and len(logs) > SERIAL_CLOSES_MAX:
            with ThreadPoolExecutor(CLOSE_THREADS, thread_name_prefix="ottla-close") as pool:
                outcomes = list(pool.map(lambda log: self._close_log(log, clean), logs))
            return all(outcomes)
        for log in logs:
            clean = self._close_log(log, clean) and clean
        return clean

    def _close_log(self, log: Log, clean: bool) -> bool:
        try:
            log.close(clean=clean)
        except OSError as error:
            _log.error("log not closed cleanly", path=log.directory, reason=error)
            log.release()
            return False
        return log.failure is None

    def logs_in(self, directory: LogDirectory) -> list[Log]:
        """Return the serving logs of a directory."""
        return self._held.logs_in(directory)
