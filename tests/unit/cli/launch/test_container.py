"""The volume that a container uses, its readiness, and the defaults under its limits. Covers: cli/launch/container."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from ottla.cli.launch.container import volumes
from ottla.cli.launch.container.health import lagging_replicas
from ottla.console.settings import QUERY_MEMORY, QUERY_PROCESSES, console_settings
from ottla.metadata.image import NO_LEADER, ClusterImage, PartitionImage, TopicImage
from ottla.model import Uuid
from ottla.model.resources import Resources
from ottla.runtime.host.mounts import Mount
from ottla.services.pool.settings import PoolSettings

OWN, APACHE, CONFLUENT = "/var/lib/ottla", "/tmp/kraft-combined-logs", "/var/lib/kafka/data"
MIB = 1 << 20

Prepare = Callable[..., None]


def volume(point: str, root: str = "/docker/volumes/kafka/_data", kind: str = "ext4", option: str = "rw") -> Mount:
    return Mount(Path(point), Path(root), kind, frozenset((option,)))


ANONYMOUS = volume(OWN, f"/docker/volumes/{'5f' * 32}/_data")


@pytest.fixture
def container(monkeypatch: pytest.MonkeyPatch) -> Prepare:
    """Return a function that gives the process these mounts, on which there are only `files`."""

    def prepare(*mounts: Mount, files: tuple[str, ...] = ()) -> None:
        def entries(directory: Path) -> list[str]:
            return [file for file in files if Path(file).is_relative_to(Path(OWN, directory))]

        monkeypatch.setattr(volumes, "read_mounts", lambda: [volume("/", "/", "overlay"), *mounts])
        monkeypatch.setattr(volumes, "os", _FileSystem(entries))
        monkeypatch.setattr(Path, "cwd", lambda: Path(OWN))

    return prepare


class _FileSystem:
    """The part of `os` that the module uses."""

    def __init__(self, entries: Callable[[Path], list[str]]) -> None:
        self.path = self
        self.listdir = self.exists = entries

    def realpath(self, path: str) -> str:
        return os.path.join(OWN, path)


@pytest.mark.parametrize(
    ("points", "files", "directory"),
    [
        ([], (), "data"),
        ([CONFLUENT], (), CONFLUENT),
        (["/var/lib/kafka"], (), CONFLUENT),
        (["/bitnami"], (), "/bitnami/kafka/data"),
        ([APACHE], (), APACHE),
        (["/tmp/kafka-logs"], (), "/tmp/kafka-logs"),
        (["/tmp"], (), "data"),
        # What an earlier image, or Apache's, has written.
        ([APACHE], (f"{OWN}/data/meta.properties",), "data"),
        ([APACHE], (f"{OWN}/.ottla/meta.properties",), ".ottla"),
        ([APACHE, CONFLUENT], (f"{CONFLUENT}/meta.properties", f"{APACHE}/meta.properties"), CONFLUENT),
        ([APACHE, CONFLUENT], (f"{APACHE}/meta.properties",), APACHE),
        # That of `--brokers`, which then refuses to start alone.
        ([APACHE], (f"{APACHE}/broker/meta.properties",), f"{APACHE}/broker"),
        # Directories without a node's data, such as those of a start that has failed.
        ([CONFLUENT], (f"{OWN}/data/notes.txt", f"{CONFLUENT}/meta.properties"), CONFLUENT),
        ([], (f"{OWN}/data/notes.txt", f"{OWN}/.ottla/meta.properties"), ".ottla"),
    ],
)
def test_the_data_is_on_the_mounted_volume(
    container: Prepare, points: list[str], files: tuple[str, ...], directory: str
) -> None:
    container(ANONYMOUS, *map(volume, points), files=files)
    assert volumes.data_directory() == Path(directory)


@pytest.mark.parametrize(
    ("directory", "mounts", "files", "advised"),
    [
        ("data", [ANONYMOUS, volume(APACHE)], (), APACHE),
        ("data", [volume(OWN), volume("/bitnami")], (), "/bitnami/kafka/data"),
        (APACHE, [ANONYMOUS, volume(CONFLUENT)], (), CONFLUENT),
        (APACHE, [volume(OWN)], (f"{OWN}/connect",), f"{OWN}/data"),
        ("data", [ANONYMOUS, volume("/kafka")], (), "/kafka"),
        ("data", [volume(OWN), volume("/kafka")], ("/kafka/meta.properties",), "/kafka"),
        ("data", [volume(OWN), volume("/tmp")], ("/tmp/kafka-logs/meta.properties",), "/tmp/kafka-logs"),
        ("data", [ANONYMOUS], (), None),
        (APACHE, [volume(APACHE), volume("/tmp")], (f"{APACHE}/meta.properties",), None),
        (APACHE, [ANONYMOUS, volume(APACHE)], (), None),
        (APACHE, [volume(OWN), volume(APACHE)], (), None),
        ("data", [volume(OWN), volume("/tmp"), volume("/exports")], (), None),
        ("data", [ANONYMOUS, volume("/plugins"), volume("/etc/kafka/secrets")], ("/plugins/sink.py",), None),
        ("data", [ANONYMOUS, volume("/input", option="ro"), volume("/tmp", kind="tmpfs")], (), None),
    ],
)
def test_a_volume_for_data_that_stays_unused_is_named(
    container: Prepare,
    capsys: pytest.CaptureFixture[str],
    *,
    directory: str,
    mounts: list[Mount],
    files: tuple[str, ...],
    advised: str | None,
) -> None:
    container(*mounts, files=files)
    volumes.warn_of_unused_volumes([directory])
    said = capsys.readouterr().err
    if advised is None:
        assert said == ""
    else:
        assert said.startswith(f"warning: the volume at {mounts[-1].point} is not used")
        assert f"fix: set KAFKA_LOG_DIRS={advised}," in said
        # A copy would overwrite the data that the volume has.
        assert ("copy the content" in said) == (f"{advised}/meta.properties" not in files)


@pytest.mark.parametrize(
    ("points", "files", "directory", "lost"),
    [
        ([], (), "data", None),
        ([OWN], (), "data", None),
        (["/var/lib/kafka"], (), CONFLUENT, None),
        ([CONFLUENT], (), f"{CONFLUENT}/broker", None),
        ([f"{OWN}/data"], (f"{OWN}/data/lost+found",), "data/broker", None),
        ([APACHE, f"{APACHE}-2", f"{APACHE}-3"], (f"{APACHE}-2/meta.properties",), APACHE, None),
        ([APACHE], (f"{APACHE}/meta.properties",), APACHE, f"{APACHE}-2, {APACHE}-3"),
    ],
)
def test_all_brokers_of_a_container_are_on_its_volume_or_named(
    container: Prepare,
    capsys: pytest.CaptureFixture[str],
    *,
    points: list[str],
    files: tuple[str, ...],
    directory: str,
    lost: str | None,
) -> None:
    container(*([] if OWN in points else [ANONYMOUS]), *map(volume, points), files=files)
    assert volumes.data_directory(3) == Path(directory)
    volumes.warn_of_unused_volumes([directory], 3)
    volumes.warn_of_brokers_off_volume(Path(directory), 3)
    said = capsys.readouterr().err
    if lost is None:
        assert said == ""
    else:
        assert f"the data in {lost} is lost with this container\nfix: make {directory}/broker the data" in said


def test_only_a_replica_that_can_rejoin_the_isr_is_lagging() -> None:
    def partition(replicas: tuple[int, ...], isr: tuple[int, ...], adding: tuple[int, ...] = ()) -> PartitionImage:
        leader = isr[0] if isr else NO_LEADER
        return PartitionImage(
            replicas=replicas, isr=isr, leader=leader, leader_epoch=0, partition_epoch=0, adding_replicas=adding
        )

    partitions = (
        partition((1, 2), (2, 1)),
        partition((1, 2), (2,)),
        partition((2, 3), (2,)),
        partition((1, 2), ()),
        partition((1, 2), (2,), adding=(1,)),
    )
    topic = TopicImage(name="orders", topic_id=Uuid(bytes(16)), partitions=partitions)
    assert lagging_replicas(ClusterImage(topics={"orders": topic}), 1) == ["orders-1"]


@pytest.mark.parametrize(
    ("cores", "memory_mib", "workers", "statements", "statement_mib"),
    [(32, None, 32, 4, 256), (2, 8192, 2, 4, 256), (32, 1024, 4, 2, 256), (32, 256, 1, 1, 128)],
)
def test_the_services_fit_their_defaults_to_the_limits_and_obey_settings(
    monkeypatch: pytest.MonkeyPatch,
    *,
    cores: int,
    memory_mib: int | None,
    workers: int,
    statements: int,
    statement_mib: int,
) -> None:
    resources = Resources(cores=cores, memory_bytes=memory_mib and memory_mib * MIB)
    for module in ("runtime.host.cgroups", "console.settings"):
        monkeypatch.setattr(f"ottla.{module}.available_resources", lambda: resources)
    limits = console_settings({}).query_limits
    assert PoolSettings().processes_max == workers
    assert (limits.processes_max, limits.memory_bytes_max) == (statements, statement_mib * MIB)

    limits = console_settings({QUERY_PROCESSES: "9", QUERY_MEMORY: str(4096 * MIB)}).query_limits
    assert (PoolSettings(processes=9).processes_max, limits.processes_max, limits.memory_bytes_max) == (
        9,
        9,
        4096 * MIB,
    )
