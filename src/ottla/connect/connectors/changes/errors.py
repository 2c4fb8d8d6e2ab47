"""The errors that keep one table from being written, and no other."""

from typing import Final

from ottla.connect.api import SinkRecord

SNAPSHOT_REMEDY: Final = "take a snapshot of the source's table"
LEAVE_OUT_REMEDY: Final = "leave its topic out of this connector, and the copy stays outdated"
STALE_ROW_REMEDY: Final = f"{SNAPSHOT_REMEDY}, or if that is gone, {LEAVE_OUT_REMEDY}"
"""For a row that the topic has only in an outdated or incomplete form. Dropping the copy would not help."""


class TableError(Exception):
    """No record can be written to a table until an operator acts, or if it ``is_busy`` until a transaction ends."""

    def __init__(self, table: str, reason: object, *, is_busy: bool = False) -> None:
        self.table = table
        self.reason = " ".join(str(reason).split())
        self.is_busy = is_busy
        super().__init__(f"table {table}: {self.reason}")


class RebuildNeededError(TableError):
    """A record can be written once the sink has built its table anew."""


def describe_record(record: SinkRecord) -> str:
    topic, partition = record.topic_partition
    return f"the record {topic}-{partition} at offset {record.offset}"
