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
        EVENT_ID := Setting("table.field.event.id", Type.STRING, "The column for the header `id`.", default="id"),
        EVENT_KEY := Setting(
            "table.field.event.key",
            Type.STRING,
            "The column for the key.",
            default="aggregateid",
            aliases=("table.field.event.payload.id",),
        ),
        EVENT_PAYLOAD := Setting(
            "table.field.event.payload", Type.STRING, "The column for the value.", default="payload"
        ),
        EVENT_TIMESTAMP := Setting(
            "table.field.event.timestamp", Type.STRING, "The column for the timestamp; by default `ts_ms`."
        ),
        EVENT_SCHEMA_VERSION := Setting(
            "table.field.event.schema.version", Type.STRING, "The column for the version of an envelope's schema."
        ),
        TABLE_FIELDS_ADDITIONAL_PLACEMENT := Setting(
            "table.fields.additional.placement",
            Type.LIST,
            "Further columns, as `COLUMN:PLACE` or `COLUMN:PLACE:ALIAS`. The places are `header`, `partition` and "
            "`envelope`, which makes the value a struct with the field `payload`.",
            default=(),
            validator=_placements,
        ),
        TABLE_FIELD_ADDITIONAL_MISSING := Setting(
            "table.field.additional.missing", Type.STRING, "If one is missing.", "error", choices=("error", "ignore")
        ),
        TABLE_FIELDS_ADDITIONAL_ERROR_ON_MISSING := Setting(
            "table.fields.additional.error.on.missing", Type.BOOLEAN, "Older: false means `ignore`.", default=True
        ),
        TABLE_EXPAND_JSON_PAYLOAD := Setting(
            "table.expand.json.payload", Type.BOOLEAN, "Whether a JSON object becomes a struct.", default=False
        ),
        TABLE_JSON_PAYLOAD_NULL_BEHAVIOR := Setting(
            "table.json.payload.null.behavior",
            Type.STRING,
            "What becomes of its nulls.",
            default="ignore",
            choices=("ignore", "optional_bytes"),
        ),
        TABLE_JSON_PAYLOAD_EMPTY_ARRAY_BEHAVIOR := Setting(
            "table.json.payload.empty.array.behavior",
            Type.STRING,
            "What becomes of its empty arrays.",
            default="ignore",
            choices=("ignore", "optional_string"),
        ),
        FIELD_NAME_ADJUSTMENT_MODE := Setting(
            "field.name.adjustment.mode", Type.STRING, "How its names change.", "none", choices=NAME_ADJUSTMENTS
        ),
        TABLE_OP_INVALID_BEHAVIOR := Setting(
            "table.op.invalid.behavior",
            Type.STRING,
            "Whether an update is logged and dropped, or is an error.",
            default="warn",
            choices=("warn", "error", "fatal"),
            aliases=("debezium.op.invalid.behavior",),
        ),
        ROUTE_BY_FIELD := Setting("route.by.field", Type.STRING, "The column for the topic.", default="aggregatetype"),
        ROUTE_TOPIC_REGEX := Setting(
            "route.topic.regex", Type.STRING, "Matches its value.", "(?<routedByValue>.*)", validator=Regex
        ),
        ROUTE_TOPIC_REPLACEMENT := Setting(
            "route.topic.replacement", Type.STRING, "The topic.", default="outbox.event.${routedByValue}"
        ),
        ROUTE_TOMBSTONE_ON_EMPTY_PAYLOAD := Setting(
            "route.tombstone.on.empty.payload", Type.BOOLEAN, "Whether an empty payload is a tombstone.", False
        ),
        *ignored("table.field.event.type", "add the column with table.fields.additional.placement"),
        *ignored(
            "tracing.span.context.field, tracing.operation.name, tracing.with.context.field.only",
            "transforms are not traced",
        ),
    )

    def __init__(self, config: Values) -> None:
        self._config = config
        self._columns = {
            "id": text(config, self.EVENT_ID),
            "key": text(config, self.EVENT_KEY),
            "payload": text(config, self.EVENT_PAYLOAD),
            "timestamp": text(config, self.EVENT_TIMESTAMP),
            "schema.version": text(config, self.EVENT_SCHEMA_VERSION),
        }
        self._placements = _placements(config[self.TABLE_FIELDS_ADDITIONAL_PLACEMENT])
        self._skips_missing = (
            config[self.TABLE_FIELD_ADDITIONAL_MISSING] == "ignore"
            or not config[self.TABLE_FIELDS_ADDITIONAL_ERROR_ON_MISSING]
        )
        self._has_envelope = any(placement.place == "envelope" for placement in self._placements)
        self._topic = renamer(config, self.ROUTE_TOPIC_REGEX, self.ROUTE_TOPIC_REPLACEMENT)
        self._envelope_schema = lru_cache(CACHE_SIZE)(self._compile_envelope)
        self._expansion = JsonExpansion(
            keeps_nulls=config[self.TABLE_JSON_PAYLOAD_NULL_BEHAVIOR] != "ignore",
            keeps_empty_arrays=config[self.TABLE_JSON_PAYLOAD_EMPTY_ARRAY_BEHAVIOR] != "ignore",
            rename=partial(adjusted_field_name, mode=config[self.FIELD_NAME_ADJUSTMENT_MODE]),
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
        if (route := column(row, schema, text(self._config, self.ROUTE_BY_FIELD), "string")) is None:
            raise ValueError(f"the column {self._config[self.ROUTE_BY_FIELD]} is null, so the event has no topic")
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
        if is_empty and self._config[self.ROUTE_TOMBSTONE_ON_EMPTY_PAYLOAD]:
            return None, None
        if self._config[self.TABLE_EXPAND_JSON_PAYLOAD] and isinstance(payload, str):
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
        if (level := _LOG_LEVELS.get(self._config[self.TABLE_OP_INVALID_BEHAVIOR])) is None:
            raise ValueError(f"a row of the outbox table {topic} was updated")
        logger.log(level, "dropping an update of the outbox table %s", topic)
