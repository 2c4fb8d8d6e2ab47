"""Where a container keeps its data, and which of its volumes would stay unused.

Invariant: a directory that has a node's data is preferred to an empty one. So a newer image finds what an earlier one
has written, even if it would choose another directory for a new node.
"""

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ottla.cli.launch.node_directories import node_directory
from ottla.cli.output.printing import say
from ottla.runtime.host.mounts import Mount, read_mounts

OWN_DATA: Final = Path("data")
"""In the working directory, which is the image's volume."""
EARLIER_DATA: Final = Path(".ottla")
"""Where the image of 0.3.0 kept the data if its command had no ``--data``."""
OTHER_DATA: Final = {
    "/var/lib/kafka/data": ("/var/lib/kafka", "/var/lib"),
    "/bitnami/kafka/data": ("/bitnami/kafka", "/bitnami"),
    # A mount at /tmp is usually for temporary files, and ends with the container.
    "/tmp/kraft-combined-logs": (),  # noqa: S108 - the default of Apache's image
    "/tmp/kafka-logs": (),  # noqa: S108 - its default once a variable is set
}
"""The data directories of Confluent's, Bitnami's and Apache's images, with the parents that count as their volume."""
FIRST_BROKER: Final = "broker"
"""Below a data directory that is a mount point, for ``--brokers``: the other nodes are beside the first one."""

_SYSTEM: Final = ("/dev", "/etc", "/proc", "/run", "/sys", "/var/run")
_ANONYMOUS: Final = re.compile(r"/volumes/[0-9a-f]{64}(/_data)?$")
"""The source of a volume without a name, in Docker, Podman and containerd. A new container gets another one."""


def data_directory(brokers: int = 1) -> Path:
    """Return the directory that has the data, or else one on the volume that the user has mounted."""
    own = [directory for directory in (OWN_DATA, EARLIER_DATA) if os.path.exists(directory)]
    mounts = read_mounts()
    points = {str(mount.point) for mount in mounts}
    mounted = [Path(directory) for directory, parents in OTHER_DATA.items() if points & {directory, *parents}]
    candidates = [*own, *mounted, OWN_DATA]
    new = candidates[0] / FIRST_BROKER if _off_volume(candidates[0], brokers, mounts) else candidates[0]
    return _find_formatted(candidates) or new


def warn_of_brokers_off_volume(first: Path, brokers: int) -> None:
    """Name the directories of ``--brokers`` that would end with the container, although ``first`` is on a volume."""
    if lost := _off_volume(first, brokers, read_mounts()):
        inside = first / FIRST_BROKER
        say(f"warning: {first} is on a volume, but the data in {', '.join(map(str, lost))} is lost with this container")
        say(
            f"fix: make {inside} the data directory, with --data or KAFKA_LOG_DIRS. To keep the data, first stop the "
            f"brokers and move the content of their directories to {inside}, {node_directory(inside, 2)} and so on."
        )


def warn_of_unused_volumes(directories: Sequence[str], brokers: int = 1) -> None:
    """Name each volume that seems to be meant for data, but has none of the first node's ``directories``, nor that of
    another of the ``brokers``."""
    paths = [Path(os.path.realpath(directory)) for directory in directories]
    mounts = read_mounts()
    used = {_mount_of(path, mounts) for path in paths}
    is_kept = all(_is_kept(path, mounts) for path in paths)
    used |= {_mount_of(other, mounts) for other in _other_directories(Path(directories[0]), brokers)}
    for mount in mounts:
        surrounds_data = is_kept and any(path.is_relative_to(mount.point) for path in paths)
        if mount in used or surrounds_data or not _is_meant_for_data(mount, is_data_kept=is_kept):
            continue
        fate = "" if is_kept else ", which is lost with this container"
        say(f"warning: the volume at {mount.point} is not used: the data is in {paths[0]}{fate}")
        directory = _directory_on(mount)
        advice = (
            "It has a node's data already, with which this node would then continue."
            if _is_formatted(directory)
            else f"To keep the data, first stop the node and copy the content of {paths[0]} there."
        )
        say(f"fix: set KAFKA_LOG_DIRS={directory}, or remove that volume. {advice}")


def _off_volume(first: Path, brokers: int, mounts: Sequence[Mount]) -> list[Path]:
    if not _is_kept(first, mounts):
        return []
    return [directory for directory in _other_directories(first, brokers) if not _is_kept(directory, mounts)]


def _other_directories(first: Path, brokers: int) -> list[Path]:
    return [node_directory(Path.cwd() / first, number) for number in range(2, brokers + 1)]


def _is_kept(path: Path, mounts: Sequence[Mount]) -> bool:
    mount = _mount_of(path, mounts)
    return mount is not None and _outlives_container(mount)


def _mount_of(path: Path, mounts: Sequence[Mount]) -> Mount | None:
    real = Path(os.path.realpath(path))
    above = (mount for mount in mounts if real.is_relative_to(mount.point))
    return max(above, key=lambda mount: len(mount.point.parts), default=None)


def _outlives_container(mount: Mount) -> bool:
    return mount.point != Path("/") and not _ANONYMOUS.search(str(mount.root))


def _is_meant_for_data(mount: Mount, *, is_data_kept: bool) -> bool:
    is_of_system = any(mount.point.is_relative_to(directory) for directory in _SYSTEM)
    if is_of_system or "ro" in mount.options or mount.file_system == "tmpfs" or not _outlives_container(mount):
        return False
    if _is_formatted(_directory_on(mount)):
        return True
    is_at_known_path = any(str(mount.point) in (directory, *parents) for directory, parents in OTHER_DATA.items())
    # If the data is safe, an empty volume at any other path has another purpose.
    return is_at_known_path or (not is_data_kept and (mount.point == Path.cwd() or _is_empty(mount.point)))


def _directory_on(mount: Mount) -> Path:
    """Return the directory in which a volume has a node's data, or would have it."""
    known = [*map(Path, OTHER_DATA), Path.cwd() / OWN_DATA]
    candidates = [directory for directory in known if directory.is_relative_to(mount.point)] + [mount.point]
    return _find_formatted(candidates) or candidates[0]


def _find_formatted(directories: Sequence[Path]) -> Path | None:
    candidates = [*directories, *(directory / FIRST_BROKER for directory in directories)]
    return next(filter(_is_formatted, candidates), None)


def _is_formatted(directory: Path) -> bool:
    return os.path.exists(directory / "meta.properties")


def _is_empty(directory: Path) -> bool:
    try:
        return set(os.listdir(directory)) <= {"lost+found"}
    except OSError:
        return False
