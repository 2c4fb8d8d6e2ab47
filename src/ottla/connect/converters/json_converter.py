"""Apache Kafka's JsonConverter: JSON, in an envelope with its schema unless ``schemas.enable`` is false."""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final

import msgspec

from ottla.connect.api import Converter, Definition, Setting, Type, Values
from ottla.formats.types.connect_json import from_envelope_schema, to_envelope_schema
from ottla.formats.types.conversion import Convert, expect, nullable, with_defaults
from ottla.formats.types.json_values import JsonStyle, json_reader, json_writer, schemaless_json
from ottla.formats.types.model import DataType
from ottla.formats.values.json_numbers import decode_json, encode_decimals, encode_json
from ottla.settings.setting import ignored

SCHEMAS_MAX: Final = 1_000
"""Schemas whose conversions are kept, in each direction."""
DECIMAL_FORMAT: Final = Setting(
    "decimal.format", Type.STRING, "How decimals are written.", default="BASE64", choices=("BASE64", "NUMERIC")
)
_NULL: Final = msgspec.Raw(b"null")
_split_envelope: Final = msgspec.json.Decoder(dict[str, msgspec.Raw] | None).decode


class JsonCodec:
    """With ``replace_nulls``, a null in a field that has a default becomes that default."""

    def __init__(self, *, schemas: bool, decimals_as_numbers: bool = False, replace_nulls: bool = False) -> None:
        self.has_schemas = schemas
        self._replace_nulls = replace_nulls
        self._style = JsonStyle(decimals_as_numbers=decimals_as_numbers, entries_as_pairs=True)
        self._encode = encode_decimals if decimals_as_numbers else encode_json
        self._writer = lru_cache(SCHEMAS_MAX)(self._compile_writer)
        self._reader = lru_cache(SCHEMAS_MAX)(self._compile_reader)

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        del topic
        if value is None and schema is None:
            return None
        text, write = (_NULL, schemaless_json) if schema is None else self._writer(schema)
        return self._encode({"schema": text, "payload": write(value)} if self.has_schemas else write(value))

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        if data is None:
            return None, None
        if not self.has_schemas:
            return decode_json(data), None
        try:
            envelope = _split_envelope(data)
        except msgspec.ValidationError:
            decode_json(data)  # Text that is not valid JSON is reported as that.
            envelope = {}
        if envelope is None:
            return None, None
        if envelope.keys() != {"schema", "payload"}:
            raise ValueError(
                f"the JSON in {topic} is not an envelope with schema and payload: set schemas.enable=false"
            )
        read, schema = self._reader(bytes(envelope["schema"]))
        return read(decode_json(bytes(envelope["payload"]))), schema

    def payload_encoder(self, schema: DataType) -> Callable[[Any], bytes]:
        """Return the function that writes the values of a schema without the envelope."""
        _, write = self._writer(schema)
        encode = self._encode
        return lambda value: encode(write(value))

    def _compile_writer(self, schema: DataType) -> tuple[msgspec.Raw, Convert]:
        text = msgspec.Raw(self._encode(to_envelope_schema(schema, self._style))) if self.has_schemas else _NULL
        write = json_writer(schema, self._style)
        return text, _chain(with_defaults(schema), write) if self._replace_nulls else write

    def _compile_reader(self, text: bytes) -> tuple[Convert, DataType | None]:
        schema = from_envelope_schema(decode_json(text))
        read = json_reader(schema)
        if schema.kind == "struct":
            read = _chain(
                read, nullable(partial(_with_all_fields, dict.fromkeys(field.name for field in schema.fields)))
            )
        if self._replace_nulls:
            read = _chain(read, with_defaults(schema))
        return read, None if schema.kind == "any" else schema


class JsonConverter(JsonCodec, Converter):
    """JSON, by default in an envelope with its schema."""

    settings = Definition(
        SCHEMAS_ENABLE := Setting(
            "schemas.enable", Type.BOOLEAN, "Whether each value has a `schema` and `payload` envelope.", True
        ),
        SCHEMA_CONTENT := Setting(
            "schema.content", Type.STRING, "For sinks: the schema of values that have no envelope."
        ),
        DECIMAL_FORMAT,
        REPLACE_NULL_WITH_DEFAULT := Setting(
            "replace.null.with.default", Type.BOOLEAN, "Whether a field's default replaces null.", default=False
        ),
        *ignored("schemas.cache.size", "the cache is not configurable"),
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        super().__init__(
            schemas=config[self.SCHEMAS_ENABLE],
            decimals_as_numbers=config[DECIMAL_FORMAT] == "NUMERIC",
            replace_nulls=config[self.REPLACE_NULL_WITH_DEFAULT],
        )
        self._fixed: tuple[Convert, DataType | None] | None = None
        if (content := (config[self.SCHEMA_CONTENT] or "").strip()) and not config[self.SCHEMAS_ENABLE]:
            config.warnings.append("schema.content has no effect: it needs schemas.enable=true")
        elif content:
            try:
                self._fixed = self._reader(content.encode())
            except ValueError as error:
                raise config.error(self.SCHEMA_CONTENT, f"it is not a valid schema: {error}") from None

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        if self._fixed is None or data is None:
            return super().from_bytes(topic, data)
        read, schema = self._fixed
        return read(decode_json(data)), schema


def _with_all_fields(nulls: dict[str, None], value: Any) -> Any:
    return value if expect(value, dict).keys() >= nulls.keys() else nulls | value


def _chain(first: Convert, second: Convert) -> Convert:
    return lambda value: second(first(value))
