"""The tagged form: JSON that names the type of each part, for values that their own format would change.

    (1.5, {2})        py1:["tuple",1.5,["set",2]]
    Sale(math.inf)    py1:["object","shop:Sale",{"amount":["float","inf"]}]

Null, booleans, strings, finite numbers and dictionaries with string keys are plain JSON. Anything else is an array that
begins with a tag. Neither JSON nor a registry's framing begins like the prefix. This is a storage format.
"""

import builtins
import math
from base64 import b64decode, b64encode
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache
from importlib import import_module
from typing import Any, Final
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from ottla.formats.values.iso_time import parse_iso_time
from ottla.formats.values.json_numbers import ExactFloat
from ottla.streams.values import classes

PREFIX: Final = b"py1:"

_SCALARS: Final = frozenset({type(None), bool, int, str})
_SEQUENCES: Final[dict[str, type]] = {kind.__name__: kind for kind in (list, tuple, set, frozenset)}
_MAPPINGS: Final[dict[str, type]] = {kind.__name__: kind for kind in (dict, Counter, OrderedDict)}
if hasattr(builtins, "frozendict"):  # Since Python 3.15.
    _MAPPINGS["frozendict"] = builtins.frozendict
_FACTORIES: Final[dict[str, type]] = (
    _SEQUENCES | _MAPPINGS | {kind.__name__: kind for kind in (int, float, str, Decimal)}
)
"""The default factories with which a ``defaultdict`` can be stored."""
_TEXTS: Final[dict[str, type]] = {kind.__name__: kind for kind in (float, ExactFloat, complex, Decimal, UUID)}
"""Types whose constructor reads their ``str``."""
_TEXT_MODULES: Final = ("fractions", "ipaddress", "pathlib", "pydantic.networks", "pydantic_core")
"""Modules with more such types. They are imported when a value needs them."""

_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder().decode


def write_tagged(value: Any, declared: object = None) -> bytes:
    """Return the tagged form of a value. Raises ``TypeError`` if a part of it has a type that cannot be stored.

    An object of exactly the ``declared`` class is written without its name, so that the class may be renamed.
    """
    if type(value) is declared and classes.has_fields(type(value)):
        return PREFIX + _encode(["declared", _pack(classes.state_of(value))])
    return PREFIX + _encode(_pack(value))


def read_tagged(data: bytes, declared: object = None) -> Any:
    """Return the value of a tagged form. Raises ``StateError`` for an unknown class, else ``ValueError``."""
    if data[: len(PREFIX)] != PREFIX:
        raise ValueError("it has an unknown format")
    packed = _decode(data[len(PREFIX) :])
    if type(packed) is not list or packed[0] != "declared":
        return _unpack(packed)
    state = _unpack(packed[1])
    if not isinstance(declared, type) or not classes.has_fields(declared):
        raise ValueError("it is an object of the class that value= named when it was written")
    return classes.rebuild(declared, state)


def _pack(value: Any) -> Any:
    kind: type = type(value)
    if kind in _SCALARS or (kind is float and math.isfinite(value)):
        return value
    return _packer_of(kind)(value)


def _unpack(packed: Any) -> Any:
    if type(packed) is dict:
        return {name: _unpack(item) for name, item in packed.items()}
    if type(packed) is not list:
        return packed
    tag, *parts = packed
    if tag in _SEQUENCES:
        return _SEQUENCES[tag](map(_unpack, parts))
    if tag in _MAPPINGS:
        return _MAPPINGS[tag](_unpack_items(parts))
    if tag in _TEXTS:
        return _TEXTS[tag](*parts)
    if tag not in _UNPACKERS:
        raise ValueError(f"it has the unknown tag {tag!r}")
    return _UNPACKERS[tag](*parts)


@cache
def _packer_of(kind: type) -> Callable[[Any], Any]:
    tag = kind.__name__
    if kind in _PACKERS:
        return _PACKERS[kind]
    if kind in _SEQUENCES.values():
        return lambda value: [tag, *map(_pack, value)]
    if kind in _MAPPINGS.values():
        return lambda value: [tag, *_pack_items(value)]
    if kind in _TEXTS.values():
        return lambda value: [tag, str(value)]
    return _packer_of_class(kind)


def _packer_of_class(kind: type) -> Callable[[Any], Any]:
    if issubclass(kind, Enum):
        return lambda value: ["wrapped", classes.name_of(kind), _pack(value.value)]
    if classes.is_secret(kind):
        return lambda value: ["wrapped", classes.name_of(kind), _pack(value.get_secret_value())]
    if classes.is_named_tuple(kind):
        return lambda value: ["namedtuple", classes.name_of(kind), *map(_pack, value)]
    if classes.has_fields(kind):
        return lambda value: ["object", classes.name_of(kind), _pack(classes.state_of(value))]
    if kind.__module__ == "numpy" and hasattr(kind, "dtype"):
        return _pack_numpy
    if _text_module_of(kind) is not None:
        return _pack_text
    raise TypeError(f"objects of type {kind.__name__} cannot be stored: use a dataclass, or pass a Serde as value=")


def _pack_dict(value: dict[Any, Any]) -> Any:
    if set(map(type, value)) <= {str}:
        return {name: _pack(item) for name, item in value.items()}
    return ["dict", *_pack_items(value)]


def _pack_items(value: dict[Any, Any]) -> list[list[Any]]:
    return [[_pack(key), _pack(item)] for key, item in value.items()]


def _unpack_items(items: Iterable[list[Any]]) -> dict[Any, Any]:
    return {_unpack(key): _unpack(item) for key, item in items}


def _pack_defaultdict(value: defaultdict[Any, Any]) -> list[Any]:
    for name, factory in _FACTORIES.items():
        if value.default_factory is factory:
            return ["defaultdict", name, *_pack_items(value)]
    raise TypeError(f"a defaultdict can be stored only if its factory is one of {', '.join(_FACTORIES)}")


def _pack_datetime(value: datetime) -> list[Any]:
    zone = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
    return ["datetime", value.isoformat(), zone, value.fold]


def _unpack_datetime(text: str, zone: str | None, fold: int) -> datetime:
    value = datetime.fromisoformat(text)
    return value.replace(tzinfo=value.tzinfo if zone is None else ZoneInfo(zone), fold=fold)


def _pack_numpy(value: Any) -> list[Any]:
    if value.dtype.kind not in "biufcmMSU":
        raise TypeError(f"numpy values of type {value.dtype} cannot be stored")
    shape = list(value.shape) if type(value).__name__ == "ndarray" else None
    return ["numpy", value.dtype.str, shape, b64encode(value.tobytes()).decode()]


def _unpack_numpy(dtype: str, shape: list[int] | None, text: str) -> Any:
    array = import_module("numpy").ndarray(shape or (), dtype, bytearray(b64decode(text)))
    return array[()] if shape is None else array


def _text_module_of(kind: type) -> str | None:
    return next((module for module in _TEXT_MODULES if f"{kind.__module__}.".startswith(f"{module}.")), None)


def _pack_text(value: Any) -> list[Any]:
    parts: list[Any] = [_text_module_of(type(value)), type(value).__name__, str(value)]
    if _unpack_text(*parts) != value:
        raise TypeError(f"objects of type {type(value).__name__} cannot be stored")
    return ["text", *parts]


def _unpack_text(module: str, name: str, text: str) -> Any:
    kind = getattr(import_module(module), name, None) if module in _TEXT_MODULES else None
    if not isinstance(kind, type) or _text_module_of(kind) != module:
        raise TypeError(f"objects of type {module}.{name} cannot be stored")
    return kind(text)


def _unpack_wrapped(name: str, packed: Any) -> Any:
    kind = classes.class_named(name)
    if not issubclass(kind, Enum) and not classes.is_secret(kind):
        raise ValueError(f"{name} is no longer an enum or a secret")
    return kind(_unpack(packed))


def _unpack_named_tuple(name: str, *items: Any) -> Any:
    return classes.class_named(name)._make(map(_unpack, items))


_PACKERS: Final[dict[type, Callable[[Any], Any]]] = {
    dict: _pack_dict,
    defaultdict: _pack_defaultdict,
    deque: lambda value: ["deque", value.maxlen, *map(_pack, value)],
    bytes: lambda value: ["bytes", b64encode(value).decode()],
    bytearray: lambda value: ["bytearray", b64encode(value).decode()],
    datetime: _pack_datetime,
    date: lambda value: ["date", value.isoformat()],
    time: lambda value: ["time", value.isoformat()],
    timedelta: lambda value: ["timedelta", value.days, value.seconds, value.microseconds],
    msgspec.UnsetType: lambda _: ["unset"],
}
_UNPACKERS: Final[dict[str, Callable[..., Any]]] = {
    "defaultdict": lambda factory, *items: defaultdict(_FACTORIES[factory], _unpack_items(items)),
    "deque": lambda length_max, *items: deque(map(_unpack, items), length_max),
    "bytes": b64decode,
    "bytearray": lambda text: bytearray(b64decode(text)),
    "datetime": _unpack_datetime,
    "date": date.fromisoformat,
    "time": parse_iso_time,
    "timedelta": timedelta,
    "unset": lambda: msgspec.UNSET,
    "wrapped": _unpack_wrapped,
    "namedtuple": _unpack_named_tuple,
    "object": lambda name, state: classes.rebuild(classes.class_named(name), _unpack(state)),
    "numpy": _unpack_numpy,
    "text": _unpack_text,
}
