"""``connect``, and the connection that runs standard SQL over the topics of a cluster."""

import logging
import threading
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final, Literal, Self, Unpack

import duckdb
from duckdb import StatementType

from ottla.analytics.catalog import qualified, table_names
from ottla.analytics.database import (
    Column,
    Parameters,
    Parsed,
    arrow_type,
    attached_files,
    is_write,
    may_write_files,
    parse,
)
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.field_names import FieldNames
from ottla.analytics.files.csv import CsvSettings
from ottla.analytics.files.views import CsvViews
from ottla.analytics.frames import register_frame
from ottla.analytics.headers import with_lookups
from ottla.analytics.parameters import python_value
from ottla.analytics.result import Result
from ottla.analytics.rewriting.fractions import defines_in
from ottla.analytics.rewriting.text_order import order_warnings
from ottla.analytics.scans.execution import Execution, Progress
from ottla.analytics.scans.late_topics import LateTopics
from ottla.analytics.session import Session
from ottla.analytics.settings import ClientSettings, TableSettings
from ottla.analytics.statement import Statement
from ottla.analytics.writing.records import Target, WriteOptions
from ottla.analytics.writing.writer import write_table
from ottla.formats.registry.config import configured_url, split_config
from ottla.formats.registry_client import RegistryClient
from ottla.operations.positions import parse_time
from ottla.runtime.host.cgroups import available_resources

MEMORY_LIMIT_BYTES: Final = 200_000_000
THREADS: Final = 2
"""Each of DuckDB's threads needs memory, and the scans, which take most of the time, share one interpreter."""
_EPOCH_MS_DIGITS: Final = (12, 13)

Values = Sequence[Any] | Mapping[str, Any] | None


def connect(
    bootstrap: str | Sequence[str],
    *,
    registry: str | RegistryClient | None = None,
    as_of: datetime | str | None = None,
    partial_history: bool = False,
    bad_records: Literal["error", "skip"] = "error",
    infer: Literal["sample", "all"] = "sample",
    types: Mapping[str, Mapping[str, str]] | None = None,
    csv: CsvSettings | None = None,
    memory_limit: str | None = None,
    threads: int | None = None,
    sandboxed: bool = False,
    config: Mapping[str, Any] | None = None,
    **client_settings: Any,
) -> "Connection":
    """Connect to a Kafka cluster, whose topics are the tables of the connection.

    - ``registry``: the schema registry, if ``config`` does not name it.
    - ``as_of``: hide the records with a later timestamp. A ``datetime`` with a time zone, or text such as ``-1h``.
    - ``partial_history``: with ``as_of``, accept that retention or compaction has removed records.
    - ``bad_records``: with ``skip``, records that do not fit are counted in ``Result.skipped``.
    - ``infer``: whether the columns of JSON come from a sample, or from an additional pass over all records.
    - ``types``: SQL types by topic and column, such as ``{"orders": {"price": "DECIMAL(12,2)"}}``.
    - ``csv``: how to read a file such as ``FROM 'prices.csv'``, where detection is not enough.
    - ``memory_limit``, ``threads``: for DuckDB, which spills to a temporary directory.
    - ``sandboxed``: deny SQL the use of files, the network, extensions and settings. It is no privilege boundary.
    - ``config``: client settings by Kafka's names. ``client_settings`` are arguments such as ``tls`` and ``sasl``.
    """
    if bad_records not in ("error", "skip"):
        raise ValueError(f"bad_records={bad_records!r}: valid values are 'error' and 'skip'")
    if infer not in ("sample", "all"):
        raise ValueError(f"infer={infer!r}: valid values are 'sample' and 'all'")
    if partial_history and as_of is None:
        raise ValueError("partial_history requires as_of")
    registry_config, client_config = split_config(config or {})
    if not isinstance(registry, RegistryClient) and (registry is not None or configured_url(registry_config)):
        registry = RegistryClient(registry, registry_config)
    tables = TableSettings(
        registry=registry,
        as_of_ms=None if as_of is None else _milliseconds(as_of),
        partial_history=partial_history,
        skip_bad_records=bad_records == "skip",
        infer_from_all=infer == "all",
        types={
            topic: {name: arrow_type(kind) for name, kind in columns.items()}
            for topic, columns in (types or {}).items()
        },
    )
    clients = ClientSettings(
        config={"client.id": "ottla-analytics", **client_config, "bootstrap.servers": bootstrap},
        options=client_settings,
    )
    resources = available_resources()
    session = Session(
        clients,
        tables,
        memory_limit=f"{resources.fit_bytes(MEMORY_LIMIT_BYTES)}B" if memory_limit is None else memory_limit,
        threads=min(THREADS, resources.cores) if threads is None else threads,
        sandboxed=sandboxed,
    )
    connection = Connection(session, clients, csv or CsvSettings(), sandboxed=sandboxed)
    if tables.types and (unknown := tables.types.keys() - connection.topics()):
        connection.close()
        raise AnalyticsError(f"types are given for topics that do not exist: {', '.join(sorted(unknown))}")
    return connection


class Connection:
    """Runs one statement at a time. ``interrupt``, ``progress`` and ``close`` may be called from other threads."""

    def __init__(self, session: Session, clients: ClientSettings, csv: CsvSettings, *, sandboxed: bool) -> None:
        self.database = session.database
        """The DuckDB connection, to add functions or to read its catalog. Only ``sql`` can read topics."""
        self.registry = session.catalog.settings.registry
        self.sandboxed = sandboxed
        self._clients = clients
        self._session = session
        self.warn: Callable[[str], None] = logging.getLogger("ottla.analytics").warning
        """Gets the warnings of statements and writes. By default they are logged."""
        self.reads_doubles = False
        """Whether the tables of later statements have doubles for the fractions without a schema."""
        self.may_read_hugeints = True
        """Whether a statement runs again with HUGEINT if the integers of JSON fields overflow."""
        self._is_trying = False
        self._writing = Execution(session.cluster)
        """The execution of the current or last write, which can outlast the statement that it reads."""
        self._files = CsvViews(session.catalog, csv, session.thread.outside_limit)
        # The garbage collector can run in one of the threads that closing waits for.
        self._finalizer = weakref.finalize(self, threading.Thread(target=session.close, daemon=True).start)
        self._finalizer.atexit = False

    def sql(self, text: str, parameters: Values = None) -> Result:
        """Run the statements of a text, and return the result of the last, which takes the ``parameters``.

        A query is bound and its offsets are fixed now. It runs when its result is read.
        """
        *earlier, last = self._parse(text)
        skipped: Mapping[str, int] = {}
        for parsed in earlier:
            result = self._start(parsed, None, skipped)
            result._run_to_end()  # noqa: SLF001 - not for users
            skipped = result.skipped
        return self._start(last, parameters, skipped)

    def describe(self, text: str, parameters: Values = None) -> list[Column]:
        """Return the columns of one statement's result, without running it."""
        statement = self._statement(text, parameters)
        return self._session.run(statement, partial(self._describe, statement))

    def topics(self) -> list[str]:
        """Return the sorted names of the topics that the user may see."""
        cluster = self._session.cluster
        return cluster.portal.run(cluster.topics())

    def columns(self, topic: str, latest: bool = False) -> list[Column]:
        """Return the columns of a topic's table, or of ``latest.TOPIC``."""
        name = table_names(self.topics()).get(topic, topic)
        return self.describe(f"FROM {qualified(name, latest=latest)}")

    def register(self, name: str, frame: object) -> None:
        """Make a DataFrame or an Arrow table available as a table. It hides a topic of the same name."""
        self._session.run(self._statement(""), lambda: register_frame(self.database, name, frame))

    def write(self, topic: str, data: object, **options: Unpack[WriteOptions]) -> int:
        """Write a DataFrame, an Arrow table or stream, or a ``Result`` to a topic. Return the number of records.

        All rows are committed or none. Raises ``AnalyticsError`` for a value that the format would change.
        """
        target = Target(topic=topic, **options)
        self._writing = Execution(self._session.cluster)
        arguments = self._clients.arguments("producer")
        write = partial(
            write_table, execution=self._writing, registry=self.registry, producer_arguments=arguments, warn=self.warn
        )
        if not isinstance(data, Result):
            return write(data, {}, target, source_formats={}, source_tables=(), field_names=FieldNames())
        batches = data.batches(complete=True)
        sql_types = {column.name: column.type for column in data.columns}
        formats = {} if target.key is not None else data._binary_formats()  # noqa: SLF001 - not for users
        tables = data._statement.tables.values()  # noqa: SLF001 - not for users
        return write(
            batches, sql_types, target, source_formats=formats, source_tables=tables, field_names=data.field_names
        )

    def interrupt(self) -> None:
        """Make the current statement or write raise ``duckdb.InterruptException``.

        DuckDB does not react within one call of a function. The main thread then stops waiting for it; others do not.
        """
        self._writing.is_cancelled = True
        self._session.interrupt()

    def progress(self) -> Progress:
        """Return the progress of the current or last statement."""
        return self._session.catalog.statement.execution.progress

    def close(self) -> None:
        """End the current statement, disconnect, and delete the temporary files."""
        self._finalizer.detach()
        self._writing.is_cancelled = True
        self._session.close()
        self._files.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _statement(self, text: str, parameters: Values = None) -> Statement:
        statement = Statement(self._session.cluster, with_lookups(text), _copied(parameters))
        statement.reads_doubles |= self.reads_doubles
        statement.may_read_hugeints = self.may_read_hugeints
        statement.is_trial = self._is_trying
        return statement

    @contextmanager
    def _trials(self) -> Iterator[None]:
        """The statements of the block try out types, so many of them do not bind."""
        self._is_trying = True
        try:
            yield
        finally:
            self._is_trying = False

    def _share(self, late_topics: LateTopics) -> None:
        """Let a statement that a late record has ended succeed on other connections too."""
        self._session.late_topics = late_topics

    def _parse(self, text: str) -> list[Parsed]:
        script = self._statement(text)

        def split() -> list[Parsed]:
            try:
                return parse(self.database, text)
            except duckdb.ParserException:
                # The names of the topics may explain the error.
                self._declare_topics(script)
                raise

        statements = self._session.run(script, split)
        if not statements:
            raise duckdb.ParserException("the text has no statement")
        if any(parsed.type == StatementType.TRANSACTION for parsed in statements):
            raise AnalyticsError("transactions are not supported: each statement reads up to its own end offsets")
        if self.sandboxed and any(map(may_write_files, statements)):
            raise duckdb.PermissionException("a sandboxed connection cannot use files or dynamic SQL")
        return statements

    def _start(self, parsed: Parsed, parameters: Values, skipped: Mapping[str, int]) -> Result:
        statement = self._statement(parsed.text, parameters)
        statement.writes = is_write(parsed)
        warnings: list[str] = []

        def start() -> list[Column]:
            self._declare_topics(statement)
            if parsed.type == StatementType.CREATE:
                statement.outlives_session = defines_in(statement.text, attached_files(self.database))
            signature = self._session.bind(statement) if parsed.type == StatementType.SELECT else None
            warnings[:] = order_warnings(self._session.engine, statement, self._session.catalog.words())
            if signature is not None and not signature.writes and not statement.writes:
                return signature.columns
            return self._execute(statement)

        columns = self._session.run(statement, start)
        for warning in warnings:
            self.warn(warning)
        return Result(self._session, statement, columns=columns, skipped=skipped, write=self.write)

    def _describe(self, statement: Statement) -> list[Column]:
        self._declare_topics(statement)
        signature = self._session.bind(statement)
        if signature.why_unknown:
            raise AnalyticsError(signature.why_unknown)
        return signature.columns

    def _execute(self, statement: Statement) -> list[Column]:
        """Run a statement that may have effects, and store its rows."""
        session = self._session
        statement.checked_widenings = None  # The columns that an earlier run has converted are decimals again.
        with_doubles = session.precision.columns_of_new_table(statement)
        earlier_tables = () if with_doubles is None else session.user_tables.ids()
        output = session.submit(statement, "stored")
        statement.stored_rows = output.store()
        if with_doubles is not None:
            is_unknown = statement.has_fractions and not with_doubles
            columns = None if is_unknown else with_doubles
            session.user_tables.remember(earlier_tables, columns, statement.field_names(), statement.unsorted_texts())
        statement.execution.is_repeatable = False
        statement.verify()
        return output.columns

    def _declare_topics(self, statement: Statement) -> None:
        topics = statement.execution.request(self._session.cluster.topics())
        catalog = self._session.catalog
        catalog.update(topics)
        has_files = not self.sandboxed and self._files.declare(statement.text, topics)
        statement.use(self._session.user_tables.named(catalog.words()))
        if statement.user_tables:
            catalog.adapt_views()  # The spelling of their fields.
        has_topics = not catalog.words().isdisjoint(map(str.lower, table_names(topics).values()))
        statement.may_have_fractions = has_topics or has_files or bool(statement.user_tables)


def _copied(parameters: Values) -> Parameters:
    if parameters is None:
        return None
    if isinstance(parameters, str | bytes):
        raise TypeError("parameters are a list or a dictionary of values")
    if isinstance(parameters, Mapping):
        return {name: python_value(value) for name, value in parameters.items()}
    return [python_value(value) for value in parameters]


def _milliseconds(as_of: datetime | str) -> int:
    if isinstance(as_of, str):
        if as_of.isdigit() and len(as_of) not in _EPOCH_MS_DIGITS:
            raise ValueError(f"as_of={as_of!r} is ambiguous: write a date such as 2025-06-16, or epoch milliseconds")
        time_ms = parse_time(as_of)
    elif as_of.tzinfo is None:
        raise ValueError("as_of needs a time zone")
    else:
        time_ms = (as_of - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)
    if time_ms < 0:
        raise ValueError("as_of is before 1970")
    return time_ms
