"""Apache Iceberg's DebeziumTransform: the row of a change event, with its operation and its table in `_cdc`."""

from functools import lru_cache
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Record, Setting, SinkRecord, Transform, Type, Values
from ottla.connect.transforms.parts import CACHE_SIZE, Fields, field_type, rebuilt
from ottla.formats.types.debezium import CDC_STRUCT, TRUNCATE
from ottla.formats.types.temporal import timestamp_of

_PATTERN: Final = "cdc.target.pattern"
_OPERATIONS: Final = {"u": "U", "d": "D", "t": TRUNCATE}
_CDC_FIELDS: Final = (
    Field("op", DataType("string")),
    Field("ts", DataType("timestamp")),
    Field("offset", DataType("int64", optional=True)),
    Field("source", DataType("string")),
    Field("target", DataType("string")),
)


class DebeziumTransform(Transform):
    """Replaces a change event by its row and the struct `_cdc`. A null stays null, whatever its field's default."""

    settings = Definition(
        CDC_TARGET_PATTERN := Setting(
            _PATTERN,
            Type.STRING,
            "The value of `_cdc.target`, in which `{db}` is the source's schema or else its database, and `{table}` "
            "its table. Without it, `{db}.{table}`.",
        )
    )

    def __init__(self, config: Values) -> None:
        self._pattern: str = (config[self.CDC_TARGET_PATTERN] or "").strip() or "{db}.{table}"
        self._schema = lru_cache(CACHE_SIZE)(_row_schema)

    def __call__(self, record: Record) -> Record | None:
        event = record.value
        if event is None:
            return record
        if not isinstance(event, dict) or event.get("op") is None or not isinstance(event.get("source"), dict):
            raise ValueError("expected a change event of Debezium, with the fields op and source")
        operation = _OPERATIONS.get(str(event["op"]), "I")
        row = {} if operation == TRUNCATE else event.get("before" if operation == "D" else "after")
        if not isinstance(row, dict):
            if record.value_schema is None:
                return None
            raise ValueError(f"the change event with the operation {event['op']} has no row")
        value = row | {CDC_STRUCT: self._cdc(record, event, operation)}
        if record.value_schema is None:
            return replace(record, value=value)
        return replace(
            record, value=value, value_schema=self._schema(record.value_schema, record.key_schema, operation)
        )

    def _cdc(self, record: Record, event: Fields, operation: str) -> Fields:
        source = event["source"]
        database = source.get("schema", source.get("db"))
        table = source.get("table")
        if database is None or table is None:
            raise ValueError("the source of the change event names no table")
        has_schema = record.value_schema is not None
        time: Any = event.get("ts_ms")
        if has_schema and time is None:
            raise ValueError("the change event has no ts_ms")
        cdc = {
            "op": operation,
            "ts": timestamp_of(time) if has_schema else time,
            "source": f"{database}.{table}",
            "target": self._pattern.replace("{db}", str(database)).replace("{table}", str(table)),
        }
        if isinstance(record, SinkRecord):
            cdc["offset"] = record.offset
        has_key = record.key_schema is not None if has_schema else isinstance(record.key, dict)
        if has_key:
            cdc["key"] = record.key
        return cdc


def _row_schema(envelope: DataType, key: DataType | None, operation: str) -> DataType:
    row = field_type(envelope, "before" if operation == "D" else "after")
    cdc = DataType("struct", fields=_CDC_FIELDS if key is None else (*_CDC_FIELDS, Field("key", key)))
    columns = () if operation == TRUNCATE else row.fields
    return rebuilt(row, [*columns, Field(CDC_STRUCT, cdc)])
