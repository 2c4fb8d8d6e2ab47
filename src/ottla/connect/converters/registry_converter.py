"""What the converters with a schema registry have in common: values behind the id of a registered schema."""

from abc import abstractmethod
from collections.abc import Callable, Mapping
from functools import cached_property, lru_cache, partial
from http import HTTPStatus
from typing import Any, ClassVar, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import ConfigError, Converter, DataType, PermanentError, Setting, Type
from ottla.connect.converters.changed_columns import describe_changed_columns, is_same_table
from ottla.connect.converters.key_losses import KeyLoss
from ottla.formats.avro_bytes import with_bytes_form
from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.detection.keys import split_window
from ottla.formats.framing import Headers, Part
from ottla.formats.registry.cache import SchemaCache
from ottla.formats.registry.config import registry_config
from ottla.formats.registry.readers import SchemaReaders, locate
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, RegistryClientError, topic_subject
from ottla.formats.serializer import SUBJECTS, Declared, SchemaSerializer, SerializerOptions, framed_writer
from ottla.formats.types.conversion import Convert
from ottla.formats.types.registered import schema_type, typed_reader
from ottla.settings.errors import InvalidSettingsError

_FULL_NAMES: Final = {"url": "schema.registry.url"}
CACHE_SIZE: Final = 1000
"""The topics and schemas whose readers and writers are kept."""
LENGTH_PREFIXED_BYTES: Final = Setting(
    "length.prefixed.bytes",
    Type.BOOLEAN,
    'Whether the schema `"bytes"` is read and written behind a length, as by Ottla 0.4.0 and earlier.',
    default=False,
)


class IncompatibleSchemaError(PermanentError):
    """The registry has rejected a schema under the compatibility level of its subject."""

    def __init__(self, problem: str, subject: str, *, follows_ddl: bool) -> None:
        remedy = f"if its consumers allow the change, run `ottla schema config {subject} --set NONE`"
        self.explanation = f"{problem}; {remedy}"
        self.follows_ddl = follows_ddl
        """Whether the subject's latest schema is an earlier one of the same captured table."""
        super().__init__(f"{self.explanation}, and restart the task. It resumes after its last commit")


class SchemaChoice(Struct, frozen=True, kw_only=True):
    """Which schema is written: the value's own if it is registered on demand, else the first of the others."""

    subject_name: str = "topic"
    """A key of ``SUBJECTS``."""
    register: bool = True
    schema_id: int | None = None
    latest: bool = False
    normalize: bool = False


class RegistryConverter(Converter):
    """A converter for one ``kind`` of schema. ``Values.others`` has the settings of the registry's client."""

    kind: ClassVar[str]

    def __init__(
        self, registry: Mapping[str, Any], choice: SchemaChoice, *, is_key: bool, length_prefixed_bytes: bool = False
    ) -> None:
        try:
            registry_config(registry)
        except ConfigError as failure:
            errors = failure.errors if isinstance(failure, InvalidSettingsError) else (failure,)
            named = [ConfigError(_FULL_NAMES.get(error.key, error.key), error.reason) for error in errors]
            raise InvalidSettingsError(named) from None
        self._registry_settings = registry
        self._choice = choice
        self._part: Part = "key" if is_key else "value"
        self._schemas = SchemaCache(lambda: self._registry)
        self._length_prefixed_bytes = length_prefixed_bytes
        self._readers = lru_cache(CACHE_SIZE)(self._readers_of)
        self._writer = lru_cache(CACHE_SIZE)(self._compile_writer)

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if value is None:
            return None
        if schema is None:
            raise ValueError(f"a record for {topic} has no schema, which a schema registry needs")
        return self._writer(topic, schema)(value)

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        return (None, None) if data is None else self._readers(topic).read(data)

    def from_record(self, topic: str, data: bytes | None, headers: Headers) -> tuple[Any, DataType | None]:
        """Do as ``from_bytes`` does, for a record whose headers may name the schema."""
        return (None, None) if data is None else self._readers(topic).read_record(self._part, data, headers)

    def key_loss(self, topic: str, data: bytes, headers: Headers) -> KeyLoss | None:
        """Only Avro ignores bytes after a value. Few keys end like a time window, and every session does."""
        if self.kind != "AVRO" or split_window(data, "time") is None:
            return None
        from ottla.formats.avro import is_one_value  # noqa: PLC0415 - only where it is used

        schema_of = partial(self._schemas.load, subject=topic_subject(topic, "key"))
        name, payload, _ = locate("key", data, headers, schema_of)
        return None if is_one_value(schema_of(name), payload) else "window"

    @abstractmethod
    def declare(self, schema: DataType, registered: RegisteredSchema | None) -> Declared:
        """Return the writer of a type's values, with its own schema or a ``registered`` one."""

    def prepare(self, schema: DataType) -> tuple[DataType, Convert | None]:
        """Return the type as it is written, and the conversion of its values."""
        return schema, None

    @cached_property
    def _registry(self) -> RegistryClient:
        """Made on first use, because it opens the files of its TLS settings and validation must not."""
        try:
            return RegistryClient.from_config(self._registry_settings)
        except ValueError as error:
            raise PermanentError(f"{self._part}.converter: {error}") from None

    def _readers_of(self, topic: str) -> SchemaReaders[tuple[Any, DataType]]:
        subject = topic_subject(topic, self._part)
        compile_reader = with_bytes_form(
            with_read_rules(
                partial(typed_reader, name_records=True, versions=lambda: self._registry.versions(subject))
            ),
            length_prefixed=self._length_prefixed_bytes,
            setting=f"{self._part}.converter.{LENGTH_PREFIXED_BYTES.name}=true",
        )
        return SchemaReaders(lambda name: self._schemas.load(name, subject), compile_reader, self.kind)

    def _compile_writer(self, topic: str, schema: DataType) -> Callable[[Any], bytes | None]:
        schema, convert = self.prepare(schema)
        choice, declared = self._choice, self.declare(schema, None)
        subject = SUBJECTS[choice.subject_name](topic, self._part, declared.record)
        if choice.subject_name != "topic" and not declared.record:
            raise PermanentError(
                f"the subject name strategy needs a named record, but {topic} has a {self._part} of {schema}"
            )
        registered = None if choice.register else self._registered(subject)
        if registered is not None:
            declared = self.declare(schema, registered)
        declared = replace(declared, length_prefixed_bytes=self._length_prefixed_bytes)
        if convert is not None:
            encode = declared.encode
            declared = replace(declared, encode=lambda value: encode(convert(value)))
        if registered is not None:
            return framed_writer(declared, registered)
        options = SerializerOptions(subject=subject, register=choice.register, normalize=choice.normalize)
        serializer = SchemaSerializer(self._registry, declared, lambda _: declared, options)
        try:
            return serializer.for_topic(topic, self._part)
        except RegistryClientError as error:
            if error.status != HTTPStatus.CONFLICT:
                raise
            raise self._refusal(subject, declared, error) from error

    def _refusal(self, subject: str, declared: Declared, error: RegistryClientError) -> IncompatibleSchemaError:
        """Both types are read from schemas of this kind, so that they differ only where the registry sees it."""
        cause = None
        follows_ddl = False
        try:
            latest = self._registry.latest(subject)
            registered = schema_type(latest.type, latest.text, latest.references)
            refused = schema_type(self.kind, declared.text, {})
        except RegistryClientError, ValueError:
            pass  # The registry's own error remains.
        else:
            cause = describe_changed_columns(registered, refused)
            follows_ddl = is_same_table(registered, refused)
        problem = str(error) if cause is None else f"{cause}, which the registry refuses: {error}"
        return IncompatibleSchemaError(problem, subject, follows_ddl=follows_ddl)

    def _registered(self, subject: str) -> RegisteredSchema | None:
        if self._choice.schema_id is not None:
            try:
                registered = self._registry.schema(self._choice.schema_id, subject)
            except RegistryClientError as error:
                if not error.missing:
                    raise
                raise PermanentError(f"{self._part}.converter.use.schema.id: {error}") from None
        elif self._choice.latest:
            registered = self._registry.latest(subject)
        else:
            return None
        if registered.type != self.kind:
            raise PermanentError(f"schema {registered.id} for {subject} is of type {registered.type}, not {self.kind}")
        return registered
