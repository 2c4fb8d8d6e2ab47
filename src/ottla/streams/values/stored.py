"""The serdes of values in stores and repartition topics (docs/design/streams.md#stored-values).

Invariant: what ``serialize`` accepts, ``deserialize`` returns as an equal value. A value in JSON or a registry format
is read back when it is written. If it is unchanged, those bytes are kept, which Kafka Streams can read too. Otherwise
it is written in the tagged form. If that fails too, the error belongs to the record that produced the value.

There is one deliberate exception: a value that is not of the declared type, such as a dictionary under ``value=Order``,
comes back as that type.

Other serdes are used as they are. Java's scalars reject what they cannot hold, and a user's own must be its inverse.
"""

import math
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ottla.formats.python_values import read_model
from ottla.formats.serdes import JsonSerde, Serde, unchecked
from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import ExactFloat, read_float
from ottla.model.event_classes import unaliased
from ottla.model.models import is_model
from ottla.services.errors import is_bad_record
from ottla.streams.registry_formats import RegistrySerde
from ottla.streams.values.classes import has_fields, is_secret, state_of
from ottla.streams.values.declared import classes_of, is_stable, is_untyped
from ottla.streams.values.quick_checks import quick_check
from ottla.streams.values.tagged import PREFIX, read_tagged, write_tagged

_TAGGED: Final = PREFIX[0]
_UNREADABLE: Final = object()
_SCALARS: Final = frozenset({str, int, float, bool, type(None)})


class ReadBackSerde(Serde, frozen=True, kw_only=True):
    """A serde that reads back each value that it writes."""

    round_trip: Callable[[Any], tuple[bytes, Any]]
    """Serializes a value. Also returns the copy that the check has read back, or None, which saves reading it again."""


def stored(serde: Serde) -> Serde:
    """Return the serde with which values of a format are written to stores and repartition topics."""
    if not isinstance(serde, JsonSerde | RegistrySerde):
        return serde
    is_protobuf_message = hasattr(
        serde.kind, "SerializeToString"
    )  # A Protobuf message survives serialization unchanged.
    return serde if is_protobuf_message else _stored(serde)


def stored_as_read(serde: Serde) -> Serde:
    """Like ``stored``, for values that ``serde`` has read and no function has changed.

    Most types then need no check.
    """
    if isinstance(serde, JsonSerde) and is_stable(serde.kind):
        return Serde(serde.name, unchecked(serde).serialize, stored(serde).deserialize)
    return stored(serde)


def written_as_read(serde: Serde) -> Serde:
    """Return the serde of an output topic, for values that ``serde`` has read and no function has changed."""
    return unchecked(serde) if isinstance(serde, JsonSerde) and is_stable(serde.kind) else serde


def repartition_key(serde: Serde) -> Serde:
    """Return the serde that writes keys to a repartition topic. It rejects those that reading would change.

    Keys have no tagged form: their bytes decide their partition, and which keys are equal.
    """
    if not isinstance(serde, JsonSerde) or is_stable(serde.kind):
        return unchecked(serde)
    declared = classes_of(serde.kind)
    encode = unchecked(serde).serialize

    def serialize(key: Any) -> bytes:
        data = encode(key)
        copy = serde.deserialize(data)
        if isinstance(key, declared) and not _is_kept(key, copy):
            raise ValueError("it changes when it is read back: use a key without secrets, aliases or validators")
        return data

    return replace(serde, serialize=serialize)


@lru_cache(maxsize=256)
def _stored(serde: JsonSerde | RegistrySerde) -> Serde:
    kind = serde.kind
    if isinstance(serde, JsonSerde):
        encode: Callable[[Any], bytes] = _encode_common
        decode: Callable[[bytes], Any] = msgspec.json.Decoder(kind, float_hook=read_float, dec_hook=read_model).decode
        is_unchanged = quick_check(unaliased(kind))
        may_set_fields = False
    else:
        encode = serde.serialize
        decode = serde.deserialize
        is_unchanged = None
        # A registered schema has every field of a model.
        may_set_fields = not is_stable(kind)
    # What JSON would change is not refused here: it has the tagged form.
    write_changed = _ChangedValues(unchecked(serde)).write

    def round_trip(value: Any) -> tuple[bytes, Any]:
        try:
            data = encode(value)
            copy = decode(data)
            # The equality of a dataclass ignores the attributes that are not fields.
            is_equal = copy == value and getattr(copy, "__dict__", None) == getattr(value, "__dict__", None)
            if is_equal and not (may_set_fields and _has_unset_fields(value)):
                return data, copy
        except Exception as error:
            if not is_bad_record(error):
                raise
        return write_changed(value), None

    def read_back(value: Any) -> bytes:
        return round_trip(value)[0]

    def deserialize(data: bytes) -> Any:
        if data and data[0] == _TAGGED:
            return read_tagged(data, kind)
        return decode(data)

    if is_unchanged is None:
        return ReadBackSerde(serde.name, read_back, deserialize, round_trip=round_trip)
    # Without a declared type, an equal copy is not enough: an enum may equal its value, and a Counter a dictionary.
    otherwise = write_changed if is_untyped(unaliased(kind)) else read_back
    return Serde(serde.name, lambda value: encode(value) if is_unchanged(value) else otherwise(value), deserialize)


class _ChangedValues:
    """Writes the values that their format may change."""

    def __init__(self, serde: JsonSerde | RegistrySerde) -> None:
        self._serde = serde
        self._declared = classes_of(serde.kind)

    def write(self, value: Any) -> bytes:
        if not isinstance(value, self._declared):
            return self._convert(value)
        if (data := self._in_format(value)) is not None:
            return data
        try:
            return write_tagged(value, self._serde.kind)
        except TypeError:
            # The classes of some parts will differ, but an equal value is better than none.
            data, copy = self._try_format(value)
            if _is_equal(value, copy):
                return data
            raise

    def _in_format(self, value: Any) -> bytes | None:
        """Return a value in its own format, if that keeps it although the first copy was not equal."""
        is_json = isinstance(self._serde, JsonSerde)
        if not is_json and _has_unset_fields(value):
            return None
        if is_json and is_model(type(value)):
            data, copy = self._try_format(value, _encode_changed_fields)
            if _is_kept(value, copy):
                return data
        if type(value) in (dict, list, ExactFloat) or is_model(type(value)):
            data, copy = self._try_format(value)
            if _is_kept(value, copy):
                return data
        return None

    def _convert(self, value: Any) -> bytes:
        data = self._serde.serialize(value)
        self._serde.deserialize(data)
        if isinstance(self._serde, JsonSerde) and _has_lossy_part(value):
            raise ValueError(
                f"converting a {type(value).__name__} to that type would lose a NaN, an infinity or a secret"
            )
        return data

    def _try_format(self, value: Any, serialize: Callable[[Any], bytes] | None = None) -> tuple[bytes, Any]:
        try:
            data = (serialize or self._serde.serialize)(value)
            return data, self._serde.deserialize(data)
        except Exception as error:
            if not is_bad_record(error):
                raise
            return b"", _UNREADABLE


def _is_kept(value: Any, copy: Any) -> bool:
    """Return True if each part of a copy is unchanged, or is plain data that has become its declared type."""
    if type(value) is not type(copy):
        is_converted = copy is not _UNREADABLE and type(copy) not in (dict, list, str, type(None))
        return is_converted and type(value) in (dict, list, str, int) and not _has_lossy_part(value)
    if type(value) is dict:
        return _is_kept(list(value), list(copy)) and _is_kept(list(value.values()), list(copy.values()))
    if type(value) is list:
        return len(value) == len(copy) and all(map(_is_kept, value, copy))
    return _is_equal(value, copy)


def _is_equal(value: Any, copy: Any) -> bool:
    try:
        return bool(value == copy)
    except ValueError:  # It contains an array.
        return False


def _has_lossy_part(value: Any) -> bool:
    """Return True if a value contains NaN or infinity, which JSON writes as null, or a secret, which it masks."""
    if isinstance(value, Mapping):
        return any(map(_has_lossy_part, value.values()))
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(_has_lossy_part, value))
    if isinstance(value, float):
        return not math.isfinite(value)
    if type(value) in (str, int):
        return False
    return _has_lossy_part(state_of(value)) if has_fields(type(value)) else is_secret(type(value))


def _has_unset_fields(value: Any) -> bool:
    """Return True if a value contains a pydantic model with a field that was never set."""
    kind: type = type(value)
    if kind in _SCALARS:
        return False
    if isinstance(value, dict):
        return any(map(_has_unset_fields, value.values()))
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(_has_unset_fields, value))
    if is_model(kind):
        fields = vars(value)
        return not value.model_fields_set.issuperset(fields) or _has_unset_fields(fields)
    return has_fields(kind) and _has_unset_fields(state_of(value))


def _encode_changed_fields(model: Any) -> bytes:
    """Encode a model without the unset fields that still have their default.

    The other unset fields count as set from now on: they were changed in place, or have a default such as ``uuid4``.
    """
    fields = type(model).model_fields
    unset = fields.keys() - model.model_fields_set
    unchanged = {name for name in unset if getattr(model, name) == fields[name].get_default(call_default_factory=True)}
    return _encode_common(model.model_dump(mode="json", by_alias=True, exclude=unchanged, warnings=False))


def _dump_model(value: Any) -> Any:
    if not is_model(type(value)):
        raise TypeError(f"{type(value).__name__} is not a common type")
    # Fields that were never set stay so. Equality ignores that, but partial updates depend on it.
    return value.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False)


_encode_common: Final = msgspec.json.Encoder(enc_hook=_dump_model, decimal_format=decimal_text).encode
