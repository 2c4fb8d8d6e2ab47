"""Turns records that are sent many at a time into columns."""

from collections.abc import Sequence
from typing import Any, Final

from ottla.client._producer.record import checked
from ottla.client._serde import Serialize

PLAIN: Final = frozenset((bytes, type(None)))
"""The types of keys and values that need no conversion."""


def columns_of(
    turn: list[Any], kinds: set[type], key_serializer: Serialize | None, value_serializer: Serialize | None
) -> tuple[Sequence[bytes | None] | None, Sequence[bytes | None]]:
    """Return keys (``None`` if no record has one) and values, serialized and checked. ``kinds`` are the types of the
    records.
    """
    if kinds <= PLAIN and value_serializer is None:
        return None, turn
    keys: Sequence[Any] | None = None
    values: Sequence[Any] = turn
    if kinds == {tuple}:
        keys, values = zip(*turn, strict=True)
    elif tuple in kinds:
        keys, values = zip(*(entry if isinstance(entry, tuple) else (None, entry) for entry in turn), strict=True)
    return serialized(keys, values, key_serializer, value_serializer)


def serialized(
    keys: Sequence[Any] | None,
    values: Sequence[Any],
    key_serializer: Serialize | None,
    value_serializer: Serialize | None,
) -> tuple[Sequence[bytes | None] | None, Sequence[bytes | None]]:
    """Return columns as bytes, checked; keys are None if no record has one."""
    if keys is not None:
        keys = keys if key_serializer is None else list(map(key_serializer, keys))
        keys = None if keys[0] is None and keys.count(None) == len(keys) else checked(keys, "key")
    return keys, checked(values if value_serializer is None else list(map(value_serializer, values)), "value")
