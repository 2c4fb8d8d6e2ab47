"""Declares topics to DuckDB as views, so that its binder resolves all names.

Declaring a view reads nothing. A topic is opened when the binder asks for its columns, whether the statement names it
directly or through a view or macro, and not if a table, an alias or a common table expression merely has its name.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from difflib import get_close_matches
from typing import Final

import duckdb
import pyarrow as pa

from ottla.analytics.database import identifier
from ottla.analytics.engines.interface import Engine
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.rewriting.fractions import batch_as
from ottla.analytics.rewriting.integers import with_hugeints
from ottla.analytics.rewriting.text_order import remedy
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.latest import changes_schema, latest_query
from ottla.analytics.scans.metadata import METADATA
from ottla.analytics.scans.predicates import Condition
from ottla.analytics.scans.scan import Scan
from ottla.analytics.scans.table import LOOK_AHEAD_RECORDS, Table, open_table
from ottla.analytics.settings import TableSettings
from ottla.analytics.statement import Statement

_LISTS_TABLES: Final = re.compile(r"\b(show|tables|information_schema|duckdb_|pg_|sqlite_)|^\W*desc\w*\W*$")
_INTEGER_OVERFLOW: Final = re.compile(r"Overflow in \w+ of INT(64|128)")
_MISSING_TABLE: Final = re.compile(r'Table with name "?(.+?)"? does not exist')
_MISSING_COLUMN: Final = re.compile(
    "Referenced (column|table) .* not found|does not have a column named|Could not find key|No matching columns"
    "|Column .* (not found|does not exist)|because it is not a struct"
)
_WRONG_TYPE: Final = re.compile("No function matches|Cannot (compare|extract|mix)")
_NOT_A_TIME: Final = re.compile("(date|timestamp) field")
_NOT_TEXT: Final = re.compile(f"(?s)(No function matches|Cannot (compare|mix)).*VARCHAR|{_NOT_A_TIME.pattern}")
_UNQUOTED_TABLE: Final = re.compile(r"(?i)\b(?:from|join|describe|summarize)\s+(?:latest\.)?([\w.-]+)")


class OutdatedViewError(AnalyticsError):
    """A view or a statement was written before its topic's columns were known. The session repeats the statement."""


class Catalog:
    """The views of one connection. They read the tables of ``statement``."""

    def __init__(self, engine: Engine, settings: TableSettings, statement: Statement) -> None:
        self.engine = engine
        self.settings = settings
        self.statement = statement
        self._names: dict[str, str] = {}
        """The name of each topic's table."""
        self._views: dict[str, tuple[TopicView, TopicView]] = {}
        self._previous: dict[str, Table] = {}
        self._defined_words: frozenset[str] = frozenset()
        """The words of the user's views and macros."""

    def update(self, topics: Sequence[str]) -> None:
        """Declare the topics that the statement may need. Declaring all would be slow in a large cluster."""
        names = table_names(topics)
        for topic in list(self._views):
            if names.get(topic) != self._names[topic]:
                for view in self._views.pop(topic):
                    view.drop()
        self._names = names
        text = self.statement.text.lower()
        if not self.statement.words.isdisjoint(("view", "macro", "function")):
            self._defined_words |= self.statement.words
        lists_tables = _LISTS_TABLES.search(text) is not None
        for topic in names:
            if lists_tables or topic.lower() in text or any(view.has_hugeints for view in self._views.get(topic, ())):
                self._declare(topic)

    def declare_missing(self, error: duckdb.Error) -> bool:
        """Return True if the error was about a topic that a macro or an expression names, which is declared now."""
        missing = _MISSING_TABLE.search(str(error))
        for topic, name in self._names.items():
            if missing and name.lower() == missing[1].lower() and topic not in self._views:
                self._declare(topic)
                return True
        return False

    def adapt_views(self) -> None:
        """Adapt the views and the statement to the columns of the topics that it has opened."""
        self.statement.adapt_spelling()
        for topic in self.statement.tables:
            for view in self._views.get(topic, ()):
                if view.is_outdated():
                    view.create()
        self.statement.keep_other_names(self._binds)

    def words(self) -> frozenset[str]:
        """Return the words of the statement, and of the views and macros that it may use."""
        return self.statement.words | self._defined_words

    def table(self, topic: str) -> Table:
        """Return the statement's table of a topic, and open it if necessary."""
        tables = self.statement.tables
        if topic not in tables:
            # If bad records are skipped, one "n/a" must not turn a field that the statement sums into JSON.
            uniform = self.words() if self.settings.skip_bad_records else frozenset()
            previous = self._previous.get(topic)
            tables[topic] = open_table(self.statement.execution, topic, self.settings, previous, uniform)
            self._previous[topic] = tables[topic]
        return tables[topic]

    def resolve(self, error: duckdb.BinderException) -> bool:
        """Return True if the statement may bind now, with another spelling or the columns of the whole topics."""
        statement = self.statement
        summary = str(error).partition("\n")[0]
        is_missing = _MISSING_COLUMN.search(summary) is not None
        if is_missing and statement.respell(summary):
            return True
        is_of_type = _WRONG_TYPE.search(summary) is not None and not statement.is_trial

        def may_help(table: Table) -> bool:
            # Any other error may be due to a type, but is more likely a mistake. So is a name that schemas lack.
            is_untyped = not self.words().isdisjoint(map(str.lower, table.decoder.untyped_fields()))
            may_be_rare = table.decoder.is_schemaless and (is_missing or is_of_type or is_untyped)
            return may_be_rare or table.unseen_records() <= LOOK_AHEAD_RECORDS

        is_widened = self.look_at_all(filter(may_help, statement.tables.values())) or self._read_as_maps()
        if is_widened:
            statement.adapt_spelling(again=True)
        return is_widened

    def widen_types(self, error: duckdb.Error) -> bool:
        """Return True if inferred types may have caused an overflow or a failed cast, and are wider from now on."""
        statement = self.statement
        inferred = [table for table in statement.tables.values() if table.decoder.is_schemaless]
        is_of_integers = _INTEGER_OVERFLOW.search(str(error)) is not None and statement.may_read_hugeints
        # DuckDB writes a HUGEINT to Parquet as a double.
        if is_of_integers and not statement.writes and inferred and not statement.reads_hugeints:
            statement.integer_overflow = error
            return True
        if statement.fall_back_to_doubles(error):
            return True
        # The run may have ended before the first fraction among integers, or the first other text among dates.
        may_be_late = _INTEGER_OVERFLOW.search(str(error)) or _NOT_A_TIME.search(str(error))
        return may_be_late is not None and self.look_at_all(inferred)

    def look_at_all(self, tables: Iterable[Table]) -> bool:
        """Infer the columns of some tables from all their records. Return True if that widens any."""
        is_widened = False
        for table in tables:
            if table.is_sampled:
                self.statement.restart()
                if table.look_at_all(self.statement.execution):
                    table.widenings += 1
                    is_widened = True
        return is_widened

    def explain(self, error: duckdb.Error) -> duckdb.Error:
        """Return a more helpful error for a table or column that does not fit, and other errors as they are."""
        overflow = self.statement.integer_overflow
        if overflow is not None and isinstance(error, duckdb.BinderException):  # A function takes no HUGEINT.
            return type(overflow)(f"{overflow}\nCast an operand to HUGEINT or DOUBLE.")
        if advice := self._type_advice(error):
            return type(error)(f"{error}\n{advice}")
        missing = _MISSING_TABLE.search(str(error))
        if missing is None or missing[1] in self._names.values() or not isinstance(error, duckdb.CatalogException):
            return self._with_quoting_hint(error)
        name = missing[1]
        differing_in_case = [
            table for topic, table in self._names.items() if topic.lower() == name.lower() and table != topic
        ]
        if differing_in_case:
            choices = " or ".join(map(identifier, differing_in_case))
            return duckdb.CatalogException(f"{name} is ambiguous, because SQL ignores case: write {choices}")
        message = f"table {name} does not exist, and this user can see no topic of that name"
        for similar in get_close_matches(name, self._names.values(), n=1):
            message += f"; did you mean {identifier(similar)}?"
        return self._with_quoting_hint(duckdb.CatalogException(message))

    def close(self) -> None:
        """Release the sources, whose references through DuckDB the garbage collector cannot follow."""
        for views in self._views.values():
            for view in views:
                view.release()
        self._views.clear()

    def _read_as_maps(self) -> bool:
        """Give only this statement maps for the structs of very many fields that it names. Return True if any are."""
        has_maps = False
        for topic, table in self.statement.tables.items():
            decoder = table.decoder.with_maps(self.words())
            if decoder is not table.decoder:
                self._previous[topic] = copy(table)
                table.decoder = decoder
                table.widenings += 1
                has_maps = True
        return has_maps

    def _binds(self, text: str) -> bool:
        try:
            return not self.engine.bind(text, self.statement.parameters).why_unknown
        except duckdb.Error as error:
            raise self.statement.execution.failure or error from None

    def _type_advice(self, error: duckdb.Error) -> str | None:
        if not isinstance(error, duckdb.BinderException | duckdb.ConversionException):
            return None
        for text in self.statement.unsorted_texts():
            if text.name.lower() in self.statement.words and _NOT_TEXT.search(str(error)):
                return f"The field {text.name} is text: {remedy(text)}."
        for topic, table in self.statement.tables.items():
            named = [name for name in table.decoder.mixed_fields() if name.lower() in self.statement.words]
            if named and not _MISSING_COLUMN.search(str(error)):
                return (
                    f"The field {named[0]} of {topic} has values of several types, so it is JSON. Use ->> '$' for "
                    'its text, try_cast for one type, or bad_records="skip" to skip rare ones.'
                )
            if table.is_sampled and (_WRONG_TYPE.search(str(error)) or _MISSING_COLUMN.search(str(error))):
                return 'The columns were inferred from a sample. For those of all records, use infer="all".'
        return None

    def _with_quoting_hint(self, error: duckdb.Error) -> duckdb.Error:
        if isinstance(error, duckdb.ParserException | duckdb.CatalogException | duckdb.BinderException):
            for word in _UNQUOTED_TABLE.findall(self.statement.text):
                if word in self._names and not word.isidentifier():
                    return type(error)(f"{error}\nWrite the topic's name in double quotes: {identifier(word)}")
        return error

    def _declare(self, topic: str) -> None:
        if topic not in self._views:
            name = self._names[topic]
            self._views[topic] = (TopicView(self, topic, name, latest=False), TopicView(self, topic, name, latest=True))
        # Also if the views exist: DuckDB keeps their columns for its information schema.
        for view in self._views[topic]:
            view.create()


class TopicView:
    """The view ``public.NAME`` or ``latest.NAME``, and the ``Source`` that it reads."""

    has_positions = True

    def __init__(self, catalog: Catalog, topic: str, name: str, *, latest: bool) -> None:
        self._catalog = catalog
        self._topic = topic
        self._latest = latest
        self._name = qualified(name, latest=latest)
        self._handle = catalog.engine.register(topic, self)
        self._declared_query = ""
        self.has_hugeints = False

    def create(self) -> None:
        query = self._query()
        self._catalog.engine.create_view(self._name, query, self._handle)
        self._declared_query = query
        self.has_hugeints = self._catalog.statement.reads_hugeints

    def drop(self) -> None:
        self._catalog.engine.drop_view(self._name, self._handle)
        self.release()

    def release(self) -> None:
        del self._handle

    def is_outdated(self) -> bool:
        return self._declared_query != self._query()

    @property
    def execution(self) -> Execution:
        return self._catalog.statement.execution

    def schema(self) -> pa.Schema:
        with self.execution.recording_failure():
            decoder = self._catalog.table(self._topic).decoder
            if self._catalog.statement.adapt_spelling():
                raise OutdatedViewError(self._name)
        statement = self._catalog.statement
        schema = statement.presented(self._exact_schema(), decoder.schema_with_doubles(latest=self._latest))
        if statement.marked_text is None:
            return schema
        marked = {field.name: field for field in decoder.schema_with_json(statement.marked_text, latest=self._latest)}
        return pa.schema(marked.get(field.name, field) for field in schema)

    def estimated_rows(self) -> int:
        with self.execution.recording_failure():
            return sum(map(len, self._catalog.table(self._topic).snapshot.ranges.values()))

    def scan(self, schema: pa.Schema, conditions: Sequence[Condition]) -> Iterator[pa.RecordBatch]:
        execution = self.execution
        with execution.recording_failure():
            if self.is_outdated():
                raise OutdatedViewError(self._name)
            exact = self._exact_schema()
            scan = Scan(
                execution,
                self._catalog.table(self._topic),
                self._catalog.settings,
                schema=pa.schema(map(exact.field, schema.names)),
                conditions=conditions,
                changes=self._latest,
                words=self._catalog.words(),
            )
            for batch in scan.batches():
                yield batch_as(batch, schema)

    def _exact_schema(self) -> pa.Schema:
        decoder = self._catalog.table(self._topic).decoder
        return changes_schema(decoder) if self._latest else pa.schema([*decoder.schema, *METADATA])

    def _query(self) -> str:
        statement = self._catalog.statement
        table = statement.tables.get(self._topic)
        decoder = None if table is None else table.decoder
        query = latest_query(self._topic, self._handle.name, decoder) if self._latest else f"FROM {self._handle.name}"
        if not (statement.reads_hugeints and decoder is not None and decoder.is_schemaless):
            return query
        columns = decoder.latest_schema if self._latest else decoder.schema
        words = self._catalog.words() - {name.lower() for name in self._catalog.settings.types.get(self._topic, ())}
        return with_hugeints(query, (column for column in columns if column.name.lower() in words))


def table_names(topics: Sequence[str]) -> dict[str, str]:
    """Return the name of each topic's table.

    DuckDB ignores case even in quotes. Topics that differ only in case get a suffix with the positions of their
    capitals, which no topic can have: ``orders#`` and ``Orders#1``.
    """
    counts = Counter(topic.lower() for topic in topics)
    names = {}
    for topic in topics:
        names[topic] = topic
        if counts[topic.lower()] > 1:
            capitals = [str(position) for position, letter in enumerate(topic, 1) if letter.isupper()]
            names[topic] = f"{topic}#{','.join(capitals)}"
    return names


def qualified(name: str, *, latest: bool) -> str:
    """Return the SQL for a topic's table, whichever database and schema are current."""
    return f"memory.{'latest' if latest else 'public'}.{identifier(name)}"
