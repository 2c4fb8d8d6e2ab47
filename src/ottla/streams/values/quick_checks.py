"""Recognizes the common values that JSON keeps unchanged, which is faster than reading them back.

A check may reject a good value: that one is then read back. ``x - x`` is true only for NaN and infinity.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec import inspect

from ottla.formats.values.scalar_fields import scalar_fields_check
from ottla.streams.values.declared import is_untyped

Check = Callable[[Any], bool]

_EXACT: Final = frozenset({str, int, bool, type(None)})


def quick_check(kind: Any) -> Check | None:
    """Return the check for values of a declared type, or None if only reading them back can tell."""
    if is_untyped(kind):
        if kind is Any:
            return is_plain
        container = dict if isinstance(inspect.type_info(kind), inspect.DictType) else list
        return lambda value: type(value) is container and is_plain(value)
    return scalar_fields_check(kind)


def is_plain(value: Any) -> bool:
    """Return True if a value consists of JSON's own types, without subclasses."""
    kind = type(value)
    if kind is dict:
        for key in value:
            if type(key) is not str:
                return False
        items = value.values()
    elif kind is list:
        items = value
    else:
        return kind in _EXACT or (kind is float and not value - value)
    for item in items:
        if type(item) not in _EXACT and (item - item if type(item) is float else not is_plain(item)):
            return False
    return True
