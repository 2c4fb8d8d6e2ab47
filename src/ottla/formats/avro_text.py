"""Values of JSON made ready for an Avro schema: times and decimals are text there, and bytes are base64.

A value of a union may stand alone, or in Avro's own form for JSON, in which the name of its type stands before it:
``{"string": "x"}``.

With ``standard``, what is valid in Avro's own form has the meaning that it has there: bytes, and so decimals, are the
characters U+0000 to U+00FF, and the name of a type comes before the field of a record or the key of a map.
A string that spells a number is refused for a decimal, because it can mean that number or those bytes. Such bytes have
a leading U+0000, which does not change their number.
"""

import re
from base64 import b64decode
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime
from typing import Any, Final

from ottla.formats.avro_schema import MISSING, AvroError, AvroSchema
from ottla.formats.values.avro_numbers import (
    convert_in_union,
    convert_number,
    is_convertible,
    is_decimal_type,
    is_number,
)
from ottla.formats.values.avro_unions import branch_name, only_match
from ottla.formats.values.iso_time import parse_iso_time

SPELLED_NUMBER: Final = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?")


def from_json(schema: AvroSchema, value: Any, path: str = "", *, standard: bool = False) -> Any:
    """Return a value as ``fastavro`` writes it. Raises ``AvroError`` with the place that does not fit."""
    match schema.kind:
        case "union":
            return _of_union(schema, value, path, standard=standard)
        case "record" | "error":
            return _record(schema, value, path, standard=standard)
        case "array":
            _check(isinstance(value, list), schema, value, path)
            return [from_json(schema.inner, one, f"{path}/{at}", standard=standard) for at, one in enumerate(value)]
        case "map":
            _check(isinstance(value, dict), schema, value, path)
            return {key: from_json(schema.inner, one, f"{path}/{key}", standard=standard) for key, one in value.items()}
        case "enum":
            if value not in schema.symbols:
                raise AvroError(path, f"{value!r} is not one of {', '.join(schema.symbols)}")
            return value
        case "bytes" | "fixed" if standard and isinstance(value, str):
            return (_decimal_bytes if is_decimal_type(schema) else _code_points)(schema, value, path)
    return _scalar(schema, value, path)


def _record(schema: AvroSchema, value: Any, path: str, *, standard: bool) -> dict[str, Any]:
    _check(isinstance(value, dict), schema, value, path)
    names = {field.name for field in schema.fields}
    unknown = next((name for name in value if name not in names), None)
    if unknown is not None:
        raise AvroError(path, f"{schema.short_name} has no field {unknown!r}; it has {', '.join(sorted(names))}")
    found = {}
    for field in schema.fields:
        if field.name in value:
            found[field.name] = from_json(field.schema, value[field.name], f"{path}/{field.name}", standard=standard)
        elif field.default is MISSING:
            if not _takes_null(field.schema):
                raise AvroError(path, f"{schema.short_name} needs field {field.name!r}")
            found[field.name] = None
    return found


def _takes_null(schema: AvroSchema) -> bool:
    return schema.kind == "null" or any(one.kind == "null" for one in schema.branches)


def _of_union(schema: AvroSchema, value: Any, path: str, *, standard: bool) -> Any:
    """Return ``(branch name, value)``, so that ``fastavro`` does not guess the branch."""
    if standard and (named := _named_branch(schema, value, path, standard=True)) is not None:
        return named
    try:
        if is_number(value) and (number := convert_in_union(schema, value)) is not None:
            return branch_name(number[0]), number[1]
    except ValueError as error:
        raise AvroError(path, str(error)) from None
    # Text fits bytes, too, if it happens to be base64: those come last.
    branches = sorted(schema.branches, key=lambda branch: branch.kind in ("bytes", "fixed"))
    matches, faults = {}, []
    for branch in branches:
        try:
            matches[branch] = from_json(branch, value, path, standard=standard)
        except AvroError as error:
            faults.append(error)
    if matches:
        try:
            chosen = only_match(list(matches), value, '{"%s": {...}}')
        except ValueError as error:
            raise AvroError(path, str(error)) from None
        return branch_name(chosen), matches[chosen]
    if (named := _named_branch(schema, value, path, standard=standard)) is not None:
        return named
    # The fault that lies deepest belongs to the type that fits best; that the value is not null says least.
    raise max(
        faults,
        key=lambda fault: (
            fault.path.count("/"),
            isinstance(value, dict) and "field" in fault.reason,
            not fault.reason.endswith("null"),
        ),
        default=AvroError(path, "the union is empty"),
    )


def _named_branch(schema: AvroSchema, value: Any, path: str, *, standard: bool) -> tuple[str, Any] | None:
    """Return the branch and the value of ``{"NAME": value}``; None for any other value."""
    if isinstance(value, dict) and len(value) == 1:
        ((name, inner),) = value.items()
        for branch in sorted(schema.branches, key=lambda branch: branch.name != name):
            if name in (branch_name(branch), branch.short_name):
                return branch_name(branch), from_json(branch, inner, f"{path}/{name}", standard=standard)
    return None


def _scalar(schema: AvroSchema, value: Any, path: str) -> Any:
    logical = str(schema.properties.get("logicalType", ""))
    if is_convertible(schema, value):
        try:
            return convert_number(schema, value)
        except ValueError as error:
            raise AvroError(path, str(error)) from None
    if isinstance(value, str) and logical in _TIMES:
        try:
            return _TIMES[logical](value)
        except ValueError:
            raise AvroError(path, f"{value!r} is not a valid {logical} in ISO 8601 format") from None
    if schema.kind in ("bytes", "fixed"):
        _check(isinstance(value, str), schema, value, path)
        return _bytes(schema, value, path)
    if schema.kind in ("float", "double") and value in _NOT_FINITE:
        return float(value)
    _check(isinstance(value, _TYPES.get(schema.kind, ())), schema, value, path)
    return value


def _bytes(schema: AvroSchema, value: str, path: str) -> bytes:
    try:
        data = b64decode(value, validate=True)
    except ValueError:
        raise AvroError(path, f"{value[:40]!r} is not valid base64, which {schema.kind} needs in JSON") from None
    return _sized(schema, data, path)


def _decimal_bytes(schema: AvroSchema, value: str, path: str) -> bytes:
    """Return the bytes of a decimal, without a zero that only marks them as such."""
    if SPELLED_NUMBER.fullmatch(value):
        raise AvroError(
            path,
            f"{value[:40]!r} is ambiguous, because in Avro's JSON encoding a string holds the bytes of a decimal: "
            'write the number without quotes, or begin these bytes with "\\u0000"',
        )
    is_marked = value.startswith("\0") and SPELLED_NUMBER.fullmatch(value, 1) is not None
    is_whole_fixed = schema.kind == "fixed" and len(value) == schema.size
    data = _code_points(schema, value[1:] if is_marked and not is_whole_fixed else value, path)
    unscaled, precision = abs(int.from_bytes(data, signed=True)), schema.properties.get("precision")
    # The first comparison keeps the power about as small as the value, whatever the schema says.
    if type(precision) is int and 0 < precision < unscaled.bit_length() and unscaled >= 10**precision:
        raise AvroError(path, f"the bytes {value[:40]!r} are a decimal with more than {precision} digits")
    return data


def _code_points(schema: AvroSchema, value: str, path: str) -> bytes:
    try:
        data = value.encode("latin-1")
    except UnicodeEncodeError:
        raise AvroError(path, f"{value[:40]!r} has a character above U+00FF, so it is not {schema.kind}") from None
    return _sized(schema, data, path)


def _sized(schema: AvroSchema, data: bytes, path: str) -> bytes:
    if schema.kind == "fixed" and len(data) != schema.size:
        raise AvroError(path, f"{schema.short_name} has {schema.size} bytes, not {len(data)}")
    return data


def _instant(text: str) -> datetime:
    value = datetime.fromisoformat(text)
    return value if value.tzinfo else value.replace(tzinfo=UTC)


_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")
_TYPES: Final[Mapping[str, type]] = {"null": type(None), "boolean": bool, "string": str}
_TIMES: Final[Mapping[str, Callable[[str], Any]]] = {
    "date": date.fromisoformat,
    "time-millis": parse_iso_time,
    "time-micros": parse_iso_time,
    "timestamp-millis": _instant,
    "timestamp-micros": _instant,
    "timestamp-nanos": _instant,
    "local-timestamp-millis": datetime.fromisoformat,
    "local-timestamp-micros": datetime.fromisoformat,
}


def _check(fits: bool, schema: AvroSchema, value: Any, path: str) -> None:
    if not fits:
        wanted = "decimal" if is_decimal_type(schema) else schema.short_name or schema.kind
        shown = str(value) if is_number(value) else repr(value)
        raise AvroError(path, f"{shown if len(shown) < 60 else 'this'} is not a valid {wanted}")
