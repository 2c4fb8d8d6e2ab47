"""Replicas that are being moved to another log directory: ``<topic>-<p>.<32 hex>-future``, as Kafka names them
(KIP-113).

One worker thread at a time fills a future log while the current log serves the partition. When the copy is complete,
the future log takes over the partition in two steps. First its directory gets the partition's own name, durably, while
the current log's directory still has that name too. Then the current log's directory is renamed to ``-delete``. If
power is lost in between, the next start finds both logs. The longer one served last, and ``LogStore`` keeps that one.
"""

import os
from collections.abc import Callable

from ottla.config.log import LogConfig
from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_files import MalformedFile, read_topic_id, write_topic_id
from ottla.storage.directories.checkpoint_writer import Checkpointing
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.directories.log_removal import LogRemoval
from ottla.storage.directories.log_table import LogTable
from ottla.storage.errors import storage_error
from ottla.storage.file_names import FUTURE_DIRECTORY_SUFFIX, PARTITION_METADATA
from ottla.storage.log import Log
from ottla.wire.errors import KafkaError

_log = get_logger("ottla.storage.store")


class FutureLogs:
    """The future logs of a node, at most one for each partition.

    Methods belong to the event loop's thread, except ``move_in``, which blocks.
    """

    def __init__(self, held: LogTable, checkpoints: Checkpointing, removal: LogRemoval) -> None:
        self._held = held
        self._checkpoints = checkpoints
        self._removal = removal
        self.logs = held.future_logs

    def load(
        self,
        directory: LogDirectory,
        path: str,
        topic_partition: TopicPartition,
        config_of: Callable[[str], LogConfig],
        now_ms: int,
    ) -> None:
        """Open a future log that an earlier run left.

        If it cannot be opened, its files stay as they are and it is not used: the current log has all records.
        """
        try:
            topic_id = read_topic_id(self._held.disk, path)
            log = self._held.open_log(directory, path, topic_partition, config_of, now_ms)
        except (KafkaError, MalformedFile) as error:
            _log.error("a future log cannot be opened", path=path, reason=error)
            return
        log.topic_id = topic_id
        log.events = self
        self.logs[topic_partition] = log

    def cut_back(self, now_ms: int) -> dict[str, OSError]:
        """Truncate each future log to the end of its current log; return the log directories that failed.

        The current log may have lost records in a crash, and will give their offsets to other records. Call this at the
        start, before anything is appended.
        """
        failed = {}
        for topic_partition, future in self.logs.items():
            current = self._held.logs.get(topic_partition)
            if current is None or future.log_end_offset <= current.log_end_offset:
                continue
            try:
                future.truncate_to(current.log_end_offset, now_ms)
            except OSError as error:
                failed[future.log_directory] = error
        return failed

    def create(self, current: Log, directory: LogDirectory, start_offset: int, *, now_ms: int) -> Log:
        """Create an empty future log that begins at ``start_offset``. Raises ``KafkaError(KAFKA_STORAGE_ERROR)``."""
        assert current.topic_id is not None
        disk, topic_partition = self._held.disk, current.topic_partition
        path = os.path.join(directory.path, self._removal.unique_name(topic_partition, FUTURE_DIRECTORY_SUFFIX))
        try:
            disk.make_directory(path)
            write_topic_id(disk, path, current.topic_id, durable=False)
            log = Log.open(
                path, topic_partition, current.config, disk=disk, now_ms=now_ms, log_start_offset=start_offset
            )
        except OSError as error:
            raise storage_error(f"{topic_partition} could not be created in {directory.path}: {error}") from error
        log.topic_id = current.topic_id
        log.events = self
        log.note_created(os.path.join(path, PARTITION_METADATA))
        self.logs[topic_partition] = log
        return log

    def move_in(self, log: Log) -> None:
        """Give the future log's directory the partition's own name, durably.

        Blocking, in the thread that fills the log. Raises ``OSError``.
        """
        target = os.path.join(log.log_directory, str(log.topic_partition))
        self._held.disk.rename(log.directory, target)
        log.moved(target)
        self._held.disk.sync_directory(log.log_directory)

    def replace(self, log: Log, *, now_ms: int) -> None:
        """Serve the partition from its future log, which is complete, and delete the log that served it before."""
        assert log.directory == os.path.join(log.log_directory, str(log.topic_partition))
        self.logs.pop(log.topic_partition, None)
        before = self._held.logs[log.topic_partition]
        log.events = before.events
        self._held.logs[log.topic_partition] = log
        # First the checkpoints of the new directory: until then only the old one has the log start offset.
        self._removal.forget(log.log_directory)
        try:
            self._removal.delete(before, now_ms=now_ms)
            self._removal.forget(before.log_directory)
        except KafkaError as error:
            # The directory keeps its name. The next start finds two logs and keeps the longer one.
            _log.error("the log of a moved partition could not be removed", path=before.directory, reason=error.message)

    def discard(self, log: Log, *, now_ms: int) -> None:
        """Delete a future log that is no longer being filled, as logs of deleted topics are."""
        if self.logs.get(log.topic_partition) is log:
            del self.logs[log.topic_partition]
        try:
            self._removal.delete(log, now_ms=now_ms)
            self._removal.forget(log.log_directory)
        except KafkaError as error:
            _log.error("a future log could not be removed", path=log.directory, reason=error)

    # Events of the future logs, in the thread that fills them --------------------------------------------------------

    def log_rolled(self, log: Log) -> None:
        """Do nothing: the thread that fills the log also flushes it."""

    def log_shrinking(self, log: Log) -> None:
        """Write the lowered recovery point before the records go."""
        self._checkpoints.before_truncation(log)

    def log_failed(self, log: Log, error: OSError) -> None:
        """Do nothing: the thread that fills the log gets the same error."""
