"""Write the checkpoints of all log directories: recovery points, log start offsets, high watermarks, clean points.

One file holds the offsets of all logs in a directory. The event loop and worker threads both write them, so each file
is put together and written under the directory's lock ``checkpointing``. ``checkpoint_files`` knows the format of the
files.
"""

from collections.abc import Callable, Mapping, Sequence

from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.directories.log_table import LogTable
from ottla.storage.errors import SHORTAGES
from ottla.storage.file_names import CLUSTER_METADATA
from ottla.storage.log import Log

_log = get_logger("ottla.storage.store")


class Checkpointing:
    """Writes the checkpoints of the logs in ``held``. All methods block, and may be called from any thread.

    The methods that write all directories return those that failed, with the error, for ``LogStore.fail_directory``. A
    lack of space, memory or file descriptors does not count as a failure.
    """

    def __init__(self, held: LogTable) -> None:
        self._held = held
        self._with_log_start = {directory.path: set(directory.log_starts) for directory in held.directories}
        """For each log directory, the partitions that have an entry in its checkpoint of log start offsets."""

    def write_all_recovery_points(self) -> dict[str, OSError]:
        """Write the recovery points of all logs, the metadata log included."""
        return _write_each(self._held.with_metadata(self._held.online()), self.write_recovery_points)

    def write_all_log_starts(self) -> dict[str, OSError]:
        """Write the start offsets of all logs."""
        return _write_each(self._held.online(), self._write_log_starts)

    def write_all_high_watermarks(self, high_watermarks: Mapping[TopicPartition, int]) -> dict[str, OSError]:
        """Write these high watermarks, each in the directory that holds the partition."""

        def write(directory: LogDirectory) -> None:
            offsets = {
                log.topic_partition: high_watermarks[log.topic_partition]
                for log in self._held.logs_in(directory)
                if log.topic_partition in high_watermarks
            }
            with directory.checkpointing:
                if directory.locked:
                    directory.write_high_watermarks(offsets)

        return _write_each(self._held.online(), write)

    def write(self, directory: LogDirectory) -> None:
        """Write all that a directory's checkpoints say of its present logs, and drop the entries of deleted logs.

        High watermarks are not written here. Raises ``OSError``.
        """
        self.write_recovery_points(directory)
        self._write_log_starts(directory)
        self._remove_clean_points(directory)

    def write_recovery_points(self, directory: LogDirectory) -> None:
        """Write the recovery points of one directory. Raises ``OSError``.

        A log that is offline keeps the recovery point that was loaded: its records are as durable as before.
        """
        with directory.checkpointing:
            points = self._of_offline_logs(directory, directory.recovery_points)
            points |= {log.topic_partition: log.recovery_point for log in self._logs_and_future_logs(directory)}
            metadata_log = self._held.metadata_log
            if metadata_log is not None and metadata_log.log_directory == directory.path:
                points[CLUSTER_METADATA] = metadata_log.recovery_point
            elif CLUSTER_METADATA in directory.recovery_points:
                points[CLUSTER_METADATA] = directory.recovery_points[CLUSTER_METADATA]
            if directory.locked:
                directory.write_recovery_points(points)

    def _write_log_starts(self, directory: LogDirectory) -> None:
        with directory.checkpointing:
            starts = self._of_offline_logs(directory, directory.log_starts)
            starts |= {
                log.topic_partition: log.log_start_offset
                for log in self._logs_and_future_logs(directory)
                if log.log_start_offset > log.segments[0].base_offset
            }
            # The segments of a tiered log do not show where it starts.
            tiered = (log for log in self._held.logs_in(directory) if log.config.remote_storage_enable)
            starts |= {log.topic_partition: log.log_start_offset for log in tiered}
            if directory.locked:
                self._sync_deleted_segments(directory, starts)
                directory.write_log_starts(starts)
                self._with_log_start[directory.path] = set(starts)

    def add_log_start(self, log: Log) -> None:
        """Write the start offset of one log, while others may not be loaded yet. Raises ``OSError``."""
        directory = self._held.directory_at(log.log_directory)
        with directory.checkpointing:
            directory.write_log_starts(directory.read_log_starts() | {log.topic_partition: log.log_start_offset})
            self._with_log_start[directory.path].add(log.topic_partition)

    def _sync_deleted_segments(self, directory: LogDirectory, starts: Mapping[TopicPartition, int]) -> None:
        """Make the deletion of segments durable for each log that loses its entry because they are gone.

        Otherwise a power cut could bring the segments back, with nothing to hide their deleted records.
        """
        listed = self._with_log_start.get(directory.path, set())
        for log in self._held.logs_in(directory):
            if log.topic_partition in listed and log.topic_partition not in starts:
                self._held.disk.sync_path(log.directory)

    def _logs_and_future_logs(self, directory: LogDirectory) -> tuple[Log, ...]:
        """Return the serving logs last: their offsets replace those of future logs of the same partition."""
        return (*self._held.future_logs_in(directory), *self._held.logs_in(directory))

    def _of_offline_logs(
        self, directory: LogDirectory, loaded: Mapping[TopicPartition, int]
    ) -> dict[TopicPartition, int]:
        """Return the loaded offsets of the logs that could not be opened."""
        return {
            topic_partition: loaded[topic_partition]
            for topic_partition, holder in tuple(self._held.offline_in.items())
            if holder is directory and topic_partition in loaded
        }

    # Clean points ----------------------------------------------------------------------------------------------------

    def record_clean_point(self, log: Log, offset: int, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Record durably that the log is clean up to ``offset``, unless ``unless()`` returns True.

        ``unless`` is called with the checkpoint lock held. Raises ``OSError``.
        """
        directory = self._held.directory_at(log.log_directory)
        with directory.checkpointing:
            if not unless():
                directory.clean_points[log.topic_partition] = offset
                if directory.locked:
                    directory.write_clean_points()

    def before_truncation(self, log: Log) -> None:
        """Write the lowered recovery point of a log, and lower its clean point to it. Raises ``OSError``."""
        directory = self._held.directory_at(log.log_directory)
        self.write_recovery_points(directory)
        with directory.checkpointing:
            if directory.clean_points.get(log.topic_partition, -1) > log.recovery_point:
                directory.clean_points[log.topic_partition] = log.recovery_point
                if directory.locked:
                    directory.write_clean_points()

    def _remove_clean_points(self, directory: LogDirectory) -> None:
        """Remove the clean points of deleted logs, so that a new log of the same name does not count as clean."""
        present = {log.topic_partition for log in self._held.logs_in(directory)}
        present.update(partition for partition, holder in self._held.offline_in.items() if holder is directory)
        with directory.checkpointing:
            deleted = [partition for partition in directory.clean_points if partition not in present]
            for partition in deleted:
                del directory.clean_points[partition]
            if deleted and directory.locked:
                directory.write_clean_points()


def _write_each(directories: Sequence[LogDirectory], write: Callable[[LogDirectory], None]) -> dict[str, OSError]:
    failed = {}
    for directory in directories:
        try:
            write(directory)
        except OSError as error:
            _log.error("checkpoint not written", path=directory.path, reason=error)
            if error.errno not in SHORTAGES:
                failed[directory.path] = error
    return failed
