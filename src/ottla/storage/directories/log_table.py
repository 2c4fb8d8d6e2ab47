"""The logs of a node and the log directories that hold them: the tables that the parts of ``LogStore`` share."""

from collections.abc import Callable, Sequence

from ottla.config.log import LogConfig
from ottla.model import TopicPartition
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.disk import Disk
from ottla.storage.log import Log


class LogTable:
    """The tables change on the event loop's thread. Other threads may read them."""

    def __init__(
        self, disk: Disk, directories: Sequence[LogDirectory], metadata_directory: LogDirectory | None
    ) -> None:
        self.disk = disk
        self.directories = tuple(directories)
        """The directories of ``log.dirs``."""
        self.metadata_directory = metadata_directory
        """The directory of the metadata log, if one is configured. It may also be one of ``directories``."""
        self.logs: dict[TopicPartition, Log] = {}
        """The logs that serve their partitions."""
        self.future_logs: dict[TopicPartition, Log] = {}
        """The copies that are being filled in another log directory (KIP-113)."""
        self.offline_in: dict[TopicPartition, LogDirectory] = {}
        """The directories of the partitions whose log could not be opened."""
        self.metadata_log: Log | None = None

    def open_log(
        self,
        directory: LogDirectory,
        path: str,
        topic_partition: TopicPartition,
        config_of: Callable[[str], LogConfig],
        now_ms: int,
    ) -> Log:
        """Open a log that an earlier run left, with what the checkpoints of its directory say about it.

        Blocking, any thread. Raises the errors of ``Log.open``.
        """
        return Log.open(
            path,
            topic_partition,
            config_of(topic_partition.topic),
            disk=self.disk,
            now_ms=now_ms,
            clean_shutdown=directory.clean_shutdown,
            recovery_point=directory.recovery_points.get(topic_partition, 0),
            recovery_point_known=directory.recovery_points_known,
            log_start_offset=directory.log_starts.get(topic_partition, 0),
        )

    def online(self) -> list[LogDirectory]:
        """Return the directories of ``log.dirs`` that have not failed."""
        return [directory for directory in self.directories if directory.failure is None]

    def with_metadata(self, directories: Sequence[LogDirectory]) -> list[LogDirectory]:
        """Return ``directories`` and the directory of the metadata log, if it is not one of ``log.dirs``."""
        separate = self.metadata_directory
        if separate is None or separate in self.directories:
            return list(directories)
        return [*directories, separate]

    def directory_at(self, path: str) -> LogDirectory:
        """Return the log directory with this path. There must be one."""
        return next(directory for directory in self.with_metadata(self.directories) if directory.path == path)

    def directory_of(self, topic_partition: TopicPartition) -> LogDirectory | None:
        """Return the directory that holds the partition's log, whether the log is online or not."""
        log = self.logs.get(topic_partition)
        if log is not None:
            return self.directory_at(log.log_directory)
        return self.offline_in.get(topic_partition)

    def logs_in(self, directory: LogDirectory) -> list[Log]:
        """Return the serving logs of a directory."""
        return [log for log in tuple(self.logs.values()) if log.log_directory == directory.path]

    def future_logs_in(self, directory: LogDirectory) -> list[Log]:
        """Return the future logs of a directory."""
        return [log for log in tuple(self.future_logs.values()) if log.log_directory == directory.path]
