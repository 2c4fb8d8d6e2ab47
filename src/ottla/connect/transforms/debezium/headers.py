"""Debezium's transforms between headers and the fields of a value."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Header, Record, Setting, Transform, Type, Values, array_of
from ottla.connect.transforms.debezium.envelopes import is_envelope
from ottla.connect.transforms.parts import CACHE_SIZE, fields_reader, rebuilt, text

_NAMES: Final = array_of(DataType("string", optional=True), optional=True)
_read: Final = fields_reader(None, with_defaults=False)


class ExtractChangedRecordState(Transform):
    """Adds headers that list the columns which an update has changed, and those which it has not."""

    settings = Definition(
        HEADER_CHANGED_NAME := Setting("header.changed.name", Type.STRING, "The header for the changed columns."),
        HEADER_UNCHANGED_NAME := Setting("header.unchanged.name", Type.STRING, "The header for the other columns."),
    )

    def __init__(self, config: Values) -> None:
        self._headers = [
            (name, is_changed, replace(_NAMES, name=name))
            for setting, is_changed in ((self.HEADER_CHANGED_NAME, True), (self.HEADER_UNCHANGED_NAME, False))
            if (name := text(config, setting))
        ]

    def __call__(self, record: Record) -> Record:
        if record.value is None or not is_envelope(record.value_schema):
            return record
        before, after = record.value.get("before"), record.value.get("after")
        changes = {name: _differs(value, after.get(name)) for name, value in before.items()} if before and after else {}
        added: list[Header] = [
            Header(header, [name for name in changes if changes[name] == changed], schema)
            for header, changed, schema in self._headers
        ]
        return replace(record, headers=(*record.headers, *added))


def _differs(old: Any, new: Any) -> bool:
    return bool(old != new and repr(old) != repr(new))  # NaN is not equal to itself.


class HeaderToValue(Transform):
    """Copies or moves headers to fields of the value."""

    settings = Definition(
        HEADERS := Setting("headers", Type.LIST, "The headers. One that a record lacks is skipped.", required=True),
        FIELDS := Setting(
            "fields", Type.LIST, "The field for each header; `source.name` is in a nested struct.", required=True
        ),
        OPERATION := Setting(
            "operation", Type.STRING, "Whether the headers stay.", required=True, choices=("copy", "move")
        ),
    )

    def __init__(self, config: Values) -> None:
        if len(config[self.FIELDS]) != len(config[self.HEADERS]):
            raise config.error(self.FIELDS, "it must have as many elements as headers")
        paths = (tuple(path.split(".")) for path in config[self.FIELDS])
        self._paths = dict(zip(config[self.HEADERS], paths, strict=True))
        self._moved = frozenset(config[self.HEADERS] if config[self.OPERATION] == "move" else ())
        self._schema = lru_cache(CACHE_SIZE)(_schema_with)

    def __call__(self, record: Record) -> Record:
        if record.value is None:
            return record
        value, schema = _read(record.value), record.value_schema
        for header in {header.name: header for header in record.headers if header.name in self._paths}.values():
            path = self._paths[header.name]
            value = _value_with(value, path, header.value)
            schema = schema and self._schema(schema, path, header.schema or DataType("string", optional=True))
        kept = tuple(header for header in record.headers if header.name not in self._moved)
        return replace(record, value=value, value_schema=schema, headers=kept)


def _value_with(value: Any, path: Sequence[str], item: Any) -> Any:
    name, *rest = path
    if not rest:
        return value | {name: item}
    nested = value.get(name, {})
    return value if nested is None else value | {name: _value_with(_read(nested), rest, item)}


def _schema_with(struct: DataType, path: tuple[str, ...], data_type: DataType) -> DataType:
    if len(path) == 1:
        return replace(rebuilt(struct, [*struct.fields, Field(path[0], data_type)]), optional=struct.optional)
    fields = [
        replace(field, type=_schema_with(field.type, path[1:], data_type)) if field.name == path[0] else field
        for field in struct.fields
    ]
    if struct.field(path[0]) is None:
        fields.append(Field(path[0], _schema_with(DataType("struct", optional=True), path[1:], data_type)))
    return replace(struct, fields=tuple(fields))
