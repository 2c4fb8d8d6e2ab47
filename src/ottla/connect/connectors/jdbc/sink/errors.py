"""The errors that keep one table from being written, and no other."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.databases.writes import TableError

SNAPSHOT_REMEDY: Final = "take a snapshot of the source's table"


class RebuildNeededError(TableError):
    """A record can be written once the sink has built its table anew."""


class TableBusyError(Exception):
    """A table cannot be altered now, because a transaction of another client uses it."""


@contextmanager
def about_table(database: Database, table: str, faults: tuple[str, ...] = ("table", "row")) -> Iterator[None]:
    """Raise the driver's errors of these kinds, and ``TableBusyError``, as ``TableError``."""
    try:
        yield
    except TableBusyError as error:
        raise TableError(table, error, is_busy=True) from error
    except Exception as error:
        if database.fault(error) in faults:
            raise TableError(table, error) from error
        raise


def describe_record(record: SinkRecord) -> str:
    topic, partition = record.topic_partition
    return f"the record {topic}-{partition} at offset {record.offset}"
