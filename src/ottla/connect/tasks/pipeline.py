"""Between the records of a connector and those of Kafka: transforms and converters, under the error policy.

Synchronous, and used in one of the task's threads at a time, because converters call the schema registry.
"""

import time
from collections.abc import Iterable, Sequence
from functools import lru_cache, partial
from typing import Any, Final, Protocol, runtime_checkable

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import ConsumerRecord, ProducerRecord
from ottla.connect.api.connector_settings import check_topic_name
from ottla.connect.api.records import Header, Record, SinkRecord, SourceRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.converters.key_losses import LossyConverter, describe_loss
from ottla.connect.converters.registry_converter import IncompatibleSchemaError
from ottla.connect.tasks.error_policy import ErrorPolicy, Failure, Stage, record_bytes
from ottla.formats.framing import HEADERS, Headers, Part, schema_header
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import DataType
from ottla.formats.values.json_numbers import encode_json
from ottla.services.errors import describe, is_bad_record
from ottla.wire.conditions import is_erasure

MAGIC_BYTE: Final = b"\x00"
"""The first byte of the Schema Registry wire format."""
REGISTRY_CONVERTERS: Final = ("AvroConverter", "JsonSchemaConverter", "ProtobufConverter")
_AHEAD_TURN_RECORDS: Final = 100
_TOPICS_CACHED: Final = 1000
_STAGES: Final[dict[str, Stage]] = {"key": "KEY_CONVERTER", "value": "VALUE_CONVERTER", "header": "HEADER_CONVERTER"}


class Outgoing(Struct, frozen=True, gc=False):
    """A source's record after its transforms, and after its converters."""

    record: SourceRecord
    serialized: ProducerRecord


class _ConvertedHeaders(Struct, frozen=True, kw_only=True, gc=False):
    """The headers of one record in both forms. The next record often has the same, as all change events do."""

    topic: str
    values: tuple[Header, ...]
    serialized: Headers


@runtime_checkable
class _RecordConverter(Protocol):
    """A converter with a schema registry. The header that names a schema belongs to the bytes that it converts."""

    def from_record(self, topic: str, data: bytes | None, headers: Headers) -> tuple[Any, DataType | None]: ...


class _StageError(Exception):
    """One stage has failed for one record. ``__cause__`` is its exception; the message continues "the record"."""

    def __init__(self, stage: Stage, class_name: str, message: str) -> None:
        super().__init__(message)
        self.stage: Stage = stage
        self.class_name = class_name

    @property
    def error(self) -> Exception:
        """The exception of the stage. Raises it if it is not the record's fault."""
        assert isinstance(self.__cause__, Exception)
        self.raise_outage()
        return self.__cause__

    def raise_outage(self) -> None:
        """Raise the exception of the stage if it is not the record's fault."""
        assert self.__cause__ is not None
        if not is_bad_record(self.__cause__):
            raise self.__cause__ from self.__cause__.__cause__


class Pipeline:
    """The transforms and converters of one task."""

    def __init__(self, config: ConnectorConfig, policy: ErrorPolicy) -> None:
        self.config = config
        self._policy = policy
        self.has_transforms = bool(config.transforms)
        self.skips_bad_records = policy.tolerant
        self._key, self._value, self._header = (config.converters[part].converter() for part in _STAGES)
        self._read_key = self._key.from_record if isinstance(self._key, _RecordConverter) else None
        self._read_value = self._value.from_record if isinstance(self._value, _RecordConverter) else None
        self.uses_registry = self._read_key is not None or self._read_value is not None
        readers: dict[Part, object] = {"key": self._read_key, "value": self._read_value}
        self._schema_headers = {HEADERS[part] for part, read in readers.items() if read is not None}
        """The headers that do not pass the converters: they would name the schema of other bytes."""
        self._key_loss = self._key.key_loss if isinstance(self._key, LossyConverter) else None
        # A sink need not inherit the defaults of its protocol.
        key_use = getattr(config.connector, "key_use", lambda _config, _topic: "ignored")
        self._key_use = lru_cache(_TOPICS_CACHED)(partial(key_use, config.values))
        erasure_use = getattr(config.connector, "erasure_use", lambda _config, _topic: "deletes")
        self._erasure_use = partial(erasure_use, config.values)
        self._valid_topics: set[str] = set()
        self._last_written = _ConvertedHeaders(topic="", values=(), serialized=())
        self._last_read = self._last_written

    def outgoing(self, records: Iterable[SourceRecord]) -> list[Outgoing]:
        """Return what to produce for a source's records, without those that are dropped."""
        converted = []
        for record in records:
            try:
                if (transformed := self._transform(record)) is not None:
                    converted.append(Outgoing(transformed, self._serialize(transformed)))
            except _StageError as failed:
                self._policy.handle(_source_failure(record, failed))
        return converted

    def incoming(self, records: "Sequence[ConsumerRecord[bytes, bytes]]") -> tuple[list[SinkRecord], int]:
        """Return the records for a sink, and how many of the given ones they cover.

        That is fewer than all before a bad record that is not tolerated: the error is only raised when it is the first,
        so that the sink writes and commits all before it.
        """
        converted = []
        for count, record in enumerate(records):
            try:
                if (transformed := self._for_sink(record)) is not None:
                    converted.append(transformed)
            except _StageError as failed:
                failure = Failure.of_consumed(record, failed.stage, failed.class_name, failed.error, str(failed))
                if count and not self._policy.tolerant:
                    return converted, count
                self._policy.handle(failure)
        return converted, len(records)

    def incoming_ahead(self, records: "Sequence[ConsumerRecord[bytes, bytes]]") -> list[SinkRecord] | None:
        """Like ``incoming``, while the sink writes earlier records. Return None at any error, without handling it."""
        converted = []
        try:
            for count, record in enumerate(records):
                if count % _AHEAD_TURN_RECORDS == 0:
                    time.sleep(0)  # The sink's thread gets the GIL first: the other system is waiting for it.
                if (transformed := self._for_sink(record)) is not None:
                    converted.append(transformed)
        except _StageError:
            return None
        return converted

    def transformed(self, record: SourceRecord) -> SourceRecord | None:
        """Apply only the transforms, without the error policy. Raises ``ValueError`` for a bad record."""
        try:
            return self._transform(record)
        except _StageError as failed:
            raise ValueError(f"it {failed}") from failed.error

    def destination(self, record: SourceRecord) -> str | None:
        """Return the topic that ``outgoing`` would write a record to, if any."""
        try:
            transformed = self._transform(record)
            if transformed is not None and self.skips_bad_records:
                self._serialize(transformed)
        except _StageError as failed:
            failed.raise_outage()
            return None
        return None if transformed is None else transformed.topic

    def refusal(self, record: SourceRecord) -> str | None:
        """Return why the registry refuses a table's new schema. Any other error is left to ``outgoing``."""
        try:
            if (transformed := self._transform(record)) is not None:
                self._serialize(transformed)
        except _StageError as failed:
            if isinstance(error := failed.__cause__, IncompatibleSchemaError) and error.follows_ddl:
                return error.explanation
        return None

    def decode(self, record: "ConsumerRecord[bytes, bytes]") -> SinkRecord:
        """Apply only the converters, without the error policy. Raises ``ValueError`` for a bad record."""
        try:
            return self._deserialize(record)
        except _StageError as failed:
            raise ValueError(f"it {failed}") from failed.error

    def _for_sink(self, consumed: "ConsumerRecord[bytes, bytes]") -> SinkRecord | None:
        if consumed.value is None and is_erasure(consumed.value, consumed.headers):
            return self._erasure_for_sink(consumed)
        converted = self._deserialize(consumed)
        record = self._transform(converted)
        if record is None or consumed.key is None or self._key_loss is None:
            return record
        use = self._key_use(record.topic)
        if use == "ignored":
            return record
        loss = self._key_loss(consumed.topic, consumed.key, consumed.headers)
        if loss is None:
            return record
        is_bad = loss == "window" and use == "identity"
        if (is_bad or self._policy.warning is None) and not self._replaces_key(converted, record):
            reason = describe_loss(loss, consumed.key)
            if is_bad:
                class_name = self.config.converters["key"].class_name
                message = f"has a key that is not converted in full: {reason}"
                raise _StageError("KEY_CONVERTER", class_name, message) from ValueError(reason)
            self._policy.warning = f"{consumed.topic} has a key that is not converted in full: {reason}"
        return record

    def _erasure_for_sink(self, consumed: "ConsumerRecord[bytes, bytes]") -> SinkRecord | None:
        """Return the tombstone of an erased key if the sink can use it. It is never a bad record."""
        try:
            record = self._transform(self._deserialize(consumed))
        except _StageError as failed:
            failed.raise_outage()
            record = None
        # A transform may have dropped the tombstone, or have taken its key from the missing value.
        use = "none" if record is None or record.key is None else self._erasure_use(record.topic)
        if use != "deletes" or (record is not None and record.value is not None):
            self._policy.record_unapplied_erasure(consumed)
        return None if use == "none" else record

    def _replaces_key(self, converted: SinkRecord, transformed: SinkRecord) -> bool:
        """Return True if the transforms make the same key without the record's own, as ``ValueToKey`` does."""
        try:
            keyless = self._transform(replace(converted, key=None))
        except _StageError:
            return False
        return keyless is not None and keyless.key == transformed.key

    def _transform[Record: (SourceRecord, SinkRecord)](self, record: Record) -> Record | None:
        for stage in self.config.transforms:
            try:
                record = stage.apply(record)
            except Exception as error:
                cause = error if isinstance(error, ValueError | TypeError) else describe(error)
                message = f"cannot be transformed by {stage.alias} ({stage.class_name.rpartition('.')[2]}): {cause}"
                raise _StageError("TRANSFORMATION", stage.class_name, message) from error
            if record is None:
                return None
        return record

    def _serialize(self, record: SourceRecord) -> ProducerRecord:
        topic, part = record.topic, "key"
        partition = record.partition
        key: bytes | None
        try:
            if record.stored_key is not None:
                partition, key = record.stored_key
            else:
                key = None if record.key is None else self._key.to_bytes(topic, record.key, record.key_schema)
            part = "value"
            value = self._value.to_bytes(topic, record.value, record.value_schema)
            part = "header"
            headers = self._serialize_headers(topic, record.headers) if record.headers else ()
        except Exception as error:
            raise self._conversion_error(part, error) from error
        if self._policy.tolerant:
            self._check_producible(topic, record_bytes(key, value, headers))
        return ProducerRecord(topic, value, key, partition, headers, record.timestamp_ms)

    def _serialize_headers(self, topic: str, headers: tuple[Header, ...]) -> Headers:
        if headers is not self._last_written.values or topic != self._last_written.topic:
            serialized = tuple(
                (name, self._header.to_bytes(topic, value, schema))
                for name, value, schema in headers
                if name not in self._schema_headers
            )
            self._last_written = _ConvertedHeaders(topic=topic, values=headers, serialized=serialized)
        return self._last_written.serialized

    def _check_producible(self, topic: str, size: int) -> None:
        """Find what the producer would reject, because that would abort the whole transaction."""
        try:
            if topic not in self._valid_topics:
                check_topic_name(topic)
                self._valid_topics.add(topic)
            if size > self._policy.record_bytes_max:
                raise ValueError(f"its {size} bytes exceed max.request.size ({self._policy.record_bytes_max})")
        except ValueError as error:
            raise _StageError("KAFKA_PRODUCE", "Producer", f"cannot be produced: {error}") from error

    def _deserialize(self, record: "ConsumerRecord[bytes, bytes]") -> SinkRecord:
        topic, part = record.topic, "key"
        try:
            if record.headers and self._read_key is not None:
                key, key_schema = self._read_key(topic, record.key, record.headers)
            else:
                key, key_schema = self._key.from_bytes(topic, record.key)
            part = "value"
            if record.headers and self._read_value is not None:
                value, value_schema = self._read_value(topic, record.value, record.headers)
            else:
                value, value_schema = self._value.from_bytes(topic, record.value)
            part = "header"
            headers = self._deserialize_headers(topic, record.headers) if record.headers else ()
        except Exception as error:
            raise self._conversion_error(part, error, getattr(record, part, None), record.headers) from error
        return SinkRecord(
            topic=topic,
            value=value,
            value_schema=value_schema,
            key=key,
            key_schema=key_schema,
            headers=headers,
            timestamp_ms=record.timestamp if record.timestamp >= 0 else None,
            partition=record.partition,
            offset=record.offset,
            original=record,
            original_value=value,
        )

    def _deserialize_headers(self, topic: str, headers: Headers) -> tuple[Header, ...]:
        if headers != self._last_read.serialized or topic != self._last_read.topic:
            values = tuple(
                Header(name, *self._header.from_bytes(topic, data))
                for name, data in headers
                if name not in self._schema_headers
            )
            self._last_read = _ConvertedHeaders(topic=topic, values=values, serialized=headers)
        return self._last_read.values

    def _conversion_error(
        self, part: str, error: Exception, data: bytes | None = None, headers: Headers = ()
    ) -> _StageError:
        class_name = self.config.converters[part].class_name
        name = class_name.rpartition(".")[2]
        message = f"has a {part} that {name} cannot convert: {error}"
        has_schema_header = schema_header("key" if part == "key" else "value", headers) is not None
        if data is not None and (data.startswith(MAGIC_BYTE) or has_schema_header) and name not in REGISTRY_CONVERTERS:
            choices = " or ".join(REGISTRY_CONVERTERS)
            message += f". It appears to be in the Schema Registry wire format: try {part}.converter={choices}"
        elif data is not None and name != "StringConverter" and part == "key":
            message += ". For keys that are plain text, set key.converter=StringConverter"
        return _StageError(_STAGES[part], class_name, message)


def _source_failure(record: SourceRecord, failed: _StageError) -> Failure:
    """Return the failure of a source's record. Its dead letter is plain JSON, because the converter may be at fault."""
    origin = "" if record.source_offset is None else f" with source offset {dict(record.source_offset)}"
    return Failure(
        stage=failed.stage,
        class_name=failed.class_name,
        error=failed.error,
        summary=f"a record for {record.topic}{origin} {failed}",
        position={"topic": record.topic, **(record.source_partition or {}), **(record.source_offset or {})},
        key=_plain_json(record.key),
        value=_plain_json(record.value),
    )


def _plain_json(value: object) -> bytes | None:
    try:
        return None if value is None else encode_json(schemaless_json(value))
    except ValueError, TypeError, OverflowError:
        return repr(value).encode()
