"""A table of a database as the target of a rebuild: its new version is another table, which then gets its name."""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from functools import lru_cache
from typing import Final

from msgspec import Struct

from ottla.connect.api import SinkContext, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rebuilding.rebuild import Steps
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Change, Layout
from ottla.connect.connectors.databases.model import Column, Database, Table, find_column
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader
from ottla.connect.connectors.jdbc.sink.destinations import Destinations
from ottla.connect.connectors.jdbc.sink.encoding.encoders import ENCODING_ERRORS, Encoders
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import key_columns
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import digest
from ottla.connect.connectors.jdbc.sink.rebuilding.swap import Names, additions, lost_defaults, swap
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.waiting.identity import comparable
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore
from ottla.formats.types.conversion import Convert
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

_KEYS_PER_FETCH: Final = 5000
_RENAME: Final = "or rename the table, and the sink builds a new one"


class Surroundings(Struct, frozen=True, kw_only=True):
    """What the rebuilds of a task have in common."""

    options: Options
    context: SinkContext
    reader: ChangeReader
    connect: Callable[[], Database]

    @property
    def prefix(self) -> str:
        """The beginning of the names of this task's temporary tables."""
        return f"_ottla_{digest(self.context.name, self.context.task)}_"


class TableTarget:
    """Implements ``Target``. Its methods also raise the driver's errors."""

    def __init__(self, table: str, database: Database, surroundings: Surroundings) -> None:
        self._table = table
        self._database = database
        self._surroundings = surroundings
        self._options = surroundings.options
        self._destinations = Destinations(database, self._options)
        self._old_key: list[Column] = []
        self._has_new_table = False
        self._key_readers = lru_cache(LAYOUTS_MAX)(self._compile_key)

    def exists(self) -> bool:
        return self._old_table() is not None

    def obstacle(self) -> str | None:
        table = self._old_table()
        lost = [] if table is None else additions(self._database, table)
        return f"replacing it would drop {', '.join(lost)}: remove that, {_RENAME}" if lost else None

    def old_keys(self) -> Generator[Iterable[str]]:
        table = self._old_table()
        if table is None or not key_columns(table):
            return
        self._old_key = key_columns(table)
        names = ", ".join(self._database.quote(column.name) for column in self._old_key)
        # The result keeps its connection busy between the steps.
        database = self._surroundings.connect()
        parts = database.stream(f"SELECT {names} FROM {table.sql}", _KEYS_PER_FETCH)  # noqa: S608 - names are quoted
        # Closing the connection first spares reading the rest of the result.
        with closing(parts), closing(database):
            for keys in parts:
                yield [repr(list(map(comparable, self._old_key, key))) for key in keys]

    def old_keys_of(self, changes: Sequence[Change]) -> Iterator[str]:
        for change in changes:
            if readers := self._key_readers(change.layout):
                with suppress(*ENCODING_ERRORS):  # Then the old table cannot have the key.
                    key = (encode(change.values[position]) for position, encode in readers)
                    yield repr(list(map(comparable, self._old_key, key)))

    def load(self, samples: Sequence[Change], batches: Iterable[Sequence[Change]]) -> Steps:
        names = self._names()
        self._drop(names.new)
        self._drop(names.old)
        self._has_new_table = bool(samples)
        if not samples:
            return
        name = ".".join(names.new)
        try:
            with closing(WaitingStore()) as store:
                session = Session(self._database, self._options, store)
                session.prepare(_for_table(name, samples))
                for batch in batches:
                    session.write(_for_table(name, batch), self._reject)
                    yield False
                if store.counts():
                    raise TableError(self._table, "the topic has different keys that the table takes for the same")
        except TableError:
            self._drop(names.new)
            raise

    def swap(self, ends: Mapping[TopicPartition, int]) -> None:
        del ends  # They are stored with the requests.
        old = self._old_table()
        new = self._destinations.find(".".join(self._names().new))
        lost = [] if old is None or new is None else lost_defaults(old, new)
        try:
            with about_table(self._database, self._table):
                if self._has_new_table:
                    lost += swap(self._database, self._names())
                elif old is not None:
                    self._empty(old)
        except TableError as error:
            if error.is_busy:
                raise
            reason = f"it cannot be replaced: {error.reason}: remove what depends on it, {_RENAME}"
            raise TableError(self._table, reason) from error
        if lost:
            log.warning(
                "rebuilt a table without the defaults of dropped or retyped columns", table=self._table, columns=lost
            )

    def _empty(self, table: Table) -> None:
        for key in table.constraints.children:
            if key.cascades and key.child != key.parent:
                raise TableError(self._table, f"the foreign key {key.name} refers to it")
        self._database.execute(f"DELETE FROM {table.sql}")  # noqa: S608 - the name is quoted

    def _old_table(self) -> Table | None:
        self._destinations.forget_constraints()
        return self._destinations.find(self._table)

    def _compile_key(self, layout: Layout) -> list[tuple[int, Convert]]:
        """Return the position and the encoder of a layout's field for each column of the old key, if it has all."""
        encoders = Encoders(self._database.dialect, self._options.zone)
        readers = []
        for column in self._old_key:
            positions = [index for index, field in enumerate(layout.fields) if find_column([column], field.name)]
            if not positions:
                return []
            encode = encoders.of(layout.fields[positions[0]].type, column)
            readers.append((positions[0], encode or (lambda value: value)))
        return readers

    def _reject(self, record: SinkRecord, error: Exception) -> None:
        """Report a record with its content, which only the topic has."""
        context = self._surroundings.context
        number = record.partition
        for batch in context.input.read(record.topic, {number: record.offset}, {number: record.offset + 1}):
            record = next(iter(batch.records), record)
        context.report(record, error)

    def _names(self) -> Names:
        *schema, table = self._destinations.parts(self._table)
        stem = self._surroundings.prefix + digest(self._table)
        return Names(table=[*schema, table], new=[*schema, f"{stem}_new"], old=[*schema, f"{stem}_old"])

    def _drop(self, parts: Sequence[str]) -> None:
        self._database.execute(f"DROP TABLE IF EXISTS {self._database.quote(*parts)}")


def _for_table(table: str, changes: Sequence[Change]) -> list[Change]:
    return [Change(change.record, table, change.action, change.layout, change.values) for change in changes]
