"""The limits in the files of cgroups, and the rule by which defaults fit them."""

import pytest

from ottla.model.resources import Resources

MIB = 1 << 20
V1_UNLIMITED = {
    "cpu.cfs_quota_us": "-1\n",
    "cpu.cfs_period_us": "100000\n",
    "memory.limit_in_bytes": "9223372036854771712\n",
}


@pytest.mark.parametrize(
    ("cgroups", "cores", "memory_bytes"),
    [
        ([], 32, None),
        ([{"cpu.max": "max 100000\n", "memory.max": "max\n"}], 32, None),
        ([V1_UNLIMITED], 32, None),
        ([{"cpu.max": "200000 100000\n", "memory.max": "536870912\n"}], 2, 512 * MIB),
        ([V1_UNLIMITED | {"cpu.cfs_quota_us": "150000\n", "memory.limit_in_bytes": "1048576\n"}], 2, MIB),
        ([{"cpu.max": "1000 100000\n"}], 1, None),
        ([{"cpu.max": "6400000 100000\n"}], 32, None),
        (
            [{"cpu.max": "400000 100000\n", "memory.max": "100\n"}, {"cpu.max": "150000 50000\n", "memory.max": "200"}],
            3,
            100,
        ),
        ([{"cpu.max": "", "memory.max": "much"}, {"cpu.max": "1 0"}], 32, None),
    ],
)
def test_the_lowest_limit_applies(cgroups: list[dict[str, str]], cores: int, memory_bytes: int | None) -> None:
    assert Resources.limited_by(cgroups, cores=32) == Resources(cores=cores, memory_bytes=memory_bytes)


@pytest.mark.parametrize(
    ("limit_mib", "fitted_mib", "count"), [(None, 200, 8), (4096, 200, 8), (1024, 200, 4), (300, 150, 1), (64, 32, 1)]
)
def test_one_kind_of_work_gets_at_most_half_of_the_memory(limit_mib: int | None, fitted_mib: int, count: int) -> None:
    resources = Resources(cores=8, memory_bytes=limit_mib and limit_mib * MIB)
    assert resources.fit_bytes(200 * MIB) == fitted_mib * MIB
    assert resources.fit_count(8, bytes_each=128 * MIB) == count
