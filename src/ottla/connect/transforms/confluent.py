"""Confluent's transforms, as its documentation describes them."""

import logging
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.json_path import Select, json_path
from ottla.connect.transforms.parts import Compiled, PartTransform, fields_reader, text
from ottla.connect.transforms.routers import with_dated_topic
from ottla.formats.java.datetimes.simple_format import SimpleDateFormat
from ottla.formats.types.connect_text import to_text
from ottla.formats.types.conversion import nullable, unchanged

logger: Final = logging.getLogger(__name__)


class Drop(PartTransform):
    """Sets the key or the value to null."""

    settings = Definition(
        SCHEMA_BEHAVIOR := Setting(
            "schema.behavior",
            Type.STRING,
            "Whether the schema is removed, kept, required to be optional, or made optional.",
            default="nullify",
            choices=("nullify", "retain", "validate", "force_optional"),
        )
    )
    skips_null = False

    def compile(self, schema: DataType | None) -> Compiled:
        behavior = self.config[self.SCHEMA_BEHAVIOR]
        if schema is None or behavior == "nullify":
            return None, lambda _: None
        if behavior == "validate" and not schema.optional:
            raise ValueError("the schema is not optional, which schema.behavior=validate requires")
        return replace(schema, optional=schema.optional or behavior == "force_optional"), lambda _: None


class ExtractTopic(PartTransform):
    """Takes the topic from the key, the value or one of their fields. `ExtractTopic$Header` takes it from a header."""

    settings = Definition(
        FIELD := Setting("field", Type.STRING, "The field or the header; by default the whole key or value."),
        FIELD_FORMAT := Setting(
            "field.format", Type.STRING, "How `field` is read.", default="PLAIN", choices=("PLAIN", "JSON_PATH")
        ),
        SKIP_MISSING_OR_NULL := Setting(
            "skip.missing.or.null", Type.BOOLEAN, "Whether the topic stays if there is no new one.", default=False
        ),
    )

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        self._field = text(config, self.FIELD)
        self._select: Select | None = None
        if config[self.FIELD_FORMAT] == "JSON_PATH":
            try:
                self._select = json_path(self._field)
            except ValueError as error:
                raise config.error(self.FIELD, str(error)) from None

    def __call__(self, record: Record) -> Record:
        topic = self.topic(record)
        if topic is None and self.config[self.SKIP_MISSING_OR_NULL]:
            return record
        if topic is None or isinstance(topic, dict | list):
            raise ValueError(f"{self._field or 'the data'} is {'missing or null' if topic is None else 'not a scalar'}")
        return replace(record, topic=to_text(topic))

    def topic(self, record: Record) -> Any:
        value, schema = self.part(record)
        return self.compiled(schema)[1](value)

    def compile(self, schema: DataType | None) -> Compiled:
        if (select := self._select) is not None:
            return schema, lambda value: next(iter(select(value)), None)
        if not self._field:
            return schema, unchanged
        read = fields_reader(schema, with_defaults=True)
        return schema, nullable(lambda value: read(value).get(self._field))


class ExtractTopicFromHeader(ExtractTopic):
    """Takes the topic from the last header with a name."""

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        if not self._field:
            raise config.error(self.FIELD, "this setting is missing")

    def topic(self, record: Record) -> Any:
        headers = {header.name: header.value for header in record.headers}
        value = self.compiled(None)[1](headers)
        return value.decode() if isinstance(value, bytes) else value


class Filter(PartTransform):
    """Keeps or drops the records for which a JSON path finds something."""

    settings = Definition(
        FILTER_CONDITION := Setting(
            "filter.condition", Type.STRING, "Such as `$[?(@.price > 10)]`.", required=True, validator=json_path
        ),
        FILTER_TYPE := Setting(
            "filter.type", Type.STRING, "What happens to them.", required=True, choices=("include", "exclude")
        ),
        MISSING_OR_NULL_BEHAVIOR := Setting(
            "missing.or.null.behavior",
            Type.STRING,
            "What happens if the key or value is null, or lacks the field before the filter.",
            default="fail",
            choices=("fail", "include", "exclude"),
        ),
    )

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        condition = text(config, self.FILTER_CONDITION)
        self._select = json_path(condition)
        self._subject = json_path(condition.partition("[?")[0].rstrip(". "))

    def __call__(self, record: Record) -> Record | None:
        value, _ = self.part(record)
        if any(subject is not None for subject in self._subject(value)):
            return record if bool(self._select(value)) == (self.config[self.FILTER_TYPE] == "include") else None
        if (behavior := self.config[self.MISSING_OR_NULL_BEHAVIOR]) == "fail":
            raise ValueError("the data for filter.condition is missing or null: see missing.or.null.behavior")
        return record if behavior == "include" else None

    def compile(self, schema: DataType | None) -> Compiled:
        return schema, unchanged


class MessageTimestampRouter(Transform):
    """Adds a date from a string field of the value to the topic."""

    settings = Definition(
        MESSAGE_TIMESTAMP_KEYS := Setting(
            "message.timestamp.keys", Type.LIST, "The fields; the first that is not null is used.", required=True
        ),
        MESSAGE_TIMESTAMP_FORMAT := Setting(
            "message.timestamp.format", Type.STRING, "Their pattern.", "yyyy.MM.dd", validator=SimpleDateFormat
        ),
        TOPIC_FORMAT := Setting("topic.format", Type.STRING, "The new name.", default="${topic}-${timestamp}"),
        TOPIC_TIMESTAMP_FORMAT := Setting(
            "topic.timestamp.format", Type.STRING, "The pattern in it.", "yyyy.MM.dd", validator=SimpleDateFormat
        ),
    )

    def __init__(self, config: Values) -> None:
        self._names = config[self.MESSAGE_TIMESTAMP_KEYS]
        self._template = text(config, self.TOPIC_FORMAT)
        self._parse = SimpleDateFormat(text(config, self.MESSAGE_TIMESTAMP_FORMAT)).parse
        self._format = SimpleDateFormat(text(config, self.TOPIC_TIMESTAMP_FORMAT)).format
        self._read = fields_reader(None, with_defaults=False)

    def __call__(self, record: Record) -> Record:
        fields = self._read(record.value)
        found = next((fields[name] for name in self._names if fields.get(name) is not None), None)
        if not isinstance(found, str):
            raise ValueError(f"the value has no string in {' or '.join(self._names)}")
        return with_dated_topic(record, self._template, self._format(self._parse(found)))


class TombstoneHandler(Transform):
    """Drops the records whose value is null, or fails on them."""

    settings = Definition(
        BEHAVIOR := Setting(
            "behavior", Type.STRING, "`warn` also logs them.", default="warn", choices=("ignore", "warn", "fail")
        )
    )

    def __init__(self, config: Values) -> None:
        self._behavior = config[self.BEHAVIOR]

    def __call__(self, record: Record) -> Record | None:
        if record.value is not None:
            return record
        if self._behavior == "fail":
            raise ValueError("the record is a tombstone")
        if self._behavior == "warn":
            logger.warning("dropping a tombstone of %s", record.topic)
        return None
