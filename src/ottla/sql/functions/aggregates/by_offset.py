"""The first and last values of a group, in the order of the input."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats.types.model import DataType
from ottla.sql.functions.aggregates.by_time import values_by_time
from ottla.sql.functions.aggregates.overloads import aggregate
from ottla.sql.functions.definitions import Accumulator, AggregateFunction, ArrayOf, T
from ottla.sql.types import BOOLEAN, INTEGER


def _earliest(state: Any, value: Any) -> Any:
    return value if state is None else state


def _latest(state: Any, value: Any) -> Any:
    return state if value is None else value


def _single(types: Sequence[DataType], ignore_nulls: bool = True, *, latest: bool) -> Accumulator:
    """The state is the value or None; if NULL counts as a value, a list of at most one."""
    by_time = replace(
        values_by_time(1, latest=latest, skips_nulls=ignore_nulls),
        result=lambda entries: entries[0][1] if entries else None,
    )
    if ignore_nulls:
        add = _latest if latest else _earliest
        return Accumulator(initial=lambda: None, add=add, merge=add, depends_on_order=True, by_time=by_time)
    several = _several(types, 1, False, latest=latest)
    return replace(several, result=lambda values: values[0] if values else None, by_time=by_time)


def _several(_types: Sequence[DataType], n: int, ignore_nulls: bool = True, *, latest: bool) -> Accumulator:
    """The state is a list of the values."""
    surplus = slice(-n) if latest else slice(n, None)

    def extend(values: list[Any], later: Sequence[Any]) -> list[Any]:
        values += later
        del values[surplus]
        return values

    return Accumulator(
        initial=list,
        add=lambda values, value: values if value is None and ignore_nulls else extend(values, (value,)),
        merge=extend,
        result=list,
        depends_on_order=True,
        by_time=values_by_time(n, latest=latest, skips_nulls=ignore_nulls),
    )


def _overloads(name: str, which: str, *, latest: bool) -> list[AggregateFunction]:
    nulls = "NULL is skipped unless `ignore_nulls` is FALSE."
    one = (T, partial(_single, latest=latest), f"The {which} value. {nulls}")
    many = (ArrayOf(T), partial(_several, latest=latest), f"The {which} `n` values, oldest first. {nulls}")
    return [
        aggregate(name, {"value": T}, *one),
        aggregate(name, {"value": T}, *one, literals={"ignore_nulls": BOOLEAN}),
        aggregate(name, {"value": T}, *many, literals={"n": INTEGER}),
        aggregate(name, {"value": T}, *many, literals={"n": INTEGER, "ignore_nulls": BOOLEAN}),
    ]


FUNCTIONS: Final = [
    *_overloads("EARLIEST_BY_OFFSET", "first", latest=False),
    *_overloads("LATEST_BY_OFFSET", "last", latest=True),
]
