"""Windows that follow the calendar of a time zone."""

from datetime import date, datetime, time
from functools import lru_cache
from typing import Final, Literal
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ottla.streams.durations import Duration
from ottla.streams.errors import TopologyError
from ottla.streams.windows.definitions import FixedWindows

Unit = Literal["hour", "day", "week", "month", "quarter", "year"]

_HOUR_S: Final = 3_600
_DAY_S: Final = 86_400
_DAYS: Final = {"day": 1, "week": 7}
_MONTHS: Final = {"month": 1, "quarter": 3, "year": 12}
_LONGEST_DAYS: Final = {"hour": 0, "day": 1, "week": 7, "month": 31, "quarter": 92, "year": 366}
_CLOCK_CHANGE_S: Final = 2 * _HOUR_S
"""The most by which daylight saving time makes a window longer."""
_CYCLE_S: Final = 146_097 * _DAY_S
"""The Gregorian calendar repeats after 400 years, weekdays included."""


class Calendar(FixedWindows):
    """The hours, days, weeks, months, quarters or years of a time ``zone``, such as ``"Europe/Berlin"``.

    A day has 23 or 25 hours when the clocks change, and an hour that is repeated is two windows. Weeks start on Monday.
    The other arguments are those of ``Hopping``.
    """

    def __init__(
        self,
        unit: Unit,
        zone: str,
        *,
        grace: Duration = 0,
        idle: Duration | None = None,
        retention: Duration | None = None,
    ) -> None:
        if unit not in _LONGEST_DAYS:
            raise TopologyError(f"unit must be one of {', '.join(_LONGEST_DAYS)}, not {unit!r}")
        try:
            self.zone = ZoneInfo(zone)
        except (ZoneInfoNotFoundError, ValueError, TypeError, OSError) as error:
            raise TopologyError(f"unknown time zone {zone!r}: use an IANA name such as 'Europe/Berlin'") from error
        self.unit = unit
        super().__init__(1000 * (_LONGEST_DAYS[unit] * _DAY_S + _CLOCK_CHANGE_S), grace, idle, retention)

    def describe(self) -> str:
        return f"windows of one {self.unit} in {self.zone.key}"

    def end_of(self, start: int) -> int:
        _, end = _bounds(self.unit, self.zone, start // 1000)
        return 1000 * end

    def starts_at(self, timestamp: int) -> tuple[range, range]:
        start, end = _bounds(self.unit, self.zone, timestamp // 1000)
        start = max(0, 1000 * start)  # No window starts before the epoch.
        return range(start, start + 1), range(start, 1000 * end)


@lru_cache(maxsize=256)
def _bounds(unit: Unit, zone: ZoneInfo, second: int) -> tuple[int, int]:
    """Return the start and the end of the window that contains a time, all in seconds since the epoch."""
    shift = max(0, second // _CYCLE_S - 1) * _CYCLE_S  # A datetime ends with the year 9999; timestamps do not.
    second -= shift
    boundaries = _full_hours(zone, second) if unit == "hour" else _midnights(unit, zone, second)
    start = max(boundary for boundary in boundaries if boundary <= second)
    end = min(boundary for boundary in boundaries if boundary > second)
    return start + shift, end + shift


def _full_hours(zone: ZoneInfo, second: int) -> list[int]:
    """Return the times around a time at which the local clock shows a full hour. Some zones change it by 30 minutes."""

    def past_the_hour(moment: int) -> int:
        local = datetime.fromtimestamp(moment, zone)
        return 60 * local.minute + local.second

    nearby = [second + hours * _HOUR_S for hours in range(-2, 4)]
    candidates = {moment - past_the_hour(moment) + step for moment in nearby for step in (0, _HOUR_S)}
    return [moment for moment in candidates if not past_the_hour(moment)]


def _midnights(unit: Unit, zone: ZoneInfo, second: int) -> list[int]:
    """Return the starts of the windows around a time.

    A midnight that is skipped counts as the time of that change, and one that is repeated counts the first time. So a
    time can be outside the window of its local date, and a day can be empty.
    """
    today = datetime.fromtimestamp(second, zone).date()
    if unit in _DAYS:
        days = _DAYS[unit]
        first = today.toordinal() - today.weekday() % days
        dates = [date.fromordinal(first + step * days) for step in range(-1, 3)]
    else:
        months = _MONTHS[unit]
        first = (12 * today.year + today.month - 1) // months * months
        dates = [date(month // 12, month % 12 + 1, 1) for month in range(first - months, first + 3 * months, months)]
    return [int(datetime.combine(day, time(), zone).timestamp()) for day in dates]
