"""What Connect's three topics have in common: JSON values, and tombstones that delete a key."""

from typing import Any, NamedTuple

import msgspec

from ottla.services.topic_machine import TopicRecord


class TaskId(NamedTuple):
    """A task of a connector."""

    connector: str
    task: int

    @classmethod
    def parse(cls, text: str) -> "TaskId":
        """Parse what ``str`` returns. Raises ``ValueError``."""
        connector, _, task = text.rpartition("-")
        return cls(connector, int(task))

    def __str__(self) -> str:
        return f"{self.connector}-{self.task}"


def json_record(key: str, value: object) -> TopicRecord:
    """Return the record that stores a value, or for None the one that deletes it."""
    return TopicRecord(key.encode(), None if value is None else msgspec.json.encode(value))


def read_value[T](record: TopicRecord, kind: type[T]) -> T | None:
    """Return the value of a record, None if it deletes its key. Raises ``ValueError`` for one of another kind."""
    return None if record.value is None else msgspec.json.decode(record.value, type=kind | None)


def set_or_delete(values: dict[Any, Any], key: object, value: object) -> None:
    if value is None:
        values.pop(key, None)
    else:
        values[key] = value
