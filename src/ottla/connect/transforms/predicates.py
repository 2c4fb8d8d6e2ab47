"""The predicates of Apache Kafka."""

from functools import lru_cache

from ottla.connect.api import Definition, Predicate, Setting, SinkRecord, SourceRecord, Type, Values
from ottla.connect.transforms.parts import CACHE_SIZE
from ottla.formats.java.regex import Regex


class HasHeaderKey(Predicate):
    """True for records that have a header with a name."""

    settings = Definition(NAME := Setting("name", Type.STRING, "The name of the header.", required=True))

    def __init__(self, config: Values) -> None:
        self._name = config[self.NAME].strip()

    def __call__(self, record: SourceRecord | SinkRecord) -> bool:
        return any(header.name == self._name for header in record.headers)


class RecordIsTombstone(Predicate):
    """True for records whose value is null."""

    def __call__(self, record: SourceRecord | SinkRecord) -> bool:
        return record.value is None


class TopicNameMatches(Predicate):
    """True for records whose whole topic name matches a regular expression."""

    settings = Definition(
        PATTERN := Setting("pattern", Type.STRING, "A Java regular expression.", required=True, validator=Regex)
    )

    def __init__(self, config: Values) -> None:
        self._match = lru_cache(CACHE_SIZE)(Regex(config[self.PATTERN].strip()).fullmatch)

    def __call__(self, record: SourceRecord | SinkRecord) -> bool:
        return self._match(record.topic) is not None
