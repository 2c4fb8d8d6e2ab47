"""Calls to the file system that systems differ in."""

import errno
import fcntl
import gc
import os
import subprocess
import sys
import weakref
from contextlib import suppress
from pathlib import Path

import pytest

from harness.patches import patch_in_thread
from ottla.storage.disk import Disk

TRY_AS_JAVA = """
import fcntl, sys
try:
    fcntl.lockf(open(sys.argv[1], "r+b"), fcntl.LOCK_EX | fcntl.LOCK_NB)
except OSError:
    print("refused")
else:
    print("locked")
"""


def tried_by_java(path: str) -> str:
    """Try a record lock in another process, as ``FileChannel.tryLock`` does, and return the result."""
    done = subprocess.run([sys.executable, "-c", TRY_AS_JAVA, path], capture_output=True, text=True, check=True)
    return done.stdout.strip()


@pytest.fixture
def one_kind_of_lock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Behave as macOS, NFS and SMB: a file locked by ``flock`` refuses record locks, even of the same process."""
    locked: set[int] = set()
    flock, lockf = fcntl.flock, fcntl.lockf

    def flock_seen(fd: int, operation: int) -> None:
        flock(fd, operation)
        locked.add(os.fstat(fd).st_ino)

    def lockf_seeing(fd: int, operation: int) -> None:
        if os.fstat(fd).st_ino in locked:
            raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")
        lockf(fd, operation)

    patch_in_thread(monkeypatch, fcntl, "flock", flock_seen)
    patch_in_thread(monkeypatch, fcntl, "lockf", lockf_seeing)


@pytest.mark.usefixtures("one_kind_of_lock")
def test_a_lock_keeps_out_this_process_and_others_until_it_is_closed(tmp_path: os.PathLike[str]) -> None:
    disk, path, other = Disk(), f"{tmp_path}/.lock", f"{tmp_path}/.other"
    fd, second = disk.lock(path), disk.lock(other)
    for _ in range(2):
        with pytest.raises(BlockingIOError):
            disk.lock(path)
        # The try of this process has not released its own lock.
        assert tried_by_java(path) == "refused"
    disk.close(second)
    with pytest.raises(BlockingIOError):
        disk.lock(path)
    disk.close(fd)
    assert tried_by_java(path) == "locked"
    disk.close(disk.lock(path))


def test_without_fdatasync_the_drive_is_told_to_write(
    tmp_path: os.PathLike[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[str] = []
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    patch_in_thread(monkeypatch, fcntl, "fcntl", lambda _fd, command: calls.append(f"fcntl {command}"))
    patch_in_thread(monkeypatch, os, "fsync", lambda _fd: calls.append("fsync"))
    disk = Disk()
    disk.replace_file(f"{tmp_path}/a", b"1", durable=True)
    fd = disk.open(f"{tmp_path}/a")
    disk.sync_data(fd)
    assert calls == ["fcntl 51"] * 3

    def refuse(_fd: int, _command: int) -> None:
        raise OSError(errno.ENOTSUP, "Operation not supported")

    # A network file system has no drive's cache.
    patch_in_thread(monkeypatch, fcntl, "fcntl", refuse)
    disk.sync_data(fd)
    assert calls[3:] == ["fsync"]
    disk.close(fd)


def test_a_failed_call_leaves_no_reference_cycle(tmp_path: Path) -> None:
    """Each deletion of a segment renames files that it may not have, and a cycle would keep the segment."""
    disk = Disk()
    memory = weakref.ref(disk)
    gc.disable()
    try:
        with suppress(FileNotFoundError):
            disk.rename(f"{tmp_path}/missing", f"{tmp_path}/deleted")
        del disk
        assert memory() is None
    finally:
        gc.enable()
