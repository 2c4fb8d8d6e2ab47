"""The mounts that this process sees, from ``/proc/self/mountinfo``.

``os.path.ismount`` compares devices, so it misses a bind mount within one file system.
"""

import os
import re
from pathlib import Path
from typing import Final, NamedTuple

OWN_PROCESS: Final = Path("/proc/self")


class Mount(NamedTuple):
    point: Path
    root: Path
    """The directory of the file system that appears at ``point``."""
    file_system: str
    options: frozenset[str]
    """Those of the mount, such as ``ro``, and of the file system, such as the controllers of a cgroup hierarchy."""


def read_mounts(process: Path = OWN_PROCESS) -> list[Mount]:
    """Return the mounts. Of several at the same point, only the last is visible, and only that is returned."""
    try:
        lines = (process / "mountinfo").read_bytes().splitlines()
    except OSError:
        return []
    return list({mount.point: mount for mount in map(_parse, lines)}.values())


def _parse(line: bytes) -> Mount:
    """Parse a line such as ``36 35 98:0 /volumes/a /var/lib/ottla rw,noatime master:1 - ext4 /dev/sda1 rw``."""
    of_mount, _, of_file_system = line.partition(b" - ")
    _, _, _, root, point, options, *_ = map(_unescape, of_mount.split(b" "))
    file_system, *_, further_options = map(_unescape, of_file_system.split(b" "))
    return Mount(Path(point), Path(root), file_system, frozenset(f"{options},{further_options}".split(",")))


def _unescape(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-3][0-7]{2})", lambda octal: bytes([int(octal[1], 8)]), field))
