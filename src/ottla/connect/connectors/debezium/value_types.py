"""Debezium's semantic types, and the handling modes of decimals and binary data.

A conversion takes a value other than null, and raises ``ValueError`` if the type cannot hold it.
"""

from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable, Iterable
from decimal import ROUND_HALF_UP, Context, Decimal
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, Field
from ottla.formats.types.debezium import VARIABLE_SCALE_DECIMAL
from ottla.formats.types.model import Kind
from ottla.formats.values.decimals import unscaled_bytes

Convert = Callable[[Any], Any]

STRING: Final = DataType("string")
BYTES: Final = DataType("bytes")
INT32: Final = DataType("int32")
INT64: Final = DataType("int64")
FLOAT64: Final = DataType("float64")
_NOT_FINITE: Final = {"NaN": "NAN", "Infinity": "POSITIVE_INFINITY", "-Infinity": "NEGATIVE_INFINITY"}
_ROUNDING: Final = Context(prec=1_000_000, rounding=ROUND_HALF_UP)


class Loss(Struct, frozen=True):
    """How Debezium's format changes some values of a type."""

    affects: Callable[[Any], bool]
    """Takes what the conversion takes."""
    effect: str
    setting: str | None
    """The one that keeps the values, if any, as `NAME=VALUE`."""


class ValueType(Struct, frozen=True):
    """How the values of a column appear in events."""

    schema: DataType
    convert: Convert | None = None
    """From what the connector reads. None if that is the value already."""
    zero: Any = None
    """The value of a required field that the log does not have, such as in the old row of a delete."""
    loss: Loss | None = None

    def after(self, parse: Convert) -> "ValueType":
        """Return this type for input that needs ``parse`` first."""
        convert = self.convert
        parsed = replace(self, convert=parse if convert is None else lambda value: convert(parse(value)))
        if (loss := self.loss) is None:
            return parsed
        return replace(parsed, loss=replace(loss, affects=lambda value: loss.affects(parse(value))))


def semantic(kind: Kind, name: str, **parameters: str) -> DataType:
    """Return the type `io.debezium.NAME`."""
    return DataType(kind, name=f"io.debezium.{name}", version=1, parameters=tuple(parameters.items()))


def optional(data_type: DataType) -> DataType:
    return replace(data_type, optional=True)


def named_struct(name: str, /, version: int | None = 1, doc: str | None = None, **fields: DataType) -> DataType:
    return DataType("struct", name=name, version=version, doc=doc, fields=tuple(Field(*f) for f in fields.items()))


def text_type(name: str | None = None) -> ValueType:
    """Return the type of strings, with a semantic name such as `data.Json`."""
    return ValueType(STRING if name is None else semantic("string", name), zero="")


def enum_type(labels: Iterable[str]) -> ValueType:
    return ValueType(semantic("string", "data.Enum", allowed=",".join(labels)), zero="")


def binary_type(mode: str) -> ValueType:
    """Return the type for ``bytes`` under ``binary.handling.mode``."""
    if mode == "bytes":
        return ValueType(BYTES, zero=b"")
    if mode == "hex":
        return ValueType(STRING, bytes.hex, "")
    encode = b64encode if mode == "base64" else urlsafe_b64encode
    return ValueType(STRING, lambda data: encode(data).decode(), "")


def decimal_type(mode: str, precision: int | None, scale: int | None) -> ValueType:
    """Return the type for a number in plain notation under ``decimal.handling.mode``. ``scale`` None is variable."""
    if mode == "double":
        return ValueType(FLOAT64, float, 0.0)
    if mode == "string":
        return ValueType(STRING, lambda text: _NOT_FINITE.get(text, text), f"{0:.{max(scale or 0, 0)}f}")
    if scale is None:
        schema = named_struct(VARIABLE_SCALE_DECIMAL, doc="Variable scaled decimal", scale=INT32, value=BYTES)
        return ValueType(schema, _variable_scale, _variable_scale("0"))
    return ValueType(DataType("decimal", precision=precision, scale=scale), _finite, Decimal(with_scale("0", scale)))


def with_scale(number: str | Decimal, scale: int) -> str:
    """Return a number in plain notation, rounded to ``scale`` decimal places."""
    return f"{Decimal(number).quantize(Decimal(1).scaleb(-scale), context=_ROUNDING):f}"


def _finite(text: str) -> Decimal:
    if text in _NOT_FINITE:
        raise ValueError(f"a decimal cannot be {text}: set decimal.handling.mode to string or double")
    return Decimal(text)


def _variable_scale(text: str) -> dict[str, Any]:
    scale = len(text.partition(".")[2].rstrip("0"))
    return {"scale": scale, "value": unscaled_bytes(int(_finite(text).scaleb(scale, _ROUNDING)))}
