"""The sink as `ottla connect verify` sees it: its writer, and its names for the copies of tables."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.databases.model import Database, Dialect, Table
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader
from ottla.connect.connectors.jdbc.sink.destinations import Destinations
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.table_sinks import CopiedTable

_POSTGRES_NAME_BYTES: Final = 63


class ReplayWriter:
    """Implements ``TableWriter``."""

    def __init__(self, options: Options, database: Database, partition_counts: Mapping[str, int]) -> None:
        self.needs_keys = options.key_mode == "record_key"
        self.deletes = options.deletes
        self.placeholder = options.placeholder
        self._reader = ChangeReader(options, partition_counts)
        without_ddl = replace(options, creates=False, evolves=False)
        self._destinations = Destinations(database, without_ddl)
        self._session = Session(database, without_ddl)

    def read(self, record: SinkRecord) -> Change | None:
        return self._reader.read(record)

    def table(self, name: str) -> Table:
        table = self._destinations.prepare(name, ())
        assert table is not None
        return table

    def write(self, changes: Sequence[Change], reject: Callable[[SinkRecord, Exception], None]) -> None:
        self._session.write(changes, reject)


def copied_table(options: Options, dialect: Dialect, topic: str, source: Mapping[str, str]) -> CopiedTable:
    """Return where the sink writes the events of a topic that have this `source` block."""
    name_format = options.table_format(topic)
    name = re.sub(r"\$\{source\.([^}]*)\}", lambda field: source.get(field[1], field[0]).replace(".", "_"), name_format)
    stored_name: Callable[[str], str] = str
    if dialect == "postgres":
        stored_name = _quoted if options.quotes else _folded
    parts = [name] if dialect == "sqlite" else name.split(".")[-2:]
    return CopiedTable(name=name, parts=[stored_name(part) for part in parts], column_of=stored_name)


def _quoted(name: str) -> str:
    return name.encode()[:_POSTGRES_NAME_BYTES].decode(errors="ignore")


def _folded(name: str) -> str:
    return _quoted(name.encode().lower().decode())
