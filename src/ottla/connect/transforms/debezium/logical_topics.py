"""ToLogicalTopicRouter: the events of several tables, such as shards, in one topic."""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import ClassVar

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.debezium.envelopes import NAME_ADJUSTMENTS, is_envelope
from ottla.connect.transforms.parts import CACHE_SIZE, fields_reader, rebuilt, text
from ottla.connect.transforms.routers import renamer
from ottla.formats.java.regex import Regex
from ottla.formats.types.name_adjustment import adjusted_schema_name
from ottla.settings.setting import ignored


class ToLogicalTopicRouter(Transform):
    """Renames topics and their schemas, and adds the original topic to the key so that keys stay unique."""

    settings = Definition(
        TOPIC_REGEX := Setting(
            "topic.regex", Type.STRING, "A Java regular expression.", required=True, validator=Regex
        ),
        TOPIC_REPLACEMENT := Setting(
            "topic.replacement", Type.STRING, "The new topic, with `$1` for a group.", required=True
        ),
        KEY_ENFORCE_UNIQUENESS := Setting(
            "key.enforce.uniqueness", Type.BOOLEAN, "Whether a field is added to the key.", default=True
        ),
        KEY_FIELD_NAME := Setting("key.field.name", Type.STRING, "The name of that field.", "__dbz__sourceIdentifier"),
        KEY_FIELD_REGEX := Setting(
            "key.field.regex", Type.STRING, "Derives its value from the original topic.", validator=Regex
        ),
        KEY_FIELD_REPLACEMENT := Setting(
            "key.field.replacement", Type.STRING, "The replacement for `key.field.regex`."
        ),
        SCHEMA_NAME_ADJUSTMENT_MODE := Setting(
            "schema.name.adjustment.mode",
            Type.STRING,
            "How characters that Avro does not allow in names are replaced.",
            default="none",
            choices=NAME_ADJUSTMENTS,
        ),
        *ignored("logical.destination.cache.size, logical.table.cache.size", "the cache is not configurable"),
    )
    default_key_field: ClassVar[str] = "__dbz__sourceIdentifier"

    def __init__(self, config: Values) -> None:
        if text(config, self.KEY_FIELD_REGEX) and not text(config, self.KEY_FIELD_REPLACEMENT):
            raise config.error(self.KEY_FIELD_REPLACEMENT, "this setting is missing: key.field.regex needs it")
        self._topic = renamer(config, self.TOPIC_REGEX, self.TOPIC_REPLACEMENT)
        self._identifier: Callable[[str], str | None] = str
        if text(config, self.KEY_FIELD_REGEX):
            self._identifier = renamer(config, self.KEY_FIELD_REGEX, self.KEY_FIELD_REPLACEMENT)
        key_field = text(config, self.KEY_FIELD_NAME) if self.KEY_FIELD_NAME in config else self.default_key_field
        self._key_field = key_field if config[self.KEY_ENFORCE_UNIQUENESS] else None
        self._adjusted = partial(adjusted_schema_name, mode=config[self.SCHEMA_NAME_ADJUSTMENT_MODE])
        self._key_schema = lru_cache(CACHE_SIZE)(self._compile_key)
        self._value_schema = lru_cache(CACHE_SIZE)(self._compile_value)
        self._read = fields_reader(None, with_defaults=False)

    def __call__(self, record: Record) -> Record:
        if not (topic := self._topic(record.topic)):
            return record
        key, key_schema, value_schema = record.key, None, record.value_schema
        if key is not None:
            key, key_schema = self._read(key), record.key_schema and self._key_schema(record.key_schema, topic)
            if self._key_field is not None:
                identifier = self._identifier(record.topic)
                key = key | {self._key_field: record.topic if identifier is None else identifier}
        if record.value is not None and is_envelope(value_schema):
            value_schema = self._value_schema(value_schema, topic)
        return replace(record, topic=topic, key=key, key_schema=key_schema, value_schema=value_schema)

    def _compile_key(self, key: DataType, topic: str) -> DataType:
        added = [] if self._key_field is None else [Field(self._key_field, DataType("string"))]
        return replace(rebuilt(key, [*key.fields, *added]), optional=key.optional, name=self._adjusted(f"{topic}.Key"))

    def _compile_value(self, envelope: DataType, topic: str) -> DataType:
        row_name = self._adjusted(f"{topic}.Value")
        fields = [
            replace(field, type=replace(field.type, name=row_name)) if field.name in ("before", "after") else field
            for field in envelope.fields
        ]
        return replace(envelope, fields=tuple(fields), name=self._adjusted(f"{topic}.Envelope"))


class ByLogicalTableRouter(ToLogicalTopicRouter):
    """The older name of ToLogicalTopicRouter. Its default `key.field.name` is `__dbz__physicalTableIdentifier`."""

    default_key_field = "__dbz__physicalTableIdentifier"
