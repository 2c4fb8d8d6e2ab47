"""The plugins around a connector: transforms, predicates and converters.

Each class declares its ``settings``, and is constructed with their parsed values. The constructor also runs when a
configuration is validated: it raises ``ConfigError`` for settings that do not fit together, and connects nowhere.
An exception for one record is subject to the error policy, unless ``services/errors`` classifies it as an outage.
"""

from abc import abstractmethod
from typing import Any, ClassVar, Protocol

from ottla.connect.api.records import Record, SinkRecord, SourceRecord
from ottla.formats.types.model import DataType
from ottla.settings.definition import Definition, Values


class Transform(Protocol):
    """A single message transform."""

    settings: ClassVar[Definition] = Definition()

    def __init__(self, config: Values) -> None: ...

    @abstractmethod
    def __call__(self, record: Record) -> Record | None:
        """Return the record or a changed copy, or None to drop it."""


class Predicate(Protocol):
    """A condition for applying a transform."""

    settings: ClassVar[Definition] = Definition()

    def __init__(self, config: Values) -> None: ...

    @abstractmethod
    def __call__(self, record: SourceRecord | SinkRecord) -> bool: ...


class Converter(Protocol):
    """Converts keys, values or header values to and from bytes."""

    settings: ClassVar[Definition] = Definition()

    def __init__(self, config: Values, *, is_key: bool) -> None: ...

    @abstractmethod
    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None: ...

    @abstractmethod
    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        """Return the value and its schema. Equal schemas should be the same object: sinks compare them often."""
