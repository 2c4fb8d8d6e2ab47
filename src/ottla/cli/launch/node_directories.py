"""The data directories of a cluster on one machine: DIR, DIR-2, DIR-3 and so on.

The first start with three brokers or more on the directory of a single broker makes that one the first of three voters.
The two new voters get a copy of its metadata log before they run, so that each voter has the cluster's topics
from the start.
"""

import glob
import json
import os
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from stat import S_IMODE
from typing import Final

from ottla.storage.directories.checkpoint_files import read_meta_properties
from ottla.storage.disk import Disk
from ottla.storage.file_names import CLUSTER_METADATA, LOCK, SQL_STATE

VOTERS: Final = 3
QUORUM_STATE: Final = "quorum-state"


class WrongBrokers(Exception):
    """The directories belong to another number of brokers. The message says how to start them."""


def node_directory(data: Path, number: int) -> Path:
    """Return the directory of a node. The first one is ``data`` itself."""
    return data if number == 1 else Path(f"{os.path.abspath(data)}-{number}")


def check_starts_alone(data: Path) -> None:
    """Refuse the directory of one voter among several: alone it would lead without the records of the others."""
    voters = len(_read_voters(data))
    if voters > 1:
        raise WrongBrokers(
            f"{data} belongs to one of {voters} voters of a controller quorum. Start them all with `ottla start "
            f"--brokers {max(voters, used_directories(data))}`, or list them in controller.quorum.voters"
        )


def check_voter_survives(data: Path, voters: int = 1) -> None:
    """Refuse to found a cluster with the first ``voters`` directories beside one that remains of their old cluster."""
    directories = (node_directory(data, number) for number in range(1, voters + 1))
    if any((directory / str(CLUSTER_METADATA) / QUORUM_STATE).exists() for directory in directories):
        return
    used = used_directories(data)
    for number in range(voters + 1, used + 1):
        remaining = node_directory(data, number)
        old_voters = _read_voters(remaining)
        if 1 not in old_voters:
            continue
        start = f"run `ottla start --brokers {max(used, len(old_voters))}`"
        if number not in old_voters:
            start = f"copy {remaining / str(CLUSTER_METADATA)} into {data} and {start}"
        raise WrongBrokers(
            f"{data} has lost the metadata of the cluster to which {remaining} belongs. To recover that cluster, "
            f"{start}. To start a new one, remove the directories of all its brokers"
        )


def used_directories(data: Path) -> int:
    """Return the highest number of a node that has data. A directory that only has such a name does not count."""
    numbers = [1]
    for found in glob.glob(f"{glob.escape(os.path.abspath(data))}-*/"):
        identity = read_meta_properties(Disk(), found) if found.rstrip("/").rpartition("-")[2].isdecimal() else None
        if identity is not None and Path(found) == node_directory(data, identity.node_id):
            numbers.append(identity.node_id)
    return max(numbers)


def stored_cluster_id(data: Path, count: int) -> str | None:
    """Return the id of the cluster that has the directories of ``count`` brokers, or None if all are new.

    Raises ``WrongBrokers`` if one of them belongs to another cluster or to another node.
    """
    cluster_id = None
    for number in range(1, count + 1):
        directory = node_directory(data, number)
        identity = read_meta_properties(Disk(), str(directory))
        if identity is None:
            continue
        cluster_id = cluster_id or identity.cluster_id
        if identity.cluster_id != cluster_id:
            raise WrongBrokers(f"broker {number} needs {directory}, which belongs to another cluster: move it away")
        if identity.node_id != number:
            raise WrongBrokers(
                f"broker {number} needs {directory}, which belongs to node {identity.node_id}. Choose another --data, "
                "or start each node with its own `ottla start`"
            )
    return cluster_id


def prepare_directories(data: Path, count: int) -> int:
    """Make the directories ready for ``count`` brokers. Return the number of voters. Blocking."""
    used = used_directories(data)
    if used > count:
        raise WrongBrokers(
            f"{node_directory(data, used)} also belongs to this cluster: start with `--brokers {used}`, or "
            "reassign that broker's partitions and remove its directory"
        )
    if count < VOTERS:
        check_starts_alone(data)
        check_voter_survives(data)
        _create_like_first(data, count)
        return 1
    check_voter_survives(data, VOTERS)
    if _has_changeable_voters(data):
        raise WrongBrokers(
            f"{data} belongs to a cluster with a dynamic quorum. Start each node with its own `ottla start` and "
            "controller.quorum.bootstrap.servers"
        )
    _create_like_first(data, count)
    if len(_read_voters(data)) == 1:
        _add_voters(data, [node_directory(data, number) for number in range(2, VOTERS + 1)])
    return VOTERS


def _create_like_first(data: Path, count: int) -> None:
    """Create the other nodes' directories as private as the first one, because they get copies of its data."""
    if not data.is_dir():
        return
    for number in range(2, count + 1):
        directory = node_directory(data, number)
        if not directory.exists():
            directory.mkdir(mode=S_IMODE(data.stat().st_mode))
            Disk().sync_directory(str(directory.parent))


def _read_voters(data: Path) -> list[int]:
    """Return the voters that a node has stored, or none for a new directory and one that the broker will refuse."""
    try:
        state = json.loads((data / str(CLUSTER_METADATA) / QUORUM_STATE).read_bytes())
        return [voter["voterId"] for voter in state["currentVoters"]]
    except OSError, ValueError, KeyError, TypeError:
        return []


def _has_changeable_voters(data: Path) -> bool:
    """Return True if the directory was written with kraft.version 1."""
    try:
        state = json.loads((data / str(CLUSTER_METADATA) / QUORUM_STATE).read_bytes())
        return int(state["data_version"]) > 0
    except OSError, ValueError, KeyError, TypeError:
        return False


def _add_voters(first: Path, others: Sequence[Path]) -> None:
    """Give the metadata log of the only voter to the others, and then store in ``first`` that they vote, too."""
    disk, source = Disk(), first / str(CLUSTER_METADATA)
    with ExitStack() as locks:
        for directory in (first, *others):
            disk.sync_new_names(disk.make_directories(str(directory)))
            try:
                locks.callback(disk.close, disk.lock(str(directory / LOCK)))
            except BlockingIOError:
                raise WrongBrokers(f"{directory} is in use by another process: stop that process first") from None
        for other in others:
            copy = other / str(CLUSTER_METADATA)
            shutil.rmtree(copy, ignore_errors=True)
            shutil.copytree(source, copy, ignore=shutil.ignore_patterns(QUORUM_STATE, SQL_STATE))
            for path in (*copy.iterdir(), copy, other):
                disk.sync_path(str(path))
        state = json.loads((source / QUORUM_STATE).read_bytes())
        state["currentVoters"] = [{"voterId": number} for number in range(1, len(others) + 2)]
        disk.replace_file(str(source / QUORUM_STATE), json.dumps(state).encode(), durable=True)
