"""Packs a working directory without anything that identifies the machine, and unpacks it anywhere."""

from __future__ import annotations

import re
import socket
import tarfile
from collections.abc import Iterable
from pathlib import Path

from ottla.runtime.boot import boot_id

ARCHIVES = Path(__file__).resolve().parents[2] / "tests" / "data" / "releases"
ENDINGS = ("stopped", "killed")
ARCHIVE_BYTES_MAX = 300_000
FILE_BYTES_MAX = 20_000_000
"""A file that compresses well would still slow down each test."""
ARCHIVED_BOOT_ID = "00000000-0000-0000-0000-000000000000"
"""Replaces the machine's boot id, which a killed process leaves in its directories."""
SHORT_HOST_NAME = 6
"""A name with fewer characters also occurs in random ids by chance."""


def archives_of(subject: str, ending: str = "*") -> list[Path]:
    """Return the archives of a subject, of all releases."""
    found = sorted(ARCHIVES.glob(f"*/{subject}-{ending}.tar.xz"))
    if not found:
        raise FileNotFoundError(f"{ARCHIVES} has no archive {subject}-{ending}")
    return found


def name_of(archive: Path) -> str:
    """Return a name for the id of a test, such as `158bbbd7-sql-killed`."""
    return "-".join(archive.relative_to(ARCHIVES).parts).removesuffix(".tar.xz")


def pack(directory: Path, archive: Path, *, private: Iterable[Path]) -> None:
    """Write the archive. Raises `RuntimeError` if a file has a `private` path or the name of this machine."""
    for path in _files(directory):
        if (size := path.stat().st_size) > FILE_BYTES_MAX:
            raise RuntimeError(f"{path.relative_to(directory)} has {size} bytes, and the limit is {FILE_BYTES_MAX}")
    _replace_boot_id(directory, boot_id(), ARCHIVED_BOOT_ID)
    host = re.escape(socket.gethostname())
    if len(socket.gethostname()) < SHORT_HOST_NAME:
        host = rf'"{host}"|\b{host}:\d\d'
    traces = [host, *(re.escape(str(path)) for path in private), boot_id() or host]
    pattern = re.compile("|".join(traces).encode())
    for path in _files(directory):
        if found := pattern.search(path.read_bytes()):
            raise RuntimeError(f"{path.relative_to(directory)} identifies this machine: {found.group()!r}")

    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        return member.replace(uid=0, gid=0, uname="", gname="", mtime=int(member.mtime), deep=False)

    archive.parent.mkdir(exist_ok=True)
    with tarfile.open(archive, "w:xz") as tar:
        tar.add(directory, ".", filter=anonymous)
    if (size := archive.stat().st_size) > ARCHIVE_BYTES_MAX:
        archive.unlink()
        raise RuntimeError(f"{archive.name} would have {size} bytes, and the limit is {ARCHIVE_BYTES_MAX}")


def unpack(archive: Path, directory: Path, *, rebooted: bool = False) -> None:
    """Extract an archive. Unless `rebooted`, it looks as if this machine had written it since its last boot."""
    with tarfile.open(archive) as tar:
        tar.extractall(directory, filter="data")
    if not rebooted:
        _replace_boot_id(directory, ARCHIVED_BOOT_ID, boot_id())


def _replace_boot_id(directory: Path, old: str, new: str) -> None:
    """Replace the boot id in the locks of state directories, and in the broker's note that it is running."""
    for path in _files(directory):
        if old and path.name in ("lock", ""):
            path.write_text(path.read_text().replace(old, new))


def _files(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file())
