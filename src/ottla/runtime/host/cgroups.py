"""The cores and the memory that the cgroups of this process allow, in versions 1 and 2.

The limits of a cgroup also bind all below it, so each is read up to the top of its mount: systemd limits a slice, and
Kubernetes a pod. Nothing is cached, because the limits of a running container can change.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from ottla.model.resources import LIMIT_FILES, Resources
from ottla.runtime.host.mounts import OWN_PROCESS, Mount, read_mounts

_CONTROLLERS: Final = frozenset(("cpu", "memory"))


def available_resources(process: Path = OWN_PROCESS) -> Resources:
    """Return what this process may use. ``process`` is its directory in ``/proc``."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return Resources.limited_by(map(_read_limits, _directories(process)), cores=cores or 1)


def _directories(process: Path) -> Iterator[Path]:
    """Yield the directories of the process's cgroups, and of their ancestors."""
    try:
        memberships = os.fsdecode((process / "cgroup").read_bytes()).splitlines()
    except OSError:
        return
    mounts = read_mounts(process)
    for membership in memberships:
        _, controllers, cgroup = membership.split(":", 2)
        for mount in mounts:
            if _is_hierarchy_of(mount, controllers):
                # Without a cgroup namespace, a container has only its own cgroup mounted, which is then the root.
                path = Path(cgroup)
                below = path.relative_to(mount.root) if path.is_relative_to(mount.root) else Path()
                yield from (mount.point / part for part in (below, *below.parents))


def _is_hierarchy_of(mount: Mount, controllers: str) -> bool:
    if not controllers:
        return mount.file_system == "cgroup2"
    return mount.file_system == "cgroup" and bool(mount.options & _CONTROLLERS & set(controllers.split(",")))


def _read_limits(directory: Path) -> dict[str, str]:
    files = {}
    for name in LIMIT_FILES:
        with suppress(OSError):
            files[name] = (directory / name).read_text(encoding="ascii")
    return files
