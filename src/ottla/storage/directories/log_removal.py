"""Delete logs: their directories are renamed at once, as Apache Kafka does, and removed later.

The new name is ``<topic>-<p>.<32 hex>-delete``, or ``-stray`` for a log that is kept but not served.
"""

import os
from collections import deque
from collections.abc import Callable
from random import Random

from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_writer import Checkpointing
from ottla.storage.directories.log_table import LogTable
from ottla.storage.errors import SHORTAGES, storage_error
from ottla.storage.file_names import DELETE_DIRECTORY_SUFFIX, STRAY_DIRECTORY_SUFFIX, marked_directory
from ottla.storage.log import Log

_log = get_logger("ottla.storage.store")


class LogRemoval:
    """Renames logs that are no longer served, and removes deleted ones when their delay has passed."""

    def __init__(
        self, held: LogTable, checkpoints: Checkpointing, rng: Random, fail_directory: Callable[[str, OSError], None]
    ) -> None:
        self._held = held
        self._checkpoints = checkpoints
        self._rng = rng
        self._fail_directory = fail_directory
        self._deleted: deque[tuple[int, str]] = deque()
        """The directories to remove, each with the time at which it is due."""

    def delete(self, log: Log, *, now_ms: int) -> None:
        """Rename the log's directory to ``-delete``; ``purge`` removes it after ``file.delete.delay.ms``.

        Call ``forget`` afterwards. Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        target = self._rename(log, DELETE_DIRECTORY_SUFFIX)
        self.add(target, now_ms + log.config.file_delete_delay_ms)

    def set_aside(self, log: Log) -> None:
        """Rename the log's directory to ``-stray``. It is never removed.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        self._rename(log, STRAY_DIRECTORY_SUFFIX)

    def add(self, path: str, due_ms: int) -> None:
        """Have ``purge`` remove a directory that already has its ``-delete`` name."""
        self._deleted.append((due_ms, path))

    def forget(self, log_directory: str) -> None:
        """Write the directory's checkpoints without the logs that were removed from the tables.

        Otherwise a new log of the same name would inherit the recovery point of the old one.
        """
        directory = self._held.directory_at(log_directory)
        if directory.failure is not None:
            return
        try:
            self._checkpoints.write(directory)
        except OSError as error:
            # On a full disk deleting must go on, because it frees space. The next periodic checkpoint is soon enough.
            _log.warning("checkpoint not written", path=directory.path, reason=error)
            if error.errno not in SHORTAGES:
                self._fail_directory(directory.path, error)

    def purge(self, now_ms: int) -> int:
        """Remove the directories whose delay has passed; return how many. Blocking, any thread."""
        removed = 0
        while self._deleted and self._deleted[0][0] <= now_ms:
            _, path = self._deleted.popleft()
            try:
                self._held.disk.remove_tree(path)
                removed += 1
            except FileNotFoundError:
                continue
            except OSError as error:
                _log.warning("deleted log not removed", path=path, reason=error)
        return removed

    def unique_name(self, topic_partition: TopicPartition, suffix: str) -> str:
        """Return a directory name for the partition that no other directory has."""
        return marked_directory(topic_partition, self._rng.randbytes(16).hex(), suffix)

    def _rename(self, log: Log, suffix: str) -> str:
        directory = self._held.directory_at(log.log_directory)
        target = os.path.join(directory.path, self.unique_name(log.topic_partition, suffix))
        try:
            self._held.disk.rename(log.directory, target)
        except OSError as error:
            if error.errno not in SHORTAGES:
                self._fail_directory(directory.path, error)
            raise storage_error(f"{log.topic_partition} could not be renamed in {directory.path}: {error}") from error
        log.moved(target)
        log.release()
        return target
