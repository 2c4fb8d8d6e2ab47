"""What a type that is given as ``value=`` says about its values."""

import math
from types import UnionType
from typing import Any, Final, Union, get_args, get_origin, is_typeddict

from msgspec import NODEFAULT, inspect

from ottla.model.event_classes import members_of

_UNTYPED: Final = (Any, dict, list, dict[str, Any], list[Any])
_SCALAR_TYPES: Final[dict[type, type]] = {
    str: inspect.StrType,
    int: inspect.IntType,
    float: inspect.FloatType,
    bool: inspect.BoolType,
    type(None): inspect.NoneType,
}
_CLASS_TYPES: Final = (inspect.DataclassType, inspect.StructType, inspect.TypedDictType, inspect.NamedTupleType)


def is_untyped(kind: Any) -> bool:
    """Return True if a type leaves the types of all its parts open."""
    return kind in _UNTYPED


def classes_of(kind: Any) -> tuple[type, ...]:
    """Return the classes whose objects are values of a type; ``object`` if the type does not tell."""
    origin = get_origin(kind) or kind
    if origin in (Union, UnionType):
        return tuple(member for argument in get_args(kind) for member in classes_of(argument))
    if is_typeddict(origin):
        return (dict,)
    is_class = isinstance(origin, type) and origin.__module__ != "typing"
    return (origin,) if is_class else (object,)


def is_stable(kind: Any) -> bool:
    """Return True if each value that was read from JSON as this type is read the same after it is written again.

    That is not certain if reading runs the application's code, or fills in defaults that do not fit their fields.
    """
    return all(_is_stable(inspect.type_info(member), set()) for member in members_of(kind))


def _is_stable(info: inspect.Type, seen: set[type]) -> bool:
    if isinstance(info, _CLASS_TYPES):
        if info.cls in seen:
            return True
        seen.add(info.cls)
        if hasattr(info.cls, "__post_init__") or hasattr(info.cls, "__attrs_attrs__"):
            return False
        return all(_has_plain_default(field) and _is_stable(field.type, seen) for field in info.fields)
    match info:
        case inspect.Metadata():
            parts = [info.type]
        case inspect.UnionType():
            parts = list(info.types)
        case inspect.TupleType():
            parts = list(info.item_types)
        case inspect.CollectionType():
            parts = [info.item_type]
        case inspect.DictType():
            parts = [info.key_type, info.value_type]
        case _:
            return not isinstance(info, inspect.CustomType)
    return all(_is_stable(part, seen) for part in parts)


def _has_plain_default(field: inspect.Field) -> bool:
    expected: type | None
    if field.default_factory is not NODEFAULT:
        expected = {list: inspect.ListType, dict: inspect.DictType}.get(field.default_factory)
    elif field.default is NODEFAULT:
        return True
    elif isinstance(field.default, float) and not math.isfinite(field.default):
        return False
    else:
        expected = _SCALAR_TYPES.get(type(field.default))
    options = field.type.types if isinstance(field.type, inspect.UnionType) else (field.type,)
    return expected is not None and any(isinstance(option, expected) for option in options)
