"""Makes the key and the value of a record from a row of text cells. Errors are ``ValueError``."""

import math
import re
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time
from functools import partial
from typing import Any, Final, NamedTuple

from ottla.connect.connectors.spooldir import settings
from ottla.connect.connectors.spooldir.schemas import parse_schema
from ottla.connect.connectors.spooldir.settings import CALLER
from ottla.formats.csv.cells import OMITTED, CellReader
from ottla.formats.csv.layout import matching_name
from ottla.formats.csv.options import CsvFormat
from ottla.formats.java.datetimes.simple_format import SimpleDateFormat
from ottla.formats.java.datetimes.zones import zone_of
from ottla.formats.types.model import INTEGER_BITS, DataType, Field, Kind, struct_of
from ottla.formats.types.temporal import timestamp_of
from ottla.formats.values.decimals import abbreviated, from_unscaled, to_unscaled
from ottla.formats.values.iso_time import parse_iso_time
from ottla.settings.definition import Values

Cells = Sequence[str | None]
_TEXT: Final = DataType("string", optional=True)
_FLOAT_MAX: Final = {"float32": 3.4028235e38, "float64": 1.7976931348623157e308}


class Content(NamedTuple):
    """The key and the value of a record."""

    value: Any
    value_schema: DataType
    key: Any = None
    key_schema: DataType | None = None


class Structs:
    """Converts the rows of one file."""

    def __init__(self, config: Values, delimiter: str, *, exact_names: bool) -> None:
        self._config = config
        self._exact_names = exact_names
        self._key, self.value_schema = (
            parse_schema(config[settings.KEY_SCHEMA]),
            parse_schema(config[settings.VALUE_SCHEMA]),
        )
        self._patterns = list(map(SimpleDateFormat, config[settings.PARSER_TIMESTAMP_DATE_FORMATS]))
        self._zone = zone_of(config[settings.PARSER_TIMESTAMP_TIMEZONE])
        spelling = CsvFormat(decimal_mark=config[settings.DECIMAL_MARK], date_order=config[settings.DATE_ORDER])
        self._cells = CellReader(spelling, delimiter, CALLER, self._zone.rules)

    def converter(self, columns: Sequence[str]) -> Callable[[Cells], Content]:
        """Return the function for rows with these columns. Those without a name are left out."""
        if repeated := [name for name, count in Counter(columns).items() if name and count > 1]:
            raise ValueError(f"there is more than one column {repeated[0]!r}")
        value_schema = self.value_schema or struct_of(
            ((name, _TEXT) for name in columns if name), name=self._config[settings.SCHEMA_GENERATION_VALUE_NAME]
        )
        key_schema = self._key or self._generated_key(value_schema)
        value = self._struct(value_schema, columns)
        if not key_schema.fields:
            return lambda cells: Content(value(cells), value_schema)
        key = self._struct(key_schema, columns)
        return lambda cells: Content(value(cells), value_schema, key(cells), key_schema)

    def _generated_key(self, value_schema: DataType) -> DataType:
        types = {field.name: field.type for field in value_schema.fields}
        fields = []
        for name in self._config[settings.SCHEMA_GENERATION_KEY_FIELDS]:
            if (match := matching_name(name, types)) is None:
                raise ValueError(
                    f"schema.generation.key.fields has {name!r}, but the fields are {_listed(list(types))}"
                )
            fields.append((name, types[match]))
        return struct_of(fields, name=self._config[settings.SCHEMA_GENERATION_KEY_NAME])

    def _struct(self, schema: DataType, columns: Sequence[str]) -> Callable[[Cells], dict[str, Any]]:
        indexes = {name: index for index, name in enumerate(columns)}
        parts = []
        for field in schema.fields:
            index = indexes.get(field.name if self._exact_names else matching_name(field.name, indexes) or field.name)
            if index is None and not field.type.optional and field.type.default is None:
                raise ValueError(f"there is no column for the field {field.name!r}; the columns are {_listed(columns)}")
            parse = self._cells.converter(Field(field.name, field.type, omissible=field.type.default is not None))
            parts.append((field.name, index, partial(self._value, field, parse)))
        if all(index is None for _, index, _ in parts):
            raise ValueError(f"no field of the schema is among the columns {_listed(columns)}")
        return lambda cells: {name: convert(None if index is None else cells[index]) for name, index, convert in parts}

    def _value(self, field: Field, parse: Callable[[str], Any], cell: str | None) -> Any:
        data_type = field.type
        if cell is not None and data_type.kind in ("string", "bytes"):
            return cell if data_type.kind == "string" else cell.encode()
        try:
            if cell is None:
                if data_type.default is None and not data_type.optional:
                    raise ValueError("it is null, but the field needs a value")
                value = OMITTED
            elif data_type.kind in ("date", "time", "timestamp") and (moment := self._by_pattern(cell, data_type.kind)):
                return moment
            else:
                value = parse(cell)
            if value is OMITTED:
                return None if data_type.default is None else data_type.default.value
            return None if value is None else _logical(value, data_type)
        except (ValueError, OverflowError) as error:
            raise ValueError(f"field {field.name!r}: {error}") from None

    def _by_pattern(self, cell: str, kind: Kind) -> date | time | None:
        for pattern in self._patterns:
            with suppress(ValueError):
                milliseconds = pattern.parse(cell.strip())
                if not re.search("[zZX]", re.sub("'[^']*'", "", pattern.pattern)):
                    # The parser is lenient: it would make a date of month 13, and ignore a time after a date.
                    if _numbers(pattern.format(milliseconds)) != _numbers(cell):
                        continue
                    if kind == "timestamp":
                        milliseconds = self._zone.instant_of(milliseconds)
                moment = timestamp_of(milliseconds)
                return moment.date() if kind == "date" else moment.time() if kind == "time" else moment
        return None


def _logical(value: Any, data_type: DataType) -> Any:
    """Return the value of a type for what ``CellReader`` has read. Checking here keeps the line in the error."""
    kind = data_type.kind
    if kind == "decimal":
        return from_unscaled(to_unscaled(value, data_type.scale or 0, data_type.precision), data_type.scale or 0)
    if kind == "timestamp":
        return timestamp_of(value) if type(value) is int else datetime.fromisoformat(value).astimezone(UTC)
    if kind in ("date", "time"):
        return date.fromisoformat(value) if kind == "date" else parse_iso_time(value)
    limit = 1 << (INTEGER_BITS[kind] - 1) if kind in INTEGER_BITS else _FLOAT_MAX.get(kind, math.inf)
    if not isinstance(value, str) and not -limit <= value < limit:
        raise ValueError(f"{abbreviated(value)} is out of range for {kind.upper()}")
    return float(value) if kind in _FLOAT_MAX else value


def _numbers(text: str) -> list[int]:
    return [int(digits) for digits in re.findall("[0-9]+", text)]


def _listed(names: Sequence[str]) -> str:
    return ", ".join(map(repr, names))[:200]
