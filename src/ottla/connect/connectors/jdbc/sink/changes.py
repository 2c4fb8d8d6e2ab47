"""Records as changes to tables: which table, which action, and which fields. No database is involved yet."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from itertools import repeat
from operator import itemgetter
from types import MappingProxyType
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import ConfigError, DataType, Field, SinkRecord, TopicPartition, struct_of
from ottla.connect.connectors.changes.events import (
    ChangeEvent,
    are_plain_rows,
    is_captured,
    is_keyless_truncate,
    read_event,
)
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Action, Change, Layout
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.formats.types.debezium import TIME, VARIABLE_SCALE_DECIMAL
from ottla.records.columns import has_null

Form = DataType | tuple[str, ...]
"""What is known about an object: its struct, or without a schema the names of its fields."""

ANY: Final = DataType("any", optional=True)
_COORDINATES: Final = ("__connect_topic", "__connect_partition", "__connect_offset")
_COORDINATE_TYPES: Final = (DataType("string"), DataType("int32"), DataType("int64"))
_SOURCE_FIELD: Final = re.compile(r"\$\{source\.([^}]*)\}")


Extract = Callable[[Mapping[str, Any], Mapping[str, Any]], Sequence[Any]]
_NO_FIELDS: Final = Layout((), 0)


class ChangeReader:
    """Turns records into changes."""

    def __init__(self, options: Options, partition_counts: Mapping[str, int] = MappingProxyType({})) -> None:
        self._options = options
        self._partition_counts = partition_counts
        self._table_format = lru_cache(LAYOUTS_MAX)(options.table_format)
        self._layout = lru_cache(LAYOUTS_MAX)(self._compile)
        names = options.key_fields if options.key_mode == "kafka" and options.key_fields else _COORDINATES
        self._coordinates = struct_of(zip(names, _COORDINATE_TYPES, strict=True))
        self._named_tables: dict[tuple[str, str | None], set[str]] = {}
        """The tables that events have named through their ``source``, by topic and by the name of the key's schema."""
        self._last_deletes: dict[TopicPartition, int] = {}
        self.skipped: dict[tuple[str, Action], str] = {}
        """For the status: why the deletes or truncates of a topic were not applied."""

    def read(self, record: SinkRecord) -> Change | None:
        """Return a record's change, or None if it asks for none.

        Raises ``ConfigError`` if no record with these schemas can be written, and ``ValueError`` for a bad record.
        """
        options = self._options
        if record.value is None and not (options.deletes or options.reads_envelopes):
            raise ValueError("its value is null: set delete.enabled=true, or filter out tombstones")
        # Without deletes, a row with the marker is stored: that is how soft deletes are configured.
        event = read_event(record, envelopes=options.reads_envelopes, markers=options.deletes)
        if event is None:
            return None
        action: Action = options.mode
        if event.operation in ("delete", "truncate"):
            action = event.operation
        if action in ("delete", "truncate") and self._skips(action, record):
            return None
        if (table := self._table(record, event)) is None:
            return None
        if action == "truncate":
            return Change(record, table, action, _NO_FIELDS, ())
        value, form = ({}, ()) if event.row is None and action == "delete" else self._value(event.row, event.schema)
        key, key_form = self._key(record, value, form)
        value_form = () if action == "delete" else form
        layout, extract = self._layout(record.topic, key_form, value_form, is_captured(record, event))
        values = extract(key, value)
        if action != "insert" and None in values[: layout.key_size]:
            raise ValueError("a field of its primary key is null")
        return Change(record, table, action, layout, values)

    def read_valid(self, records: Sequence[SinkRecord]) -> tuple[list[Change], int]:
        """Return the changes of the valid records, and the number of the others."""
        changes = []
        invalid_count = 0
        for record in records:
            try:
                change = self.read(record)
            except ConfigError, ValueError:
                invalid_count += 1
                continue
            if change is not None:
                changes.append(change)
        return changes, invalid_count

    def read_run(self, records: Sequence[SinkRecord]) -> list[Change] | None:
        """Return what ``read`` does for records with the same topic and schemas, whose layout is looked up only once.

        Returns None unless all are valid plain rows of one form.
        """
        values = [record.value for record in records]
        if not are_plain_rows(values):
            return None
        try:
            first = self.read(records[0])
            if first is None:
                return None
            _, form = self._value(values[0], first.record.value_schema)
            if isinstance(form, tuple) and any(tuple(value) != form for value in values):
                return None
            keys, key_forms = zip(*map(self._key, records, values, repeat(form)), strict=True)
        except ConfigError, ValueError:
            return None
        if key_forms.count(key_forms[0]) < len(records):
            return None
        layout, extract = self._layout(first.record.topic, key_forms[0], form, first.layout.is_captured)
        rows = list(map(extract, keys, values))
        if any(has_null(map(itemgetter(position), rows)) for position in range(layout.key_size)):
            return None
        return list(map(Change, records, repeat(first.table), repeat(first.action), repeat(layout), rows))

    def lacks_table(self, record: SinkRecord) -> bool:
        """Return True if a tombstone's table is named by its topic's events, and none of those has been read."""
        return "${source." in self._table_format(record.topic) and _naming(record) not in self._named_tables

    def _table(self, record: SinkRecord, event: ChangeEvent) -> str | None:
        """Return None for a tombstone that repeats a delete event, or whose table is not known."""
        table = self._table_format(record.topic)
        if "${source." not in table:
            return table
        if record.value is not None:
            table = _with_source_fields(table, event.source)
            self._named_tables.setdefault(_naming(record), set()).add(table)
            if event.operation == "delete":
                self._last_deletes[record.topic_partition] = record.offset
            return table
        # Compaction keeps only the tombstone of a delete.
        tables = self._named_tables.get(_naming(record), ())
        is_repeated = self._last_deletes.get(record.topic_partition) == record.offset - 1
        return next(iter(tables)) if len(tables) == 1 and not is_repeated else None

    def _skips(self, action: Action, record: SinkRecord) -> bool:
        options = self._options
        topic = record.topic_partition.topic
        if (
            action == "truncate"
            and options.copies_keyless
            and options.key_mode != "none"
            and is_keyless_truncate(record)
        ):
            return True  # It is from before the table got its key.
        if action == "truncate" and not options.truncates:
            reason = "set truncate.enabled=true"
        elif action == "truncate" and self._partition_counts.get(topic, 1) > 1:
            reason = (
                "it has several partitions, so the event has no order with their rows; "
                "the table is right only if the source also sends deletes, as Ottla's do"
            )
        elif action == "delete" and not options.deletes:
            reason = "set delete.enabled=true"
        else:
            # A tombstone that lacks the key follows a delete event that had it.
            return record.value is None and options.key_mode == "record_value"
        self.skipped[topic, action] = f"a {action} in {topic} was skipped: {reason}"
        return True

    def _value(self, value: Any, schema: DataType | None) -> tuple[Mapping[str, Any], Form]:
        if isinstance(value, dict):
            return value, schema if schema is not None and schema.kind == "struct" else tuple(value)
        if isinstance(value, str) and (column := self._options.string_column):
            return {column: value}, _single_field(column, schema)
        raise ValueError(f"its value is of type {type(value).__name__}, not a struct or a JSON object")

    def _key(self, record: SinkRecord, value: Mapping[str, Any], form: Form) -> tuple[Mapping[str, Any], Form]:
        options, key, schema = self._options, record.key, record.key_schema
        match options.key_mode:
            case "record_key":
                if key is None:
                    raise ValueError("its key is null")
                if isinstance(key, dict) and (schema is None or schema.name != VARIABLE_SCALE_DECIMAL):
                    return self._value(key, schema)
                if len(options.key_fields) != 1:
                    raise ConfigError(options.key_setting, f"name one column for the primitive keys of {record.topic}")
                return {options.key_fields[0]: key}, _single_field(options.key_fields[0], schema)
            case "record_value":
                return value, form
            case "kafka":
                names = (field.name for field in self._coordinates.fields)
                topic, partition = record.topic_partition
                return dict(zip(names, (topic, partition, record.offset), strict=True)), self._coordinates
            case "record_header":
                headers = {header.name: header.value for header in record.headers}
                return headers, tuple(headers)
            case "none":
                return {}, ()

    def _compile(self, topic: str, key_form: Form, value_form: Form, captured: bool) -> tuple[Layout, Extract]:
        options = self._options
        available = self._fields(key_form)
        # JSON objects with the same fields in another order are the same key.
        all_names = list(available) if isinstance(key_form, DataType) else sorted(available)
        key_names = () if options.key_mode == "none" else options.key_fields or all_names
        if missing := [name for name in key_names if name not in available]:
            reason = f"the {options.key_mode.replace('_', ' ')} in {topic} has no field {missing[0]!r}"
            raise ConfigError(options.key_setting, reason) if isinstance(key_form, DataType) else ValueError(reason)
        if options.key_mode != "none" and not key_names:
            raise ValueError("it has no fields for the primary key")
        others = [
            field
            for name, field in self._fields(value_form).items()
            if name not in key_names and options.includes(topic, name)
        ]
        layout = Layout((*(available[name] for name in key_names), *others), len(key_names), captured)
        get_key, get_value = _getter(key_names), _getter([field.name for field in others])
        defaults = {index: field.type.default for index, field in enumerate(layout.fields) if field.type.default}

        def extract(key: Mapping[str, Any], value: Mapping[str, Any]) -> Sequence[Any]:
            return get_key(key) + get_value(value)

        def extract_with_defaults(key: Mapping[str, Any], value: Mapping[str, Any]) -> Sequence[Any]:
            values = list(extract(key, value))
            for index, default in defaults.items():
                if values[index] is None:
                    values[index] = default.value
            return values

        return layout, extract_with_defaults if defaults and options.replaces_nulls else extract

    def _fields(self, form: Form) -> dict[str, Field]:
        fields = form.fields if isinstance(form, DataType) else [Field(str(name), ANY) for name in form]
        named = {field.name: field for field in fields}
        for name in named.keys() & self._options.timestamp_fields:
            data_type = named[name].type
            if data_type.kind in ("int64", "any", "string"):
                semantic = "ZonedTimestamp" if data_type.kind == "string" else self._options.timestamp_type
                named[name] = Field(name, replace(data_type, name=TIME + semantic))
        return named


def _naming(record: SinkRecord) -> tuple[str, str | None]:
    return record.topic, None if record.key_schema is None else record.key_schema.name


def _with_source_fields(table: str, source: Any) -> str:
    name, references = _split_format(table)
    for field, text in references:
        found = source.get(field) if isinstance(source, dict) else None
        if found is None:
            raise ValueError(f"it has no source.{field} for the name of its table")
        # A dot would let the record choose the schema.
        name += str(found).replace(".", "_") + text
    return name


@lru_cache(LAYOUTS_MAX)
def _split_format(table: str) -> tuple[str, list[tuple[str, str]]]:
    """Return the text before a format's first field of `source`, and each such field with the text after it."""
    start, *rest = _SOURCE_FIELD.split(table)
    return start, list(zip(rest[::2], rest[1::2], strict=True))


@lru_cache(LAYOUTS_MAX)
def _single_field(name: str, schema: DataType | None) -> Form:
    return struct_of([(name, schema or ANY)])


def _getter(names: Sequence[str]) -> Callable[[Mapping[str, Any]], tuple[Any, ...]]:
    def get_optional(value: Mapping[str, Any]) -> tuple[Any, ...]:
        return tuple(map(value.get, names))

    if len(names) == 1:
        (name,) = names
        return lambda value: (value.get(name),)
    if not names:
        return lambda _: ()
    get_all = itemgetter(*names)

    def get(value: Mapping[str, Any]) -> tuple[Any, ...]:
        try:
            return get_all(value)  # type: ignore[no-any-return]
        except KeyError:
            return get_optional(value)

    return get
