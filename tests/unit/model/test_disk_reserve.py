"""The levels of a disk's reserve."""

from ottla.model.disk_reserve import disk_levels

MIB, GIB = 2**20, 2**30


def test_the_automatic_reserve_suits_small_and_large_disks() -> None:
    reserves = {12 * MIB: 3 * MIB, 64 * MIB: 16 * MIB, 10 * GIB: 512 * MIB, 500 * GIB: GIB, 4096 * GIB: GIB}
    assert {total: disk_levels(total).reserve for total in reserves} == reserves
    for total in (3**power for power in range(10, 32)):
        levels = disk_levels(total)
        assert 0 < levels.floor < levels.reserve < levels.resume < levels.warning <= total // 2
        assert levels.resume < 3 * 10**9


def test_a_configured_reserve_moves_all_levels() -> None:
    assert disk_levels(100 * GIB, 20 * GIB) == (10 * GIB, 20 * GIB, 25 * GIB, 40 * GIB)
    assert disk_levels(100 * GIB, 0) == (0, 0, 0, 10 * GIB)
