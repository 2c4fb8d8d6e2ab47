"""Recognizes the common values that JSON keeps unchanged, which is faster than reading them back.

A check may reject a good value: that one is then read back. ``x - x`` is true only for NaN and infinity.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec import inspect

from ottla.streams.values.declared import is_untyped

Check = Callable[[Any], bool]

_EXACT: Final = frozenset({str, int, bool, type(None)})
_SCALARS: Final[list[tuple[inspect.Type, type]]] = [
    # A type with constraints equals none of these.
    (inspect.StrType(), str),
    (inspect.IntType(), int),
    (inspect.FloatType(), float),
    (inspect.BoolType(), bool),
    (inspect.NoneType(), type(None)),
]


def quick_check(kind: Any) -> Check | None:
    """Return the check for values of a declared type, or None if only reading them back can tell."""
    if is_untyped(kind):
        if kind is Any:
            return is_plain
        container = dict if isinstance(inspect.type_info(kind), inspect.DictType) else list
        return lambda value: type(value) is container and is_plain(value)
    info = inspect.type_info(kind)
    if not isinstance(info, inspect.DataclassType | inspect.StructType) or not isinstance(kind, type):
        return None
    if hasattr(kind, "__post_init__") or hasattr(kind, "__attrs_attrs__"):
        return None
    fields = [(field.name, _scalar_classes(field.type)) for field in info.fields]
    if not all(classes and not name.startswith("_") for name, classes in fields):
        return None

    def has_declared_scalars(value: Any) -> bool:
        if type(value) is not kind:
            return False
        for name, classes in fields:
            item = getattr(value, name)
            if type(item) not in classes or (type(item) is float and item - item):
                return False
        return True

    return has_declared_scalars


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


def _scalar_classes(info: inspect.Type) -> frozenset[type]:
    """Return the classes of a field's values; none unless all are scalars."""
    options = info.types if isinstance(info, inspect.UnionType) else (info,)
    classes = [kind for option in options for scalar, kind in _SCALARS if option == scalar]
    return frozenset(classes if len(classes) == len(options) else ())
