"""Values with a schema as Connect's JSON has them: dates and times as numbers, decimals as their unscaled bytes."""

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final

from ottla.connect.data import DATE, DECIMAL, TIME, TIMESTAMP, Schema
from ottla.formats.values.decimals import from_unscaled, from_unscaled_bytes, to_decimal, to_unscaled, unscaled_bytes

Change = Callable[[Any], Any]

EPOCH_DAY: Final = date(1970, 1, 1).toordinal()
EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND: Final = timedelta(milliseconds=1)


def written_schema(schema: Schema, field: str | None = None) -> dict[str, Any]:
    """Return a schema as Connect's JSON has it, in the same order."""
    written: dict[str, Any] = {"type": schema.type}
    if schema.type == "struct":
        written["fields"] = [written_schema(inner, name) for name, inner in schema.fields]
    elif schema.type == "array" and schema.items is not None:
        written["items"] = written_schema(schema.items)
    elif schema.type == "map" and schema.items is not None:
        written |= {"keys": written_schema(Schema(type="string")), "values": written_schema(schema.items)}
    written["optional"] = schema.optional
    if schema.name is not None:
        written["name"] = schema.name
    if schema.version is not None:
        written["version"] = schema.version
    if schema.parameters:
        written["parameters"] = dict(schema.parameters)
    return written | ({"field": field} if field is not None else {})


def writer(schema: Schema, *, decimals_as_numbers: bool) -> Change | None:
    """Return what makes a value of a schema ready for JSON, or None if it is ready as it is."""
    change = _writer(schema, decimals_as_numbers=decimals_as_numbers)
    return None if change is None else _unless_none(change)


def _writer(schema: Schema, *, decimals_as_numbers: bool) -> Change | None:
    if schema.name == DECIMAL:
        scale = int(dict(schema.parameters)["scale"])
        if decimals_as_numbers:
            return lambda value: from_unscaled(to_unscaled(value, scale), scale)
        return lambda value: b64encode(unscaled_bytes(to_unscaled(value, scale))).decode()
    if schema.name is not None and schema.name in LOGICAL:
        return LOGICAL[schema.name]
    if schema.type in ("float", "double"):
        return _finite
    if schema.type == "struct":
        found = {name: writer(inner, decimals_as_numbers=decimals_as_numbers) for name, inner in schema.fields}
        changes = {name: change for name, change in found.items() if change is not None}
        return (lambda value: _changed(value, changes)) if changes else None
    items = None if schema.items is None else writer(schema.items, decimals_as_numbers=decimals_as_numbers)
    if items is None:
        return None
    if schema.type == "array":
        return lambda value: [items(one) for one in value]
    return lambda value: {key: items(one) for key, one in value.items()}


def read_payload(value: Any, schema: Mapping[str, Any] | None) -> Any:
    """Return a value from JSON with the schema beside it: bytes, decimals, dates and times as what they are."""
    if value is None or schema is None:
        return value
    kind, name = schema.get("type"), schema.get("name")
    if name == DECIMAL:
        if not isinstance(value, str):
            return to_decimal(value)
        return from_unscaled_bytes(b64decode(value), int(schema["parameters"]["scale"]))
    if name in _READERS:
        return _READERS[name](value)
    if kind == "struct":
        fields = {field["field"]: field for field in schema.get("fields", ())}
        return {key: _in_field(key, read_payload, item, fields.get(key)) for key, item in value.items()}
    if kind == "array":
        return [read_payload(one, schema.get("items")) for one in value]
    if kind == "map" and isinstance(value, dict):
        return {key: read_payload(one, schema.get("values")) for key, one in value.items()}
    return b64decode(value) if kind == "bytes" else value


def _finite(value: float) -> Any:
    """Return a number; what JSON has no number for, Connect's JSON has as text."""
    if value - value == 0:
        return value
    return "NaN" if value != value else "Infinity" if value > 0 else "-Infinity"  # noqa: PLR0124 - NaN


def _milliseconds(value: datetime) -> int:
    return (value - EPOCH) // MILLISECOND


def _time_milliseconds(value: time) -> int:
    return ((value.hour * 60 + value.minute) * 60 + value.second) * 1000 + value.microsecond // 1000


LOGICAL: Final[Mapping[str, Change]] = {
    DATE: lambda value: value.toordinal() - EPOCH_DAY,
    TIME: _time_milliseconds,
    TIMESTAMP: _milliseconds,
}
_READERS: Final[Mapping[str | None, Change]] = {
    DATE: lambda value: date.fromordinal(EPOCH_DAY + value),
    TIME: lambda value: (EPOCH + value * MILLISECOND).time(),
    TIMESTAMP: lambda value: EPOCH + value * MILLISECOND,
}


def _changed(value: Mapping[str, Any], changes: Mapping[str, Change]) -> dict[str, Any]:
    changed = dict(value)
    for name, change in changes.items():
        changed[name] = _in_field(name, change, changed.get(name))
    return changed


def _in_field(name: str, convert: Callable[..., Any], *arguments: Any) -> Any:
    """Return a converted field. Raises ``ValueError`` that names it."""
    try:
        return convert(*arguments)
    except ValueError as error:
        raise ValueError(f"field {name}: {error}") from None


def _unless_none(change: Change) -> Change:
    return lambda value: None if value is None else change(value)
