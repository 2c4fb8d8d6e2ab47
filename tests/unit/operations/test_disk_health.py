"""The findings about disks that fill up."""

from msgspec.structs import replace

from ottla.client import LogDirDescription
from ottla.client._admin.cluster import ReplicaSize
from ottla.model import TopicPartition
from ottla.operations.health import check_disks
from ottla.wire.disk_status import DiskStatus

GIB = 1 << 30
DISK = DiskStatus(
    path="/data",
    total_bytes=500 * GIB,
    usable_bytes=3 * GIB,
    reserve_bytes=GIB,
    resume_bytes=GIB + GIB // 4,
    warning_bytes=50 * GIB,
    is_full=False,
    seconds_left=None,
)


def findings(disk: DiskStatus | None, metadata: DiskStatus | None = None) -> list[str]:
    sizes = {TopicPartition("clicks", 0): 2, TopicPartition("clicks", 1): 2, TopicPartition("orders", 0): 3}
    directory = LogDirDescription(
        path="/data",
        error=None,
        total_bytes=DISK.total_bytes,
        usable_bytes=DISK.usable_bytes,
        replicas={key: ReplicaSize(size=size * GIB, offset_lag=0, future=False) for key, size in sizes.items()},
        disk=disk,
        metadata_disk=metadata,
    )
    return [f"{row.severity}: {row.finding} | {row.fix}" for row in check_disks(1, [directory])]


def test_a_disk_warns_with_the_time_left_and_fails_at_the_reserve() -> None:
    assert findings(replace(DISK, usable_bytes=50 * GIB, seconds_left=10)) == []
    [still] = findings(DISK)
    assert still.startswith("warning: the disk of /data of broker 1 is nearly full: 3 GiB free, not growing")
    [growing] = findings(replace(DISK, seconds_left=3 * 3600 + 5))
    assert "about 3 hours left until the reserve of 1 GiB | its largest topic is clicks (4 GiB); " in growing
    [full] = findings(replace(DISK, usable_bytes=GIB, is_full=True))
    assert full.startswith("error: the disk of /data of broker 1 is full: 1 GiB free, and it needs 1.2 GiB")


def test_other_brokers_and_a_separate_metadata_disk_are_checked_too() -> None:
    [other] = findings(None)
    assert other.startswith("warning: the disk of /data of broker 1 is nearly full: 3 GiB free |")
    metadata = replace(DISK, path="/metadata", total_bytes=8 * GIB, is_full=True)
    [separate] = findings(replace(DISK, usable_bytes=400 * GIB), metadata)
    assert separate.startswith("error: the disk of /metadata of broker 1 is full")
    assert len(findings(DISK, replace(DISK, path="/metadata"))) == 1


def test_a_full_metadata_disk_is_named_beside_a_log_disk_of_the_same_size() -> None:
    roomy = replace(DISK, usable_bytes=400 * GIB)
    (finding,) = findings(roomy, replace(DISK, path="/metadata", usable_bytes=0, is_full=True))
    assert "the disk of /metadata of broker" in finding
