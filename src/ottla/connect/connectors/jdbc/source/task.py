"""The task of the JDBC source: reads its tables in turn, and keeps one that cannot be read from blocking the others."""

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from ottla.connect.api import ConfigError, SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.source import settings
from ottla.connect.connectors.jdbc.source.fields import FieldMapping
from ottla.connect.connectors.jdbc.source.ordering import register_functions
from ottla.connect.connectors.jdbc.source.readers import BulkReader, IncrementalReader, Reader
from ottla.connect.connectors.jdbc.source.relations import Relation
from ottla.connect.connectors.jdbc.source.selection import chosen_tables

WAIT_SECONDS: Final = 0.1
"""How soon to look again for transactions that have to end first."""


class RelationError(Exception):
    """A table or the query cannot be read until an operator acts."""


class JdbcSourceTask(SourceTask):
    """Reads the task's share of the tables, or the query, through one connection."""

    def __init__(self, database: Database, mapping: FieldMapping, config: Values, context: SourceContext) -> None:
        self._database = database
        self._mapping = mapping
        self._config = config
        self._context = context
        self._readers: dict[Relation, Reader] = {}
        """They outlive their tables, because the context only knows the offsets from before the task started."""
        self._due: dict[Relation, float] = {}
        """When to read each of the task's relations next, in the order of their turns."""
        self._errors: dict[Relation, Exception] = {}
        self._missing: list[str] = []
        self._next_list = 0.0
        register_functions(database, mapping)
        self._list()
        for relation in self._due:
            with self._attempt(relation):
                self._reader(relation)
        self._report()

    def poll(self) -> list[SourceRecord]:
        streaming = list(filter(self._is_streaming, self._due))
        now = time.monotonic()
        if not streaming and now >= self._next_list:
            self._list()
        records: list[SourceRecord] = []
        for relation in streaming or [relation for relation, due in self._due.items() if due <= now]:
            pause = self._config[settings.POLL_INTERVAL_MS] / 1000
            with self._attempt(relation):
                reader = self._reader(relation)
                records += reader.read()
                pause = 0 if reader.has_more else min(pause, WAIT_SECONDS) if reader.waits else pause
            self._due[relation] = time.monotonic() + pause
            if len(records) >= self._config[settings.BATCH_MAX_ROWS] or self._is_streaming(relation):
                self._due[relation] = self._due.pop(relation)
                break
        self._report()
        return records

    def close(self) -> None:
        # The connection first: ending a stream in order would read all of its rows.
        self._database.close()
        self._readers.clear()

    def _list(self) -> None:
        """Find the relations to read."""
        self._next_list = time.monotonic() + self._config[settings.TABLE_POLL_INTERVAL_MS] / 1000
        if query := self._config[settings.QUERY].strip().rstrip(";"):
            self._due.setdefault(Relation(query=query), 0.0)
            self._context.set_task_config({"tables": ""})
            return
        tables, self._missing = chosen_tables(self._config, self._database.tables(), self._database.name)
        own_tables = [table for table in tables if self._context.owns(table.full)]
        # As in Confluent's connector. Data catalogs take the lineage of the topics from it.
        self._context.set_task_config({"tables": ",".join(self._database.quote(*table.parts) for table in own_tables)})
        own = dict.fromkeys(map(Relation, own_tables))
        counts = Counter(table.short for table in tables)
        self._errors = {relation: error for relation, error in self._errors.items() if relation in own}
        self._due = {relation: due for relation, due in self._due.items() if relation in own}
        self._due |= {relation: 0.0 for relation in own if relation not in self._due}
        for relation in own:
            if relation.table is not None and counts[relation.table.short] > 1:
                del self._due[relation]
                namesakes = " and ".join(table.full for table in tables if table.short == relation.table.short)
                self._errors[relation] = RelationError(f"the tables {namesakes} would share a topic: select only one")

    def _is_streaming(self, relation: Relation) -> bool:
        return relation in self._readers and self._readers[relation].stream is not None

    def _reader(self, relation: Relation) -> Reader:
        if relation not in self._readers:
            reader = BulkReader if self._config[settings.MODE] == "bulk" else IncrementalReader
            self._readers[relation] = reader(self._database, relation, self._mapping, self._config, self._context)
        return self._readers[relation]

    @contextmanager
    def _attempt(self, relation: Relation) -> Iterator[None]:
        """Keep an error that concerns only this relation. A stream that it has ended starts over."""
        try:
            yield
        except Exception as error:
            if type(error) not in (ConfigError, LookupError) and self._database.fault(error) not in ("table", "row"):
                raise
            if relation in self._readers:
                self._readers[relation].stream = None
            self._errors[relation] = (
                error if isinstance(error, ConfigError) else RelationError(f"{relation.label}: {error}")
            )
        else:
            self._errors.pop(relation, None)

    def _report(self) -> None:
        """Show in the status what cannot be read, or fail if nothing can."""
        if self._errors and self._errors.keys() >= self._due.keys():
            raise next(iter(self._errors.values()))
        reasons = [str(error) for error in self._errors.values()]
        reasons += [f"no table matches {entry!r}" for entry in self._missing]
        reasons += [
            f"new rows of {relation.label} wait for an open transaction"
            for relation, reader in self._readers.items()
            if reader.waits
        ]
        self._context.waiting("; ".join(dict.fromkeys(reasons)) or None, kind="stalled" if self._errors else "warning")
