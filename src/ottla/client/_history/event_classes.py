"""Events of several classes as JSON objects: ``Deposited(amount=5)`` is ``{"type":"Deposited","amount":5}``.

That is how msgspec writes a union of tagged structs, which it cannot do for dataclasses. The type is written for a
single class too, so that stored events stay readable when the union grows.
"""

import dataclasses
import math
from types import UnionType
from typing import Any, Union, get_args, get_origin

import msgspec
from msgspec import Struct

from ottla.client._errors import ConfigError


class _Typed(Struct):
    type: str


class EventClasses:
    """The serde of a dataclass, a ``msgspec.Struct``, or a union of them."""

    def __init__(self, events: Any) -> None:
        self._names = {kind: _name_of(kind) for kind in _members(events)}
        self._decoders = {name: msgspec.json.Decoder(kind) for kind, name in self._names.items()}
        if len(self._decoders) < len(self._names):
            raise ConfigError(f"events={events!r}: two classes have the same name")
        self._type_decoder = msgspec.json.Decoder(_Typed)

    def serialize(self, event: Any) -> bytes:
        """Return an event as JSON. Raises ``TypeError`` if it is of another class, and ``ValueError``."""
        name = self._names.get(type(event))
        if name is None:
            raise TypeError(f"{type(event).__name__} is not one of the event classes: {', '.join(self._decoders)}")
        data = msgspec.json.encode(event)
        if b"null" in data and not _is_finite(msgspec.to_builtins(event, builtin_types=[msgspec.Raw])):
            raise ValueError(f"an event of class {name} has NaN or infinity, which JSON would store as null")
        fields = msgspec.json.decode(data, type=dict[str, msgspec.Raw])
        return msgspec.json.encode({"type": name, **fields})

    def deserialize(self, data: bytes) -> Any:
        """Return the event in a JSON object. Raises ``ValueError`` and ``msgspec.DecodeError``."""
        name = self._type_decoder.decode(data).type
        decoder = self._decoders.get(name)
        if decoder is None:
            raise ValueError(f"{name!r} is not one of the event classes: {', '.join(self._decoders)}")
        return decoder.decode(data)


def is_event_class(kind: Any) -> bool:
    """Return True for a dataclass or a ``msgspec.Struct``."""
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or issubclass(kind, Struct))


def _is_finite(value: Any) -> bool:
    if isinstance(value, dict):
        return all(map(_is_finite, value.values()))
    if isinstance(value, list | tuple):
        return all(map(_is_finite, value))
    return not isinstance(value, float) or math.isfinite(value)


def _members(events: Any) -> list[Any]:
    events = getattr(events, "__value__", events)  # An alias from a `type` statement.
    if get_origin(events) in (Union, UnionType):
        return [kind for member in get_args(events) for kind in _members(member)]
    return [events]


def _name_of(kind: Any) -> str:
    """Return the value of ``type`` for a class: its name, or the tag of a struct."""
    otherwise = "or pass serializer= and deserializer= instead"
    if not is_event_class(kind):
        raise ConfigError(f"events: {kind!r} is not an event class: use dataclasses or msgspec structs, {otherwise}")
    name: str = kind.__name__
    if issubclass(kind, Struct):
        config = kind.__struct_config__
        if config.array_like or config.tag_field not in (None, "type") or isinstance(config.tag, int):
            raise ConfigError(f"events: {name} must be an object with a string tag in 'type': change it, {otherwise}")
        if config.forbid_unknown_fields and config.tag is None:
            raise ConfigError(f"events: {name} forbids the field 'type', which holds the class name: set tag=True")
        name = config.tag or name
        fields = kind.__struct_encode_fields__
    else:
        fields = tuple(field.name for field in dataclasses.fields(kind))
    if "type" in fields:
        raise ConfigError(f"events: the field 'type' of {name} is needed for the class name: rename it, {otherwise}")
    return name
