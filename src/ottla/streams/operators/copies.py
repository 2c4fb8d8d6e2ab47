"""Copies of keys and values, so that a function that changes one in place does not change it for other branches.

Only data is copied: containers, and objects that compare by their contents. An object that compares by identity, such
as a connection or a sentinel, stays the same one, as does one that refuses to be copied.
"""

from collections.abc import Callable
from copy import copy, deepcopy
from dataclasses import is_dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final
from uuid import UUID

from msgspec import Struct
from msgspec.structs import force_setattr, replace

from ottla.streams.batch import Batch

_IMMUTABLE: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta}
)


def copied_batch(batch: Batch) -> Batch:
    """Return records that share no key and no value with these."""
    old_values = None if batch.old_values is None else _copied_column(batch.old_values)
    return replace(batch, keys=_copied_column(batch.keys), values=_copied_column(batch.values), old_values=old_values)


def copied_repeats(values: list[Any], origins: list[int]) -> list[Any]:
    """Return the values with a copy in place of each that has the same origin as the one before it."""
    result = list(values)
    for position in range(1, len(origins)):
        if origins[position] == origins[position - 1]:
            result[position] = copied(values[position])
    return result


def copied(value: Any) -> Any:
    """Return an equal value that shares nothing mutable with this one."""
    try:
        return _copy(value)
    except RecursionError:  # It contains itself.
        return _copy_other(value)


def _copied_column(column: list[Any]) -> list[Any]:
    if _IMMUTABLE.issuperset(map(type, column)):
        return column
    return list(map(copied, column))


def _copy(value: Any) -> Any:
    kind: type = type(value)
    return value if kind in _IMMUTABLE else _copier(kind)(value)


@lru_cache(maxsize=1024)
def _copier(kind: type) -> Callable[[Any], Any]:
    """Return the function for a class. Those for the common ones are several times faster than ``deepcopy``."""
    if kind is dict:
        return _copy_dict
    if kind is list:
        return _copy_list
    if kind is tuple:
        return lambda items: tuple(_copy_list(items))
    if issubclass(kind, Struct):
        return _copy_struct
    if is_dataclass(kind):
        has_slots = any("__slots__" in vars(base) for base in kind.__mro__)
        return _copy_other if has_slots else _copy_dataclass
    if kind.__eq__ is object.__eq__:
        return lambda value: value
    return _copy_other


def _copy_dict(entries: dict[Any, Any]) -> dict[Any, Any]:
    result = entries.copy()
    for key, value in entries.items():
        if type(value) not in _IMMUTABLE:
            result[key] = _copy(value)
    return result


def _copy_list(items: list[Any]) -> list[Any]:
    return [item if type(item) in _IMMUTABLE else _copy(item) for item in items]


def _copy_struct(value: Struct) -> Struct:
    result = copy(value)
    for name in value.__struct_fields__:
        field = getattr(value, name)
        if type(field) not in _IMMUTABLE:
            force_setattr(result, name, _copy(field))
    return result


def _copy_dataclass(value: Any) -> Any:
    # Not through its constructor, whose ``__post_init__`` may convert the fields a second time.
    result = object.__new__(type(value))
    vars(result).update(_copy_dict(vars(value)))
    return result


def _copy_other(value: Any) -> Any:
    try:
        return deepcopy(value)
    except TypeError, RecursionError:
        return value
