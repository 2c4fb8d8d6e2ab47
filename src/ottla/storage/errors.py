"""Errors of the storage. Clients get KAFKA_STORAGE_ERROR if a partition or a log directory has one."""

import errno
from typing import Final

from ottla.wire.errors import ErrorCode, KafkaError

NO_SPACE: Final = frozenset((errno.ENOSPC, errno.EDQUOT))
SHORTAGES: Final = NO_SPACE | {errno.EMFILE, errno.ENFILE, errno.ENOMEM}
"""Errors that mean a lack of space, memory or file descriptors. It may pass, and the disk itself has not failed."""


class CorruptLogError(KafkaError):
    """Durable records are damaged. The partition goes offline, and its files stay as they are."""

    def __init__(self, path: str, position: int, reason: str, *, durable_to: int | None = None) -> None:
        """``durable_to`` is a recovery point derived from the damaged file, if the checkpoint cannot be read."""
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, f"{path} is damaged at position {position}: {reason}")
        self.durable_to = durable_to
        self.path = path
        self.position = position
        self.reason = reason


class KeyIndexNotReady(Exception):
    """A part of the log is not indexed yet, so the lookup has to be retried. The message says why."""


class LogDirectoryError(Exception):
    """A log directory that the node must not use: another process has locked it, or it belongs to another node."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"log directory {path}: {reason}")
        self.path = path
        self.reason = reason


class LogDirectoryFailed(LogDirectoryError):
    """The disk of a log directory has failed, and the node cannot run without that directory."""


class UnfinishedRestore(LogDirectoryError):
    """A restore from a backup is still writing the directory, or was killed."""


def lacks_space(error: BaseException) -> bool:
    """Return True if a full disk is the error or its cause."""
    return any(isinstance(found, OSError) and found.errno in NO_SPACE for found in (error, error.__cause__))


def storage_error(message: str) -> KafkaError:
    return KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, message)
