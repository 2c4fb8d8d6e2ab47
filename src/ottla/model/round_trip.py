"""Compares a value with the copy that was read back from its bytes, so that a writer can refuse what would change.

Objects are compared by class and fields, because their own ``==`` may leave out fields, or compare identities.
"""

import dataclasses
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from ottla.model.models import is_model

_PLAIN: Final = (dict, list, str, int, float)


def find_change(value: Any, copy: Any, *, converts: bool = False, path: str = "$") -> str | None:
    """Return what differs in a copy, such as ``$.payment would be read as Payment, not as CardPayment``; None if
    nothing does. The text quotes no value.

    With ``converts``, plain data may become the type that the reader declares, as a dictionary becomes a dataclass or
    a text a date, and a dictionary may gain defaults.
    """
    parts: Iterable[tuple[str, Any, Any]]
    if isinstance(value, Mapping) and isinstance(copy, Mapping):
        if lost := [key for key in value if key not in copy]:
            return f"{path} would be read without one of its keys of type {type(lost[0]).__name__}"
        if len(copy) > len(value) and not converts:
            return f"{path} would be read with more keys"
        parts = ((f"[{key!r:.40}]", item, copy[key]) for key, item in value.items())
    elif any(isinstance(value, kind) and isinstance(copy, kind) for kind in (list, tuple)):
        if len(value) != len(copy):
            return f"{path} would be read with {len(copy)} items, not with {len(value)}"
        parts = ((f"[{index}]", *pair) for index, pair in enumerate(zip(value, copy, strict=True)))
    elif type(value) is type(copy) and (names := _field_names(value)) is not None:
        parts = ((f".{name}", getattr(value, name, None), getattr(copy, name, None)) for name in names)
    elif _is_equal(value, copy) or (converts and _is_converted(value, copy)):
        return None
    elif type(value) is type(copy):
        return f"{path} would be read as another {type(value).__name__}"
    else:
        return f"{path} would be read as {type(copy).__name__}, not as {type(value).__name__}"
    changes = (find_change(item, copied, converts=converts, path=path + step) for step, item, copied in parts)
    return next(filter(None, changes), None)


def _field_names(value: Any) -> Iterable[str] | None:
    """Return the names of an object's fields; None for a value that is compared as a whole."""
    kind: Any = type(value)
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    if isinstance(value, Struct):
        return value.__struct_fields__
    if is_model(kind):
        return [*kind.model_fields, "model_extra"]
    if kind.__eq__ is object.__eq__ and not hasattr(kind, "__members__") and value is not None:
        slots = [name for base in kind.__mro__ for name in vars(base).get("__slots__", ()) if name != "__weakref__"]
        return [*getattr(value, "__dict__", ()), *slots]
    return None


def _is_equal(value: Any, copy: Any) -> bool:
    if isinstance(value, datetime) and isinstance(copy, datetime) and value.tzinfo and copy.tzinfo:
        # In the hour that a time zone repeats, ``==`` is false between zones even for the same instant.
        return not value - copy
    if hasattr(value, "tolist"):  # The ``==`` of an array gives an array.
        return find_change(value.tolist(), copy.tolist() if hasattr(copy, "tolist") else copy) is None
    return bool(value == copy) or (type(value) is type(copy) and value != value and copy != copy)  # noqa: PLR0124 - NaN


def _is_converted(value: Any, copy: Any) -> bool:
    return type(value) in _PLAIN and copy is not None and not isinstance(copy, _PLAIN)
