"""Runs statements, and sends their rows to stdout, a file or a topic."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NoReturn

import duckdb

from ottla.analytics import AnalyticsError, BadRecordError, Connection, Result, advice
from ottla.analytics.cells import UnprintableError
from ottla.analytics.connection import MEMORY_LIMIT_BYTES
from ottla.analytics.database import words_of
from ottla.analytics.errors import LateColumnsError
from ottla.analytics.watchdog import MemoryCeiling
from ottla.cli.calls.schemas import failure_of
from ottla.cli.options import Failure
from ottla.cli.output.pipe import stdout_is_file, stdout_is_pipe
from ottla.cli.output.printing import count_text, emit, put, say
from ottla.cli.query.options import QueryOptions
from ottla.cli.query.output import encoded, print_table, replacing, rows_of, with_readable_headers, write_parquet
from ottla.cli.query.scripts import Statement
from ottla.cli.query.watch import Watch
from ottla.formats.registry_client import RegistryClientError
from ottla.operations.changes.units import parse_size
from ottla.runtime.host.cgroups import available_resources

_MEMORY_SETTINGS: Final = frozenset(("memory_limit", "max_memory"))


@contextmanager
def open_runner(options: QueryOptions) -> "Iterator[Runner]":
    memory_bytes = options.memory_bytes()
    memory_limit = None if memory_bytes is None else f"{memory_bytes}B"
    with explained():
        connection = options.connector()(memory_limit=memory_limit, csv=options.csv_settings())
    with connection:
        yield Runner(connection, options)


class Runner:
    """The statements of one command share a connection, and so its views and settings."""

    def __init__(self, connection: Connection, options: QueryOptions) -> None:
        self.connection = connection
        self._options = options
        self._thread = connection._session.thread  # noqa: SLF001 - only the owner of the process may use it
        self._ceiling = MemoryCeiling(options.memory_bytes() or available_resources().fit_bytes(MEMORY_LIMIT_BYTES))
        self._thread.ceiling = self._ceiling

    def run(self, statements: Sequence[Statement]) -> None:
        """Run statements up to the first error. Only the rows of the last one go to a file or a topic."""
        for statement in statements:
            try:
                with explained(statement.place):
                    self._run(statement.text, is_last=statement is statements[-1])
            except BaseException as error:
                # The memory of an overrun may stay with the process. Without /proc, only its peak is known.
                if self._thread.is_abandoned or self._thread.has_overrun:
                    self._exit(error)
                raise
            if not _MEMORY_SETTINGS.isdisjoint(words_of(statement.text)):
                self._follow_memory_limit()

    def _follow_memory_limit(self) -> None:
        [(limit,)] = self.connection.database.execute("SELECT current_setting('memory_limit')").fetchall()
        self._ceiling.limit_bytes = parse_size(limit)

    def _exit(self, error: BaseException) -> NoReturn:
        """End a statement that DuckDB does not end, with the process. Its file and its transaction are already gone."""
        status = 1
        try:
            self.connection.close()
            if isinstance(error, BrokenPipeError):
                status = 141
            elif isinstance(error, Failure):
                say(f"error: {error.message}\nfix: {error.fix}" if error.fix else f"error: {error.message}")
            else:
                status = 130
                say("DuckDB does not react to the interrupt, so the command ends")
            sys.stdout.flush()
        finally:
            os._exit(status)

    def _run(self, text: str, *, is_last: bool) -> None:
        options = self._options
        has_target = options.to_file is not None or options.to_topic is not None
        prints = not (has_target and is_last)
        warnings: list[str] = []
        self.connection.warn = warnings.append
        with Watch(self.connection, prints=prints) as watch, self.connection.sql(text) as result:
            if prints:
                _print(result, "table" if has_target else options.output, watch)
            elif not result.columns:
                raise Failure("the last statement has no result to write")
            elif options.to_file is not None:
                _write_file(result, Path(options.to_file), options.output)
            elif options.to_topic is not None:
                self._write_topic(result, options.to_topic, watch)
        for warning in warnings:
            say(f"warning: {advice.for_command_line(warning)}")
        for topic, count in result.skipped.items():
            say(f"warning: skipped {count_text(count, 'bad record')} of {topic}")

    def _write_topic(self, result: Result, topic: str, watch: Watch) -> None:
        options = self._options
        count = result.to_topic(
            topic,
            format=options.value_format,
            key=options.key_columns or None,
            key_format=options.key_format,
            tombstones=options.tombstones,
            keep_partitions=options.keep_partitions,
            transaction=not options.no_transaction,
        )
        watch.hide_progress()
        say(f"wrote {count_text(count, 'record')} to {topic}")


@contextmanager
def explained(place: str = "") -> Iterator[None]:
    """Raise the errors of DuckDB, of tables and of the registry as ``Failure``."""
    try:
        yield
    except BaseException as error:
        # A write notes how many records it has left in the topic.
        for note in getattr(error, "__notes__", ()):
            if note not in advice.FOR_TRACEBACKS:
                say(advice.for_command_line(note))
        if isinstance(error, RegistryClientError):
            raise failure_of(error) from None
        if isinstance(error, duckdb.Error | AnalyticsError):
            message = advice.for_command_line(str(error))
            raise Failure(f"{place}: {message}" if place else message, _fix_of(error)) from None
        raise


def _fix_of(error: Exception) -> str | None:
    if isinstance(error, LateColumnsError):
        return "write the result to a file, or pass --infer all."
    if isinstance(error, BadRecordError):
        return (
            f"`ottla consume {error.topic} -p {error.partition} -o {error.offset} -n 1` prints the record; "
            "--skip-bad-records skips and counts such records."
        )
    if isinstance(error, duckdb.OutOfMemoryException):
        return "raise --memory-limit."
    if isinstance(error, UnprintableError):
        return error.FIX
    return None


def _print(result: Result, output: str, watch: Watch) -> None:
    if not result.columns:
        return
    if not sys.stdout.isatty():
        # A file is read only when it is complete.
        _print_rows(result, output, watch, complete=stdout_is_file() or None)
        return
    # A person at a terminal may want only the first rows, and can disregard those of a false start.
    try:
        _print_rows(result, output, watch, complete=False)
    except LateColumnsError as error:
        # On stdout, so that the rows are never repeated without it.
        put(f"\nA later record of {error.topic} needs other columns. Disregard the rows above: all rows follow.\n\n")
        sys.stdout.flush()
        _print_rows(result, output, watch, complete=True)


def _print_rows(result: Result, output: str, watch: Watch, *, complete: bool | None) -> None:
    names, pages = rows_of(result, output, complete=complete)
    if sys.stdout.isatty() or stdout_is_pipe():
        # The rows may reach the terminal that shows the bar.
        watch.hide_progress()
    if output in ("table", "wide"):
        print_table(names, with_readable_headers(result.columns, pages), output)
    else:
        for piece in encoded(names, pages, output):
            emit(piece)
    sys.stdout.flush()


def _write_file(result: Result, path: Path, output: str) -> None:
    with replacing(path) as file:
        if output == "parquet":
            write_parquet(result, file)
        else:
            file.writelines(encoded(*rows_of(result, output, complete=True), output))
