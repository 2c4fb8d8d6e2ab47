"""The transforms of Apache Kafka that decide where a record goes."""

from collections.abc import Callable
from functools import lru_cache

from msgspec.structs import replace

from ottla.connect.api import Definition, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.parts import CACHE_SIZE, text
from ottla.formats.java.datetimes.simple_format import SimpleDateFormat
from ottla.formats.java.regex import Regex


class Filter(Transform):
    """Drops every record to which it applies. Use it with a predicate."""

    def __call__(self, record: Record) -> None:
        return None


class RegexRouter(Transform):
    """Renames the topics that match a regular expression."""

    settings = Definition(
        REGEX := Setting(
            "regex", Type.STRING, "A Java regular expression for the whole name.", required=True, validator=Regex
        ),
        REPLACEMENT := Setting(
            "replacement", Type.STRING, "The new name, with `$1` or `${name}` for groups.", required=True
        ),
    )

    def __init__(self, config: Values) -> None:
        self._renamed = renamer(config, self.REGEX, self.REPLACEMENT)

    def __call__(self, record: Record) -> Record:
        topic = self._renamed(record.topic)
        return record if topic is None else replace(record, topic=topic)


class TimestampRouter(Transform):
    """Adds the record's timestamp to its topic, for example to write a table or an index per day."""

    settings = Definition(
        TOPIC_FORMAT := Setting("topic.format", Type.STRING, "The new name.", default="${topic}-${timestamp}"),
        TIMESTAMP_FORMAT := Setting(
            "timestamp.format",
            Type.STRING,
            "A pattern of Java's `SimpleDateFormat`, in UTC.",
            default="yyyyMMdd",
            validator=SimpleDateFormat,
        ),
    )

    def __init__(self, config: Values) -> None:
        self._template = text(config, self.TOPIC_FORMAT)
        self._format = SimpleDateFormat(text(config, self.TIMESTAMP_FORMAT))

    def __call__(self, record: Record) -> Record:
        if record.timestamp_ms is None:
            raise ValueError("the record has no timestamp")
        return with_dated_topic(record, self._template, self._format.format(record.timestamp_ms))


def with_dated_topic(record: Record, template: str, timestamp: str) -> Record:
    return replace(record, topic=template.replace("${topic}", record.topic).replace("${timestamp}", timestamp))


def renamer(
    config: Values, regex_setting: Setting[str | None], replacement_setting: Setting[str | None]
) -> Callable[[str], str | None]:
    """Return the function that gives the replacement for a name, or None unless the whole name matches."""
    regex = Regex(text(config, regex_setting))
    try:
        template = regex.template(text(config, replacement_setting))
    except ValueError as error:
        raise config.error(replacement_setting, str(error)) from None
    return lru_cache(CACHE_SIZE)(lambda name: regex.replace_first(name, template) if regex.fullmatch(name) else None)
