"""Confluent's converters for Avro, JSON Schema and Protobuf."""

import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote_plus

from ottla.connect.api import DataType, Definition, PermanentError, Setting, Type, Values
from ottla.connect.converters.json_converter import DECIMAL_FORMAT
from ottla.connect.converters.optional_columns import with_optional_columns
from ottla.connect.converters.registry_converter import (
    LENGTH_PREFIXED_BYTES,
    IncompatibleSchemaError,
    RegistryConverter,
    SchemaChoice,
)
from ottla.formats.registry_client import RegisteredSchema, RegistryClientError
from ottla.formats.serializer import Declared
from ottla.formats.types.conversion import Convert, with_defaults
from ottla.formats.types.registered import declare_avro, declare_json, declare_protobuf, declare_registered
from ottla.formats.types.renaming import renamed
from ottla.runtime.logging import get_logger
from ottla.settings.setting import ignored, rejected

log = get_logger(__name__)

_INVALID_NAME: Final = re.compile("is not a valid name|Illegal (initial )?character")
"""How Ottla's and Confluent's registries reject a name in an Avro schema."""
_STRATEGIES: Final = {
    f"io.confluent.kafka.serializers.subject.{name}NameStrategy": subject_name
    for name, subject_name in (("Topic", "topic"), ("Record", "record"), ("TopicRecord", "topic-record"))
}


def _subject_name(strategy: str) -> str:
    for class_name, subject_name in _STRATEGIES.items():
        if strategy in (class_name, class_name.rpartition(".")[2]):
            return subject_name
    raise ValueError(f"unknown strategy {strategy!r}; available: {', '.join(_STRATEGIES)}")


def _strategy(part: str) -> Setting[str]:
    documentation = f"For {part}s: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy."
    return Setting(
        f"{part}.subject.name.strategy", Type.CLASS, documentation, "TopicNameStrategy", validator=_subject_name
    )


def _only(name: str, value: bool, documentation: str) -> Setting[bool]:
    """Return a setting of which only Confluent's default is implemented."""
    return Setting(name, Type.BOOLEAN, documentation, default=value, choices=(str(value).lower(),))


SHARED_SETTINGS: Final = Definition(
    AUTO_REGISTER_SCHEMAS := Setting(
        "auto.register.schemas", Type.BOOLEAN, "Whether new schemas are registered, or must exist.", default=True
    ),
    USE_SCHEMA_ID := Setting(
        "use.schema.id", Type.INT, "Without automatic registration, the schema to write.", default=-1, minimum=-1
    ),
    USE_LATEST_VERSION := Setting(
        "use.latest.version", Type.BOOLEAN, "Without either, whether to write the subject's latest schema.", False
    ),
    NORMALIZE_SCHEMAS := Setting(
        "normalize.schemas", Type.BOOLEAN, "Whether the registry normalizes schemas.", default=False
    ),
    _KEY_STRATEGY := _strategy("key"),
    _VALUE_STRATEGY := _strategy("value"),
    SCRUB_INVALID_NAMES := Setting(
        "scrub.invalid.names", Type.BOOLEAN, "Whether invalid characters in names are replaced.", default=False
    ),
    IGNORE_DEFAULT_FOR_NULLABLES := Setting(
        "ignore.default.for.nullables", Type.BOOLEAN, "If false, a field's default replaces null.", default=True
    ),
    _only("generalized.sum.type.support", False, "Whether unions are structs with a common parameter."),
    *ignored("latest.compatibility.strict, id.compatibility.strict", "each value is checked against the schema"),
    *ignored(
        "schemas.cache.config, schemas.cache.size, max.schemas.per.subject, latest.cache.size, latest.cache.ttl.sec",
        "the cache is not configurable",
    ),
    *rejected("use.latest.with.metadata, context.name.strategy, rule.executors", "remove it"),
)
"""The settings that all three have."""


class ConfluentConverter(RegistryConverter):
    """A converter with ``SHARED_SETTINGS``."""

    def __init__(self, config: Values, *, is_key: bool, length_prefixed_bytes: bool = False) -> None:
        choice = SchemaChoice(
            subject_name=_subject_name(config[_KEY_STRATEGY if is_key else _VALUE_STRATEGY]),
            register=config[AUTO_REGISTER_SCHEMAS],
            schema_id=None if config[USE_SCHEMA_ID] < 0 else config[USE_SCHEMA_ID],
            latest=config[USE_LATEST_VERSION],
            normalize=config[NORMALIZE_SCHEMAS],
        )
        if choice.register and (choice.latest or choice.schema_id is not None):
            name = "use.latest.version" if choice.latest else "use.schema.id"
            config.warnings.append(f"{name} has no effect: it needs auto.register.schemas=false")
        super().__init__(config.others, choice, is_key=is_key, length_prefixed_bytes=length_prefixed_bytes)
        self.config = config
        self.replaces_nulls: bool = not config[IGNORE_DEFAULT_FOR_NULLABLES]

    def prepare(self, schema: DataType) -> tuple[DataType, Convert | None]:
        fill = with_defaults(schema) if self.replaces_nulls else None
        if not self.config[SCRUB_INVALID_NAMES]:
            return schema, fill
        scrubbed, rename = renamed(schema, _scrubbed, lambda name: ".".join(map(_scrubbed, name.split("."))))
        return scrubbed, rename if fill is None else lambda value: rename(fill(value))


def _scrubbed(name: str) -> str:
    encoded = quote_plus(name, safe="*")
    return re.sub(r"\W", "_", encoded if re.match(r"[A-Za-z_]", encoded) else f"x{encoded}")


class AvroConverter(ConfluentConverter):
    """Avro, with Connect's names, versions and parameters as `connect.*` properties."""

    kind = "AVRO"
    settings = Definition(
        *SHARED_SETTINGS,
        CONNECT_META_DATA := Setting(
            "connect.meta.data", Type.BOOLEAN, "Whether schemas have these properties.", default=True
        ),
        LENGTH_PREFIXED_BYTES,
        *ignored("enhanced.avro.schema.support", "enums and the names of records are always kept"),
        *ignored("allow.optional.map.keys", "such maps are always arrays of entries"),
        *ignored("flatten.singleton.unions", "they are always flattened"),
        *ignored(
            "avro.remove.java.properties, avro.use.logical.type.converters, avro.reflection.allow.null, "
            "specific.avro.reader, schema.reflection",
            "it concerns Java's classes",
        ),
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        super().__init__(config, is_key=is_key, length_prefixed_bytes=config[LENGTH_PREFIXED_BYTES])

    def declare(self, schema: DataType, registered: RegisteredSchema | None) -> Declared:
        if registered is not None:
            return declare_registered(schema, registered)
        return declare_avro(schema, connect=self.config[self.CONNECT_META_DATA])

    def _compile_writer(self, topic: str, schema: DataType) -> Callable[[Any], bytes | None]:
        try:
            return super()._compile_writer(topic, schema)
        except IncompatibleSchemaError as error:
            relaxed = with_optional_columns(schema)
            if relaxed == schema:
                raise
            writer = super()._compile_writer(topic, relaxed)
            log.warning(
                "the registry accepts these rows only with optional columns", topic=topic, error=error.__cause__
            )
            return writer
        except RegistryClientError as error:
            if not _INVALID_NAME.search(str(error)):
                raise
            remedy = f"{self._part}.converter.scrub.invalid.names=true replaces such characters"
            raise PermanentError(f"{error}; {remedy}") from None


class JsonSchemaConverter(ConfluentConverter):
    """JSON with a registered JSON Schema."""

    kind = "JSON"
    settings = Definition(
        *SHARED_SETTINGS,
        DECIMAL_FORMAT,
        REPLACE_NULL_WITH_DEFAULT := Setting(
            "replace.null.with.default", Type.BOOLEAN, "Whether a field's default replaces null.", default=False
        ),
        JSON_FAIL_INVALID_SCHEMA := Setting(
            "json.fail.invalid.schema", Type.BOOLEAN, "Whether values are validated when written.", default=False
        ),
        _only("object.additional.properties", True, "Whether objects allow further properties."),
        _only("use.optional.for.nonrequired", False, "Whether properties that are not required are optional."),
        *ignored("json.write.dates.iso8601, json.fail.unknown.properties", "it concerns Java's classes"),
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        super().__init__(config, is_key=is_key)
        self.replaces_nulls |= config[self.REPLACE_NULL_WITH_DEFAULT]

    def declare(self, schema: DataType, registered: RegisteredSchema | None) -> Declared:
        as_numbers = self.config[DECIMAL_FORMAT] == "NUMERIC"
        if registered is None:
            declared = declare_json(schema, decimals_as_numbers=as_numbers)
            if not self.config[self.JSON_FAIL_INVALID_SCHEMA]:
                return declared
            registered = RegisteredSchema(0, self.kind, declared.text)
        return declare_registered(schema, registered, decimals_as_numbers=as_numbers)


class ProtobufConverter(ConfluentConverter):
    """Protobuf with a registered schema."""

    kind = "PROTOBUF"
    settings = Definition(
        *SHARED_SETTINGS,
        OPTIONAL_FOR_NULLABLES := Setting(
            "optional.for.nullables", Type.BOOLEAN, "Whether nullable scalars are `optional` fields.", False
        ),
        WRAPPER_FOR_NULLABLES := Setting(
            "wrapper.for.nullables",
            Type.BOOLEAN,
            "Whether nullable scalars are wrapper messages; `optional.for.nullables` takes precedence. With neither, "
            "null is read back as zero.",
            False,
        ),
        _only("connect.meta.data", True, "Whether schemas have Connect's metadata."),
        _only("int.for.enums", False, "Whether enums are read as their numbers."),
        _only("wrapper.for.raw.primitives", True, "Whether a value that is not a struct is a wrapper message."),
        _only("generate.struct.for.nulls", False, "Whether a message that is not set is read as an empty struct."),
        *ignored("enhanced.protobuf.schema.support", "enums and the names of packages are always kept"),
    )

    def declare(self, schema: DataType, registered: RegisteredSchema | None) -> Declared:
        if registered is not None:
            return declare_registered(schema, registered)
        if self.config[self.OPTIONAL_FOR_NULLABLES]:
            return declare_protobuf(schema, nullables="optional")
        return declare_protobuf(schema, nullables="wrapper" if self.config[self.WRAPPER_FOR_NULLABLES] else "zero")
