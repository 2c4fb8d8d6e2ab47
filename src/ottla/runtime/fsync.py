"""Syncs a file so that it survives a power cut, on Linux and on macOS."""

import errno
import fcntl
import os


def sync_fully(fd: int) -> None:
    """Call ``fsync``, or ``F_FULLFSYNC`` on macOS, where ``fsync`` may leave the data in the drive's cache."""
    full_sync = getattr(fcntl, "F_FULLFSYNC", None)
    if full_sync is not None:
        try:
            fcntl.fcntl(fd, full_sync)
        except OSError as error:
            # Network file systems do not support it.
            if error.errno not in {errno.ENOTSUP, errno.EINVAL, errno.ENOTTY}:
                raise
        else:
            return
    os.fsync(fd)


def sync_directory(path: str | os.PathLike[str]) -> None:
    """Make the names in a directory durable."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_fully(fd)
    finally:
        os.close(fd)
