"""The states of a disk that fills up, and the time that it has left."""

from collections.abc import Callable

from ottla.model.disk_reserve import disk_levels
from ottla.replication.disk_space import DiskGrowth, DiskSpace

MIB = 1 << 20
TOTAL = 64 * MIB


def measured(space: DiskSpace, usable_bytes: int, file_bytes: int = MIB) -> DiskSpace:
    space.record(total_bytes=TOTAL, usable_bytes=usable_bytes, file_bytes=file_bytes, levels=disk_levels(TOTAL))
    return space


def test_a_full_disk_needs_more_than_its_reserve_to_resume() -> None:
    space = DiskSpace()
    states = [measured(space, megabytes * MIB).is_full for megabytes in (17, 16, 15, 17, 19, 20, 17)]
    assert states == [False, False, True, True, True, False, False]


def test_writers_stop_in_the_order_of_their_importance() -> None:
    def writers(space: DiskSpace) -> list[bool]:
        return [
            space.has_room(is_exempt=False),
            space.may_copy_without_room(is_needed=True, only_markers=False),
            space.may_copy_without_room(is_needed=True, only_markers=True),
            space.has_room(is_exempt=True),
        ]

    assert writers(measured(DiskSpace(), 15 * MIB)) == [False, True, True, True]
    assert writers(measured(DiskSpace(), 0)) == [False, False, True, True]
    assert writers(measured(DiskSpace(), 0, MIB // 4)) == [False, False, False, False]
    assert not measured(DiskSpace(), 15 * MIB).may_copy_without_room(is_needed=False, only_markers=True)


def test_nodes_on_one_file_system_stop_above_the_floor() -> None:
    """In the worst order: all have measured the empty disk, and then one after the other writes until it is refused."""
    size = 50_000
    usable = TOTAL
    for space in [measured(DiskSpace(), usable) for _ in range(8)]:
        unmeasured = space.unmeasured_bytes_max
        while not space.is_full:
            usable -= size
            unmeasured -= size
            if unmeasured < 0:
                unmeasured = measured(space, usable).unmeasured_bytes_max
    assert 8 * MIB < usable < 16 * MIB


def test_the_time_left_follows_the_faster_of_two_windows() -> None:
    growth = DiskGrowth()
    assert growth.seconds_until(0) is None
    for second in range(1000):
        growth.record(10_000, second)
    assert growth.seconds_until(0) is None
    for second in range(1, 61):
        growth.record(10_000 - 50 * second, 999 + second)
    assert growth.seconds_until(2000) == 100
    growth.record(50_000, 1060)
    assert growth.seconds_until(2000) is None


def test_the_time_left_lasts_between_bursts_but_not_after_the_load() -> None:
    def seconds_left(load: Callable[[int], int], end: int) -> int | None:
        growth = DiskGrowth()
        usable = 10**9
        for second in range(end):
            usable -= load(second) + 1  # Other writers never stop.
            growth.record(usable, second)
        return growth.seconds_until(0)

    def bursts(second: int) -> int:
        return 10**7 if second % 200 == 0 and second <= 1000 else 0

    def steady(second: int) -> int:
        return 50_000 if second <= 1000 else 0

    hours = 3600
    assert all(4 * hours < (seconds_left(bursts, end) or 0) < 9 * hours for end in (870, 910, 995))
    assert (seconds_left(bursts, 1450) or 0) > 1000 * hours
    assert (seconds_left(steady, 1070) or 0) > 1000 * hours
