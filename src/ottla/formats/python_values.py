"""Values of Python as the formats take them, and back: `msgspec.Struct`, dataclasses, attrs, pydantic's models.

A format knows dictionaries, lists, and Python's own types for numbers, text, times and so on. Objects of classes become
dictionaries, and a class of the user's gets its objects back.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, get_args, get_origin
from uuid import UUID

import msgspec

from ottla.formats.values.json_numbers import ExactFloat
from ottla.model.models import is_model

KEPT: Final = (bytes, bytearray, datetime, date, time, timedelta, Decimal, UUID)
"""Types that Avro and Protobuf have themselves; in JSON they are text."""


def plain(value: Any) -> Any:
    """Return a value without objects of the user's classes. Raises ``TypeError`` for one that cannot be written."""
    return msgspec.to_builtins(value, builtin_types=KEPT, enc_hook=_plain_object)


def field_of(source: Any, name: str) -> Any:
    """Return the part of an object or a dictionary that ``plain`` writes under a name; None if there is none."""
    if isinstance(source, Mapping):
        return source.get(name)
    if isinstance(source, msgspec.Struct):
        name = dict(zip(source.__struct_encode_fields__, source.__struct_fields__, strict=True)).get(name, name)
    elif is_model(type(source)):
        fields = type(source).model_fields.items()
        name = next((attribute for attribute, field in fields if field.serialization_alias == name), name)
    return getattr(source, name, None)


def object_maker(kind: Any) -> Callable[[Any], Any]:
    """Return what makes objects of a class, or of any type that ``msgspec`` knows, of plain values. That function
    raises ``ValueError`` for values that do not fit."""
    if is_model(kind):
        return kind.model_validate  # type: ignore[no-any-return]
    return lambda value: msgspec.convert(value, kind, builtin_types=KEPT, dec_hook=read_model)


def model_values(value: Any) -> Any:
    """Return the fields of a pydantic model, or the number in one of numpy's. Raises ``TypeError`` for any other
    object."""
    if is_model(type(value)):
        return value.model_dump(by_alias=True)
    if hasattr(value, "tolist"):
        return value.tolist()
    raise TypeError(f"{type(value).__name__} is not a serializable Python type: {value!r}")


def read_model(kind: Any, value: Any) -> Any:
    """Return a pydantic model or a ``Counter`` made of its fields. Raises ``TypeError`` for any other class."""
    if (get_origin(kind) or kind) is Counter:
        (key,) = get_args(kind) or (str,)
        return Counter(msgspec.convert(value, dict[key, Any], str_keys=True))  # type: ignore[valid-type]
    if is_model(kind):
        return kind.model_validate(value)
    raise TypeError(f"{kind!r} is not a deserializable Python type")


def _plain_object(value: Any) -> Any:
    return Decimal(repr(value)) if isinstance(value, ExactFloat) else model_values(value)
