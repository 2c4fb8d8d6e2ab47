"""Aggregates that keep the values of a group: COLLECT_LIST, COLLECT_SET, HISTOGRAM and ATTR."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final

from ottla.formats.types.model import DataType
from ottla.sql.functions.aggregates.by_time import values_by_time
from ottla.sql.functions.aggregates.overloads import aggregate
from ottla.sql.functions.definitions import Accumulator, ArrayOf, Limit, MapOf, T
from ottla.sql.functions.equality import identity
from ottla.sql.types import BIGINT, INTEGER, STRING

VALUES_MAX: Final = 1_000
LIMIT_SETTINGS: Final = {
    "COLLECT_LIST": "ksql.functions.collect_list.limit",
    "COLLECT_SET": "ksql.functions.collect_set.limit",
}
"""The settings that give the argument ``limit`` to calls without it."""


def _position(values: list[Any], value: Any, data_type: DataType) -> int | None:
    """Return the index of the first equal value. As in Java, NaN equals NaN and 0.0 does not equal -0.0."""
    if data_type.is_container or data_type.kind == "float64":
        values, value = list(map(identity, values)), identity(value)
    return values.index(value) if value in values else None


def _at_most(limit: int, advice: str) -> Limit:
    consequence = f"has reached its limit of {limit:,} values in a group, and leaves out any others. {advice}"
    return Limit(is_reached=lambda values: len(values) >= limit, consequence=consequence)


def _list(types: Sequence[DataType], limit: int = VALUES_MAX) -> Accumulator:
    def add(values: list[Any], value: Any) -> list[Any]:
        if len(values) < limit:
            values.append(value)
        return values

    def subtract(values: list[Any], value: Any) -> list[Any]:
        if (from_end := _position(values[::-1], value, types[0])) is not None:
            del values[-1 - from_end]
        return values

    at_most = _at_most(limit, "Pass a higher limit as its second argument")
    return Accumulator(
        initial=list,
        add=add,
        merge=lambda earlier, later: (earlier + later)[:limit],
        subtract=subtract,
        result=list,
        depends_on_order=True,
        by_time=values_by_time(limit, limit=at_most),
        limit=at_most,
    )


def _set(types: Sequence[DataType], limit: int = VALUES_MAX) -> Accumulator:
    def add(values: list[Any], value: Any) -> list[Any]:
        if len(values) < limit and _position(values, value, types[0]) is None:
            values.append(value)
        return values

    def merge(earlier: list[Any], later: list[Any]) -> list[Any]:
        return list({identity(value): value for value in earlier + later}.values())[:limit]

    at_most = _at_most(limit, "Pass a higher limit as its second argument")
    by_time = values_by_time(limit, distinct=True, limit=at_most)
    return Accumulator(
        initial=list, add=add, merge=merge, result=list, depends_on_order=True, by_time=by_time, limit=at_most
    )


def _count_strings(counts: dict[str, int], changes: Iterable[tuple[str | None, int]]) -> dict[str, int]:
    for value, change in changes:
        if value is None:
            continue
        if (count := counts.get(value, 0) + change) <= 0:
            counts.pop(value, None)
        elif value in counts or len(counts) < VALUES_MAX:
            counts[value] = count
    return counts


def _attribute(types: Sequence[DataType]) -> Accumulator:
    """The state is two lists: the distinct values, and their counts."""

    def update(state: list[list[Any]], value: Any, change: int = 1) -> list[list[Any]]:
        values, counts = state
        if (position := _position(values, value, types[0])) is None:
            position = len(values)
            values.append(value)
            counts.append(0)
        counts[position] += change
        if counts[position] <= 0:
            del values[position], counts[position]
        return state

    def merge(earlier: list[list[Any]], later: list[list[Any]]) -> list[list[Any]]:
        for value, count in zip(*later, strict=True):
            update(earlier, value, count)
        return earlier

    return Accumulator(
        initial=lambda: [[], []],
        add=update,
        merge=merge,
        subtract=partial(update, change=-1),
        result=lambda state: state[0][0] if len(state[0]) == 1 else None,
    )


_HISTOGRAM: Final = Accumulator(
    initial=dict,
    add=lambda counts, value: _count_strings(counts, [(value, 1)]),
    merge=lambda earlier, later: _count_strings(earlier, later.items()),
    subtract=lambda counts, value: _count_strings(counts, [(value, -1)]),
    result=dict,
    limit=_at_most(VALUES_MAX, "To count them all, add the column to GROUP BY"),
)

FUNCTIONS: Final = [
    *(
        aggregate(
            name,
            {"value": T},
            ArrayOf(T),
            accumulator,
            f"The first `limit` {what}, including NULL. The default is `{LIMIT_SETTINGS[name]}`, or {VALUES_MAX:,}.",
            literals=literals,
        )
        for name, accumulator, what in (("COLLECT_LIST", _list, "values"), ("COLLECT_SET", _set, "distinct values"))
        for literals in (None, {"limit": INTEGER})
    ),
    aggregate(
        "HISTOGRAM",
        {"value": STRING},
        MapOf(STRING, BIGINT),
        _HISTOGRAM,
        f"How often each value occurs, for the first {VALUES_MAX:,} distinct values. NULL is skipped.",
    ),
    aggregate(
        "ATTR",
        {"value": T},
        T,
        _attribute,
        "The value that all rows of the group share, or NULL if they differ. Its state holds each distinct value.",
    ),
]
