"""EventRouter: the rows of an outbox table as the events that they hold."""

import logging
from collections.abc import Collection, Mapping
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Header, Record, Setting, SinkRecord, Transform, Type, Values
from ottla.connect.transforms.debezium.envelopes import NAME_ADJUSTMENTS, column, is_envelope
from ottla.connect.transforms.debezium.json_payloads import JsonExpansion
from ottla.connect.transforms.parts import CACHE_SIZE, Fields, field_type, rebuilt, text
from ottla.connect.transforms.routers import renamer
from ottla.formats.java.regex import Regex
from ottla.formats.types.debezium import logical_type
from ottla.formats.types.name_adjustment import adjusted_field_name
from ottla.formats.types.temporal import epoch_milliseconds
from ottla.settings.setting import ignored

logger: Final = logging.getLogger(__name__)
_LOG_LEVELS: Final[Mapping[str, int]] = {"warn": logging.WARNING, "error": logging.ERROR}


class _Placement(NamedTuple):
    column: str
    place: str
    alias: str


def _placements(entries: Collection[str]) -> list[_Placement]:
    placements = []
    for entry in entries:
        name, place, *alias = [part.strip() for part in entry.split(":")] + [""] * (":" not in entry)
        if place.lower() not in ("header", "envelope", "partition") or len(alias) > 1:
            raise ValueError(f"expected COLUMN:header, :envelope or :partition, with an optional :ALIAS: {entry!r}")
        placements.append(_Placement(name, place.lower(), alias[0] if alias else name))
    return placements


class EventRouter(Transform):
    """Turns each row that is inserted into an outbox table into an event. Deletes and tombstones are dropped."""

    settings = Definition(
        Setting("table.field.event.id", Type.STRING, "The column for the header `id`.", default="id"),
        Setting(
            "table.field.event.key",
            Type.STRING,
            "The column for the key.",
            default="aggregateid",
            aliases=("table.field.event.payload.id",),
        ),
        Setting("table.field.event.payload", Type.STRING, "The column for the value.", default="payload"),
        Setting("table.field.event.timestamp", Type.STRING, "The column for the timestamp; by default `ts_ms`."),
        Setting("table.field.event.schema.version", Type.STRING, "The column for the version of an envelope's schema."),
        Setting(
            "table.fields.additional.placement",
            Type.LIST,
            "Further columns, as `COLUMN:PLACE` or `COLUMN:PLACE:ALIAS`. The places are `header`, `partition` and "
            "`envelope`, which makes the value a struct with the field `payload`.",
            default=(),
            validator=_placements,
        ),
        Setting(
            "table.field.additional.missing", Type.STRING, "If one is missing.", "error", choices=("error", "ignore")
        ),
        Setting("table.fields.additional.error.on.missing", Type.BOOLEAN, "Older: false means `ignore`.", default=True),
        Setting("table.expand.json.payload", Type.BOOLEAN, "Whether a JSON object becomes a struct.", default=False),
        Setting(
            "table.json.payload.null.behavior",
            Type.STRING,
            "What becomes of its nulls.",
            default="ignore",
            choices=("ignore", "optional_bytes"),
        ),
        Setting(
            "table.json.payload.empty.array.behavior",
            Type.STRING,
            "What becomes of its empty arrays.",
            default="ignore",
            choices=("ignore", "optional_string"),
        ),
        Setting("field.name.adjustment.mode", Type.STRING, "How its names change.", "none", choices=NAME_ADJUSTMENTS),
        Setting(
            "table.op.invalid.behavior",
            Type.STRING,
            "Whether an update is logged and dropped, or is an error.",
            default="warn",
            choices=("warn", "error", "fatal"),
            aliases=("debezium.op.invalid.behavior",),
        ),
        Setting("route.by.field", Type.STRING, "The column for the topic.", default="aggregatetype"),
        Setting("route.topic.regex", Type.STRING, "Matches its value.", "(?<routedByValue>.*)", validator=Regex),
        Setting("route.topic.replacement", Type.STRING, "The topic.", default="outbox.event.${routedByValue}"),
        Setting("route.tombstone.on.empty.payload", Type.BOOLEAN, "Whether an empty payload is a tombstone.", False),
        *ignored("table.field.event.type", "add the column with table.fields.additional.placement"),
        *ignored(
            "tracing.span.context.field, tracing.operation.name, tracing.with.context.field.only",
            "transforms are not traced",
        ),
    )

    def __init__(self, config: Values) -> None:
        self._config = config
        self._columns = {
            role: text(config, f"table.field.event.{role}")
            for role in ("id", "key", "payload", "timestamp", "schema.version")
        }
        self._placements = _placements(config["table.fields.additional.placement"])
        self._skips_missing = (
            config["table.field.additional.missing"] == "ignore"
            or not config["table.fields.additional.error.on.missing"]
        )
        self._has_envelope = any(placement.place == "envelope" for placement in self._placements)
        self._topic = renamer(config, "route.topic.regex", "route.topic.replacement")
        self._envelope_schema = lru_cache(CACHE_SIZE)(self._compile_envelope)
        self._expansion = JsonExpansion(
            keeps_nulls=config["table.json.payload.null.behavior"] != "ignore",
            keeps_empty_arrays=config["table.json.payload.empty.array.behavior"] != "ignore",
            rename=partial(adjusted_field_name, mode=config["field.name.adjustment.mode"]),
        )

    def __call__(self, record: Record) -> Record | None:
        if (event := record.value) is None:
            return None
        if not is_envelope(record.value_schema):
            return record
        if event.get("op") == "u":
            self._report_update(record.topic)
        elif (row := event.get("after")) is not None:
            return self._event(record, row, field_type(record.value_schema, "after"))
        return None

    def _event(self, record: Record, row: Fields, schema: DataType) -> Record:
        columns = self._columns
        if (route := column(row, schema, text(self._config, "route.by.field"), "string")) is None:
            raise ValueError(f"the column {self._config['route.by.field']} is null, so the event has no topic")
        headers: list[Header] = [Header("id", column(row, schema, columns["id"]), field_type(schema, columns["id"]))]
        partition, extras = None, {}
        for name, place, alias in self._present(schema):
            value = column(row, schema, name, "int32" if place == "partition" else None)
            if place == "header":
                headers.append(Header(alias, value, field_type(schema, name)))
            elif place == "envelope":
                extras[alias] = value
            else:
                partition = value
        value, value_schema = self._value(row, schema, route, extras)
        topic = self._topic(route)
        event = replace(
            record,
            topic=route if topic is None else topic,
            key=column(row, schema, columns["key"]),
            key_schema=field_type(schema, columns["key"]),
            value=value,
            value_schema=value_schema,
            timestamp_ms=self._timestamp(record.value, row, schema),
            headers=(*record.headers, *headers),
        )
        if isinstance(event, SinkRecord):
            return event  # Its partition is the one that its offset refers to.
        return replace(event, partition=partition)

    def _present(self, schema: DataType) -> list[_Placement]:
        return [placed for placed in self._placements if not self._skips_missing or schema.field(placed.column)]

    def _value(self, row: Fields, schema: DataType, route: str, extras: Fields) -> tuple[Any, DataType | None]:
        name = self._columns["payload"]
        payload, payload_schema = column(row, schema, name), field_type(schema, name)
        is_empty = payload is None or (isinstance(payload, str) and not payload.strip())
        if is_empty and self._config["route.tombstone.on.empty.payload"]:
            return None, None
        if self._config["table.expand.json.payload"] and isinstance(payload, str):
            try:
                payload, payload_schema = self._expansion.expand(payload, name)
            except ValueError as error:
                logger.warning("the payload of an event for %s stays a string: %s", route, error)
        if not self._has_envelope:
            return payload, payload_schema
        version = column(row, schema, name, "int32") if (name := self._columns["schema.version"]) else None
        return {"payload": payload} | extras, self._envelope_schema(schema, payload_schema, route, version)

    def _compile_envelope(self, schema: DataType, payload: DataType, route: str, version: int | None) -> DataType:
        namespace, _, name = (schema.name or "").rpartition(".")
        extras = [
            Field(alias, field_type(schema, old)) for old, place, alias in self._present(schema) if place == "envelope"
        ]
        named = DataType("struct", name=".".join(filter(None, (namespace, route, name))), version=version)
        return rebuilt(named, [Field("payload", payload), *extras])

    def _timestamp(self, event: Fields, row: Fields, schema: DataType) -> int | None:
        if not (name := self._columns["timestamp"]) or (value := column(row, schema, name)) is None:
            return event.get("ts_ms")
        data_type = field_type(schema, name)
        if (logical := logical_type(data_type)) is not None:
            data_type, value = logical[0], logical[1](value)
        if data_type.kind != "timestamp":
            raise ValueError(f"the column {name} must be a timestamp, but it is {data_type}")
        return epoch_milliseconds(value)

    def _report_update(self, topic: str) -> None:
        if (level := _LOG_LEVELS.get(self._config["table.op.invalid.behavior"])) is None:
            raise ValueError(f"a row of the outbox table {topic} was updated")
        logger.log(level, "dropping an update of the outbox table %s", topic)
