"""The first or last values of a group by the timestamps of their rows, which may arrive in any order."""

from bisect import insort
from collections.abc import Sequence
from operator import itemgetter
from typing import Any

from ottla.sql.functions.definitions import Accumulator, Limit
from ottla.sql.functions.equality import identity

_Entries = list[Sequence[Any]]
"""A timestamp and a value for each row, oldest first. Those with equal timestamps are in the order of arrival."""


def values_by_time(
    count: int, *, latest: bool = False, skips_nulls: bool = False, distinct: bool = False, limit: Limit | None = None
) -> Accumulator:
    """Return the ``by_time`` of an accumulator whose result is a list of up to ``count`` values."""
    surplus = slice(-count) if latest else slice(count, None)

    def add(entries: _Entries, timestamp: int, value: Any) -> _Entries:
        if value is None and skips_nulls:
            return entries
        if distinct and (position := _position(entries, value)) is not None:
            if entries[position][0] <= timestamp:
                return entries
            del entries[position]
        insort(entries, (timestamp, value), key=itemgetter(0))
        del entries[surplus]
        return entries

    def merge(entries: _Entries, others: _Entries) -> _Entries:
        for timestamp, value in others:
            add(entries, timestamp, value)
        return entries

    def result(entries: _Entries) -> list[Any]:
        return [value for _, value in entries]

    return Accumulator(initial=list, add=add, merge=merge, result=result, limit=limit)


def _position(entries: _Entries, value: Any) -> int | None:
    wanted = identity(value)
    return next((index for index, (_, known) in enumerate(entries) if identity(known) == wanted), None)
