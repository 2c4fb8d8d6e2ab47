"""Recent values of many series, and rates of counters."""

from array import array
from bisect import bisect_right
from collections import deque
from collections.abc import Hashable, Mapping
from typing import Final

from msgspec import Struct

SAMPLES_MAX: Final = 360
RATE_SECONDS: Final = 10.0
"""Rates are averaged over this time, which spans two of a consumer's automatic commits."""
TOTAL: Final = ""
"""The name of the series for the whole cluster. No topic has it."""


class Series(Struct, frozen=True):
    """Values, and their times in seconds since 1970."""

    times: list[float]
    values: list[float]


class History:
    """The last ``SAMPLES_MAX`` samples. Only changes are stored, so an idle topic or group costs almost nothing."""

    def __init__(self) -> None:
        self._times: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._count = 0
        self._changes: dict[str, tuple[array[int], array[float]]] = {}
        """For each name, the numbers of the samples in which its value changed, and the new values."""

    def record(self, now: float, values: Mapping[str, float]) -> None:
        """Add a sample, and forget the series that it does not have."""
        self._times.append(now)
        self._count += 1
        self._changes = {name: changes for name, changes in self._changes.items() if name in values}
        for name, value in values.items():
            if name not in self._changes:
                if not value:
                    continue
                self._changes[name] = array("I"), array("d")
            numbers, stored = self._changes[name]
            if not stored or stored[-1] != value:
                numbers.append(self._count)
                stored.append(value)
                if len(numbers) > SAMPLES_MAX:
                    del numbers[0], stored[0]

    def series(self, name: str) -> Series:
        """Return a series, which is 0 before its first value."""
        numbers, stored = self._changes.get(name, ((), ()))
        indexes = (bisect_right(numbers, self._count - age) for age in reversed(range(len(self._times))))
        return Series(list(self._times), [stored[index - 1] if index else 0 for index in indexes])


class Rates[K: Hashable]:
    """Turns samples of counters, such as end offsets, into rates per second."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, Mapping[K, int]]] = deque()

    def update(self, now: float, counters: Mapping[K, int]) -> dict[K, float]:
        """Return the rates of the counters that have grown. One that has appeared or was reset has none."""
        while len(self._samples) > 1 and now - self._samples[1][0] >= RATE_SECONDS:
            self._samples.popleft()
        rates: dict[K, float] = {}
        unmatched = list(counters)
        for then, before in self._samples:
            if now > then:
                rates |= {
                    key: (counters[key] - before[key]) / (now - then)
                    for key in unmatched
                    if counters[key] > before.get(key, counters[key])
                }
                unmatched = [key for key in unmatched if key not in before]
        self._samples.append((now, counters))
        return rates
