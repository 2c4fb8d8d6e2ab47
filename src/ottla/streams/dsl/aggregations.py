"""The built-in aggregations: sum, mean, min, max and collect.

Each turns a value into the aggregate of that value alone, and then reduces these: for the mean, 4 becomes a sum of 4
and a count of 1. So one function adds a record and merges two sessions, and a user's function is called once for a
record, however many windows that has.
"""

from __future__ import annotations

import math
import operator
import reprlib
from collections.abc import Callable
from datetime import datetime, time
from decimal import Decimal
from functools import partial
from types import GenericAlias
from typing import Any, overload

from ottla.formats.serdes import JSON, JsonSerde, Serde
from ottla.streams.dsl.flow import Flow, Kind, is_model_class, serde_or, synchronous
from ottla.streams.dsl.processing import checked_count
from ottla.streams.dsl.table import Table
from ottla.streams.durations import Duration
from ottla.streams.operators import stateless
from ottla.streams.operators.context import reject_coroutine
from ottla.streams.processors.ttl import Ttl
from ottla.streams.values.declared import is_untyped

Expiry = Duration | Ttl | None


class ReadyAggregations[R, V]:
    """The aggregations of values of type ``V`` into a table with keys of type ``R``.

    Each takes an optional function that selects what to aggregate. A record for which it returns None is left out.
    ``value`` is the type of the results, by default JSON. ``ttl`` applies only without windows.
    """

    @overload
    def sum(self, *, name: str, value: Kind[V] = None, ttl: Expiry = None) -> Table[R, V]: ...
    @overload
    def sum[W](
        self, function: Callable[[V], W | None], *, name: str, value: Kind[W] = None, ttl: Expiry = None
    ) -> Table[R, W]: ...
    def sum(
        self, function: Callable[[V], Any] | None = None, *, name: str, value: Any = None, ttl: Expiry = None
    ) -> Table[R, Any]:
        """Add up numbers, in the store ``name``."""
        return self._reduce_values(self._selected(function, _number, serde_or(value)), operator.add, name, ttl)

    @overload
    def mean(  # type: ignore[overload-overlap]  # only for a function that always returns None
        self, function: Callable[[V], Decimal | None], *, name: str, value: Kind[Decimal] = None, ttl: Expiry = None
    ) -> Table[R, Decimal]: ...
    @overload
    def mean(
        self,
        function: Callable[[V], float | None] | None = None,
        *,
        name: str,
        value: Kind[float] = None,
        ttl: Expiry = None,
    ) -> Table[R, float]: ...
    def mean(
        self, function: Callable[[V], Any] | None = None, *, name: str, value: Any = None, ttl: Expiry = None
    ) -> Table[R, Any]:
        """Return the arithmetic mean of numbers. The store ``name`` holds their ``sum`` and their ``count``."""
        totals = self._reduce_values(self._selected(function, _mean_of_one, JSON), _add_means, name, ttl)
        return totals.map(lambda total: total["sum"] / total["count"], value=value)

    @overload
    def min(self, *, name: str, value: Kind[V] = None, ttl: Expiry = None) -> Table[R, V]: ...
    @overload
    def min[W](
        self, function: Callable[[V], W | None], *, name: str, value: Kind[W] = None, ttl: Expiry = None
    ) -> Table[R, W]: ...
    def min(
        self, function: Callable[[V], Any] | None = None, *, name: str, value: Any = None, ttl: Expiry = None
    ) -> Table[R, Any]:
        """Keep the lowest of values that can be compared, in the store ``name``. Untyped text needs ``value=str``."""
        return self._reduce_values(self._candidates(function, value), min, name, ttl)

    @overload
    def max(self, *, name: str, value: Kind[V] = None, ttl: Expiry = None) -> Table[R, V]: ...
    @overload
    def max[W](
        self, function: Callable[[V], W | None], *, name: str, value: Kind[W] = None, ttl: Expiry = None
    ) -> Table[R, W]: ...
    def max(
        self, function: Callable[[V], Any] | None = None, *, name: str, value: Any = None, ttl: Expiry = None
    ) -> Table[R, Any]:
        """Keep the highest of values that can be compared, in the store ``name``. Untyped text needs ``value=str``."""
        return self._reduce_values(self._candidates(function, value), max, name, ttl)

    @overload
    def collect(
        self, *, name: str, last: int | None = None, value: Kind[list[V]] = None, ttl: Expiry = None
    ) -> Table[R, list[V]]: ...
    @overload
    def collect[W](
        self,
        function: Callable[[V], W | None],
        *,
        name: str,
        last: int | None = None,
        value: Kind[list[W]] = None,
        ttl: Expiry = None,
    ) -> Table[R, list[W]]: ...
    def collect(
        self,
        function: Callable[[V], Any] | None = None,
        *,
        name: str,
        last: int | None = None,
        value: Any = None,
        ttl: Expiry = None,
    ) -> Table[R, list[Any]]:
        """Keep all values, or the ``last`` so many, as a list in the order of arrival, in the store ``name``."""
        combine = operator.add if last is None else partial(_keep_last, checked_count(last, "last"))
        items = self._records().value_serde
        if value is None and function is None and isinstance(items, JsonSerde) and is_model_class(items.kind):
            value = GenericAlias(list, items.kind)  # Without their type, objects are stored in a slower form.
        return self._reduce_values(self._selected(function, lambda item: [item], serde_or(value)), combine, name, ttl)

    def _records(self) -> Flow[Any, V]:
        """Return the records that are aggregated."""
        raise NotImplementedError

    def _reduce_values(
        self, values: Flow[Any, Any], combine: Callable[[Any, Any], Any], name: str, ttl: Expiry
    ) -> Table[R, Any]:
        """Reduce other values of the same records."""
        raise NotImplementedError

    def _candidates(self, function: Callable[[V], Any] | None, value: Any) -> Flow[Any, Any]:
        """Return the values from which ``min`` or ``max`` keeps one."""
        items = self._records().value_serde
        kind = getattr(items, "kind", None)
        is_typed = value is not None or not is_untyped(kind)
        return self._selected(function, _comparable if is_typed else _comparable_without_type, serde_or(value))

    def _selected(
        self, function: Callable[[V], Any] | None, aggregate_of_one: Callable[[Any], Any], serde: Serde
    ) -> Flow[Any, Any]:
        """Return the records with the aggregate of each alone as its value. A value of None stays, and is dropped."""
        if function is not None:
            synchronous(function, "value")

        def select(value: Any) -> Any:
            if value is not None and function is not None:
                value = function(value)
                reject_coroutine(value)
            return None if value is None else aggregate_of_one(value)

        records = self._records()
        node = records._step("select", stateless.map_values, select)
        return Flow(records.topology, node, records.key_serde, serde)


def _number(value: Any) -> Any:
    """Return a number to add. Anything else is refused at once: as the first of its key, it would fail all others."""
    if type(value) is int:
        return value
    value = _comparable(value)
    if not isinstance(value, int | float | Decimal):
        raise TypeError(f"only numbers can be added up, not a {type(value).__name__}")
    if not math.isfinite(value):
        raise ValueError(f"{value} cannot be added up: return None to leave the record out")
    return int(value) if isinstance(value, bool) else value


def _comparable(value: Any) -> Any:
    """Return a value that has a place in an order."""
    if type(value) in (int, str):
        return value
    if getattr(getattr(value, "dtype", None), "kind", None) in ("b", "i", "u", "f"):
        value = value.item()  # The integers of numpy would overflow.
    # NaN differs from itself. The second test raises TypeError for a value without an order, such as a dictionary.
    if value != value or value < value:  # noqa: PLR0124
        raise ValueError(f"{value} cannot be aggregated: return None to leave the record out")
    if type(value) is float:
        return value
    if isinstance(value, datetime | time) and value.tzinfo is None:
        # It cannot be compared with those that have one. As the first of its key it would fail them all.
        raise ValueError(f"{value} has no time zone: give it one, as with replace(tzinfo=UTC)")
    if isinstance(value, tuple | list) and value:
        _comparable(value[0])  # It decides the order. A sequence does not compare its items with themselves.
    return value


def _comparable_without_type(value: Any) -> Any:
    """Like ``_comparable``, for data whose types nothing has checked.

    Text or a list, such as "n/a", may stand where a number belongs. As the first of its key it would fail all others.
    """
    if type(value) is int:
        return value
    leading = value[0] if type(value) is tuple and value else value
    if type(leading) in (str, list):
        declared = "tuple[...]" if type(value) is tuple else type(value).__name__
        raise TypeError(
            f"{reprlib.repr(leading)} is not a number: to compare such values, declare their type with value={declared}"
        )
    return _comparable(value)


def _mean_of_one(value: Any) -> dict[str, Any]:
    return {"sum": _number(value), "count": 1}


def _add_means(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    return {"sum": first["sum"] + second["sum"], "count": first["count"] + second["count"]}


def _keep_last(count: int, first: list[Any], second: list[Any]) -> list[Any]:
    return (first + second)[-count:]
