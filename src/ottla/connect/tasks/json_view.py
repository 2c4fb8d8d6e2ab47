"""Implements ``JsonView``: keys and values of any converter as JSON, in the way in which JsonConverter writes them."""

from collections.abc import Callable, Hashable
from functools import lru_cache
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.connect.api import DataType
from ottla.connect.api.output import StoredRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.converters.confluent import AUTO_REGISTER_SCHEMAS, ConfluentConverter
from ottla.connect.converters.construction import ConverterConfig
from ottla.connect.converters.json_converter import SCHEMAS_MAX, JsonCodec, JsonConverter
from ottla.connect.converters.registry_converter import RegistryConverter
from ottla.formats.framing import Headers, Part
from ottla.formats.registry_client import RegistryClientError
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.values.json_numbers import encode_json
from ottla.services.errors import is_bad_record

_ONLY_LOOKS_UP: Final = {"auto.register.schemas": "false", "use.latest.version": "false", "use.schema.id": "-1"}
_DECIMAL: Final = b"org.apache.kafka.connect.data.Decimal"


class _WithSchema(Struct, gc=False):
    schema: msgspec.Raw
    payload: msgspec.Raw


_decode_with_schema: Final = msgspec.json.Decoder(_WithSchema).decode


class ConverterView:
    """The converter for a connector's keys or values. It never registers a schema."""

    def __init__(self, config: ConnectorConfig, part: Part) -> None:
        self._is_key = part == "key"
        self._converter = converter = config.converters[part].converter()
        self._is_json = isinstance(converter, JsonConverter)
        # In Base64, 1.5 and 0.15 are the same. Values come with their schema, but a key has to stand for itself.
        self._json = JsonCodec(schemas=False, decimals_as_numbers=self._is_key)
        self._has_schemas = isinstance(converter, JsonConverter) and converter.has_schemas
        if isinstance(converter, JsonConverter) and not (self._is_key and self._has_schemas):
            self._json = converter
        self.encoder: Callable[[DataType], Callable[[Any], bytes]] = lru_cache(SCHEMAS_MAX)(self._json.payload_encoder)
        # Of the converters with a registry, only Confluent's can be kept from registering a schema.
        self._has_round_trip = isinstance(converter, ConfluentConverter) or not isinstance(converter, RegistryConverter)
        self._unregistered: set[tuple[str, DataType | None]] = set()
        if isinstance(converter, ConfluentConverter) and converter.config[AUTO_REGISTER_SCHEMAS]:
            prefix = f"{part}.converter"
            settings = {**config.text, **{f"{prefix}.{name}": value for name, value in _ONLY_LOOKS_UP.items()}}
            self._converter = ConverterConfig(settings, prefix, is_key=self._is_key, stored=True).converter()
        self._schema = b""
        self._prefix = b""
        """How JsonConverter begins a value with the latest schema, which is most of a change event's bytes."""
        self._from_record = getattr(self._converter, "from_record", None)

    def read(self, stored: StoredRecord) -> tuple[bytes | None, Hashable]:
        try:
            return self._parse(stored.topic, stored.key if self._is_key else stored.value, stored.headers)
        except Exception as error:
            raise _as_value_error(error) from error

    def written(self, topic: str, value: Any, schema: DataType | None) -> tuple[bytes | None, Hashable]:
        try:
            data = self._serialize(topic, value, schema)
            return self._encode(value, schema) if data is None else self._parse(topic, data, ())
        except Exception as error:
            raise _as_value_error(error) from error

    def schema_as_read(self, topic: str, value: Any, schema: DataType | None) -> DataType | None:
        try:
            data = self._serialize(topic, value, schema)
            return schema if data is None else self._converter.from_bytes(topic, data)[1]
        except Exception as error:
            raise _as_value_error(error) from error

    def _serialize(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        """Return None for null, and if the converter would have to register the schema."""
        if not self._has_round_trip or (topic, schema) in self._unregistered:
            return None
        try:
            return self._converter.to_bytes(topic, value, schema)
        except RegistryClientError as error:
            if not error.missing:
                raise
            self._unregistered.add((topic, schema))
            return None

    def _parse(self, topic: str, data: bytes | None, headers: Headers) -> tuple[bytes | None, Hashable]:
        if data is None or (self._is_json and not self._has_schemas):
            return data, None
        if self._prefix and data.startswith(self._prefix) and data.endswith(b"}"):
            return data[len(self._prefix) : -1], self._schema
        if self._is_json and not (self._is_key and _DECIMAL in data):
            parts = _decode_with_schema(data)
            self._schema = bytes(parts.schema)
            self._prefix = b"" if self._is_key else b'{"schema":%b,"payload":' % self._schema
            return bytes(parts.payload), self._schema
        if self._from_record is not None and headers:
            return self._encode(*self._from_record(topic, data, headers))
        return self._encode(*self._converter.from_bytes(topic, data))

    def _encode(self, value: Any, schema: DataType | None) -> tuple[bytes | None, Hashable]:
        if value is None:
            return None, schema
        return encode_json(schemaless_json(value)) if schema is None else self.encoder(schema)(value), schema


def _as_value_error(error: Exception) -> ValueError:
    """Raises the error itself if it is not the record's fault, as when the registry is down."""
    if not is_bad_record(error):
        raise error
    return ValueError(str(error))
