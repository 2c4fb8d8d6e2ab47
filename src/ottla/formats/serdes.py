"""Types of keys and values as bytes, as Java's serialisers write them.

``serde_of(int)`` is Java's Long: eight bytes, big-endian. Types that Java has no serialiser for (dictionaries,
lists, dataclasses, ``msgspec.Struct``, pydantic's models) are JSON. A union of classes has the class name in ``type``,
as ``EventStore`` writes it.

An object of a declared dataclass or struct is read back when it is written, and refused if it has changed.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from numbers import Number
from types import NoneType, UnionType
from typing import Any, Final, get_args, get_origin
from uuid import UUID

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.python_values import read_model
from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import decode_json, json_decoder, write_exact_float
from ottla.formats.values.scalar_fields import scalar_fields_check
from ottla.model.event_classes import EventClasses, is_event_class, members_of, upgrades_of
from ottla.model.models import is_model
from ottla.model.round_trip import find_change


class Serde[T = Any](Struct, frozen=True):
    """The serializer and deserializer of one type. Null stays ``None`` and reaches neither function.

    Producers and consumers take it as a serializer and as a deserializer.

    ``immutable``: values cannot be changed in place, so one object may be handed to several callers.
    """

    name: str
    serialize: Callable[[T], bytes]
    deserialize: Callable[[bytes], T]
    immutable: bool = False


class JsonSerde(Serde, frozen=True, kw_only=True):
    """JSON that is read as the type ``kind``."""

    kind: Any


def serde_of(kind: Any) -> Serde:
    """Return the serde of a type; a ``Serde`` is returned as is."""
    if isinstance(kind, Serde):
        return kind
    if kind in _JAVA:
        return _JAVA[kind]
    name = str(kind) if isinstance(kind, UnionType) else getattr(kind, "__name__", str(kind))
    kind = Any if kind is None else kind
    members = [member for member in members_of(kind) if member is not NoneType]
    if any(map(upgrades_of, members)):
        return _event_serde(members)
    try:
        decode = _decoder_of(kind)
    except TypeError:
        # msgspec tells only structs with tags apart.
        if len(members) < 2 or not all(map(is_event_class, members)):
            raise
        return _event_serde(members)
    if len(members) == 1 and is_model(members[0]):
        decode = _also_as_event(decode, members[0])
    checked = tuple(get_origin(member) or member for member in members if _has_classes(member))
    return JsonSerde(name, _checked(_encode_json, decode, checked) if checked else _encode_json, decode, kind=kind)


def unchecked[SerdeT: Serde](serde: SerdeT) -> SerdeT:
    """Return a serde that writes the same bytes without reading them back, for a caller that knows or checks more."""
    if isinstance(serde, JsonSerde) and serde.serialize is not _encode_json:
        return replace(serde, serialize=_encode_json)
    return serde


def is_json(serde: Serde) -> bool:
    """Return True if a serde writes each value as its plain JSON, whatever type it reads."""
    return unchecked(serde).serialize is _encode_json


def _event_serde(members: list[Any]) -> Serde:
    classes = EventClasses(members, encode=_encode_json, decoder_of=_decoder_of)
    name = " | ".join(member.__name__ for member in members)
    return Serde(name, _checked(classes.serialize, classes.deserialize, (object,)), classes.deserialize)


def _also_as_event(decode: Callable[[bytes], Any], model: Any) -> Callable[[bytes], Any]:
    """Return a decoder that also reads what a store writes, for a strict model or one that forbids ``type``."""
    try:
        classes = EventClasses([model])
    except TypeError:
        return decode

    def decode_either(data: bytes) -> Any:
        try:
            return decode(data)
        except msgspec.ValidationError:
            with suppress(ValueError, msgspec.DecodeError):
                return classes.deserialize(data)
            raise

    return decode_either


def _has_classes(kind: Any) -> bool:
    """Return True for a dataclass or a struct, and for a container of them."""
    origin = get_origin(kind) or kind
    if is_model(origin):
        return False  # A model may ask for output that it cannot read: aliases, masked secrets, excluded fields.
    parts = [part for argument in get_args(kind) for part in members_of(argument)]
    return is_event_class(origin) or (isinstance(origin, type) and any(map(_has_classes, parts)))


def _checked(
    encode: Callable[[Any], bytes], decode: Callable[[bytes], Any], classes: tuple[type, ...]
) -> Callable[[Any], bytes]:
    """Return a serializer that refuses the objects of ``classes`` which ``decode`` would not return as they are."""
    is_kept = scalar_fields_check(classes[0])

    def serialize(value: Any) -> bytes:
        data = encode(value)
        if (is_kept is not None and is_kept(value)) or not isinstance(value, classes):
            return data
        try:
            copy = decode(data)
        except (ValueError, msgspec.DecodeError) as error:
            raise ValueError(f"this {type(value).__name__} could not be read again: {error}. {_ADVICE}") from None
        try:
            if copy == value:
                return data
        except ValueError:
            pass  # It contains an array.
        if change := find_change(value, copy, converts=True):
            raise ValueError(f"this {type(value).__name__} would change: {change}. {_ADVICE}")
        return data

    return serialize


NUMBER_AS_TEXT_HINT: Final = ": read a number that is written as text with ottla.formats.JSON"


def is_number_text(data: bytes) -> bool:
    """Return True for the digits of a number. Of the binary integers of four bytes, one in 300,000 looks so."""
    return bytes(data).removeprefix(b"-").replace(b".", b"", 1).isdigit()


def _fixed(name: str, form: str) -> Serde:
    layout = struct.Struct(form)

    def deserialize(data: bytes) -> Any:
        if len(data) != layout.size:
            hint = NUMBER_AS_TEXT_HINT if is_number_text(data) else ""
            raise ValueError(f"{name} is {layout.size} bytes, not {len(data)}{hint}")
        return layout.unpack(data)[0]

    return Serde(name, layout.pack, deserialize, immutable=True)


def _write_bytes(value: Any) -> bytes:
    if type(value) is bytes:
        return value
    # ``bytes(3)`` is three zeros, and the buffer of a numpy scalar depends on the machine.
    if isinstance(value, Number | str):
        raise TypeError(f"{type(value).__name__} is not bytes: pass its type as key= or value=")
    return bytes(value)


def _write_boolean(value: Any) -> bytes:
    if value not in (False, True):
        raise TypeError(f"{type(value).__name__} is not a boolean")
    return b"\1" if value else b"\0"


def _write_uuid(value: Any) -> bytes:
    text = str(value)
    if not isinstance(value, UUID):
        UUID(text)  # Raises for a text that could not be read.
    return text.encode()


def _json_object(value: Any) -> Any:
    if is_model(type(value)):
        return value.model_dump(mode="json", by_alias=True)
    return value.tolist() if hasattr(value, "tolist") else write_exact_float(value)


_ADVICE: Final = "Declare the exact type of that part, or write unchecked JSON with ottla.formats.JSON"
_decoder_of: Final = partial(json_decoder, dec_hook=read_model)
_encode_json: Final = msgspec.json.Encoder(enc_hook=_json_object, decimal_format=decimal_text).encode

BYTES: Final = Serde("bytes", _write_bytes, bytes, immutable=True)
STRING: Final = Serde("string", str.encode, lambda data: str(data, "utf-8"), immutable=True)
LONG: Final = _fixed("long", ">q")
INTEGER: Final = _fixed("integer", ">i")
SHORT: Final = _fixed("short", ">h")
FLOAT: Final = _fixed("float", ">f")
DOUBLE: Final = _fixed("double", ">d")
BOOLEAN: Final = replace(_fixed("boolean", ">?"), serialize=_write_boolean)
UUID_TEXT: Final = Serde("uuid", _write_uuid, lambda data: UUID(str(data, "utf-8")), immutable=True)
JSON: Final[Serde] = JsonSerde("json", _encode_json, decode_json, kind=Any)

_JAVA: Final[dict[Any, Serde]] = {
    bytes: BYTES,
    str: STRING,
    int: LONG,
    float: DOUBLE,
    bool: BOOLEAN,
    UUID: UUID_TEXT,
}
