"""Finding the cgroups of a process, in directories that stand for /proc and /sys/fs/cgroup. Covers: runtime/host."""

from pathlib import Path

import pytest

from ottla.model.resources import Resources
from ottla.runtime.host.cgroups import available_resources
from ottla.runtime.host.mounts import Mount, read_mounts


@pytest.fixture(autouse=True)
def many_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _pid: set(range(32)), raising=False)


def write(directory: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text.replace("TOP", str(directory)))
    return directory


def test_version_2_in_a_container(tmp_path: Path) -> None:
    files = {
        "cgroup": "0::/\n",
        "mountinfo": "31 25 0:27 / TOP/fs ro,nosuid - cgroup2 cgroup rw,nsdelegate\n",
        "fs/cpu.max": "200000 100000\n",
        "fs/memory.max": "1000\n",
    }
    assert available_resources(write(tmp_path, files)) == Resources(cores=2, memory_bytes=1000)


def test_the_limit_of_a_slice_binds_its_service_and_that_of_a_sibling_does_not(tmp_path: Path) -> None:
    files = {
        "cgroup": "0::/data.slice/ottla.service\n",
        "mountinfo": "31 25 0:27 / TOP/fs rw shared:9 - cgroup2 cgroup2 rw\n",
        "fs/data.slice/memory.max": "1000\n",
        "fs/data.slice/ottla.service/memory.max": "max\n",
        "fs/data.slice/ottla.service/cpu.max": "300000 100000\n",
        "fs/data.slice/other.service/memory.max": "10\n",
    }
    assert available_resources(write(tmp_path, files)) == Resources(cores=3, memory_bytes=1000)


def test_version_1_in_a_container_whose_mounts_begin_at_its_own_cgroup(tmp_path: Path) -> None:
    files = {
        "cgroup": "5:memory:/docker/a1\n3:cpu,cpuacct:/docker/a1\n2:pids:/docker/a1/other\n0::/docker/a1\n",
        "mountinfo": (
            "41 36 0:33 /docker/a1 TOP/cpu,cpuacct ro master:12 - cgroup cgroup rw,cpu,cpuacct\n"
            "42 36 0:34 /docker/a1 TOP/memory ro master:13 - cgroup cgroup rw,memory\n"
        ),
        "cpu,cpuacct/cpu.cfs_quota_us": "50000\n",
        "cpu,cpuacct/cpu.cfs_period_us": "100000\n",
        "memory/memory.limit_in_bytes": "1000\n",
        "memory/other/memory.limit_in_bytes": "10\n",
    }
    assert available_resources(write(tmp_path, files)) == Resources(cores=1, memory_bytes=1000)


def test_a_system_without_proc_has_no_limits(tmp_path: Path) -> None:
    assert available_resources(tmp_path) == Resources(cores=32)
    assert read_mounts(tmp_path) == []


def test_a_mount_hides_an_earlier_one_and_its_path_may_have_spaces(tmp_path: Path) -> None:
    lines = "1 0 0:1 / /my\\040data rw - tmpfs  rw\n2 1 8:1 /volumes/a /my\\040data ro,noatime - ext4 /dev/sda1 rw\n"
    assert read_mounts(write(tmp_path, {"mountinfo": lines})) == [
        Mount(Path("/my data"), Path("/volumes/a"), "ext4", frozenset(("ro", "noatime", "rw")))
    ]
