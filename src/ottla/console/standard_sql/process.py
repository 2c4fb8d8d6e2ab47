"""The process of one statement: reads a ``Request``, and writes an ``Answer`` or a ``Failure``.

Its DuckDB is sandboxed and ends with it, and SQL has no way to write to a topic. So a statement can change nothing.
"""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, Literal, NoReturn

import duckdb
import msgspec
import pyarrow as pa

from ottla.analytics import AnalyticsError, BadRecordError, Connection, Result, advice, connect, headers
from ottla.analytics.cells import UnprintableError, cells_of
from ottla.analytics.database import Column
from ottla.analytics.errors import LateColumnsError
from ottla.analytics.watchdog import MemoryCeiling, Watchdog
from ottla.client import AuthorizationError, KafkaError
from ottla.console.settings import QUERY_MEMORY
from ottla.console.standard_sql.messages import RESULT_BYTES_MAX, ROWS_MAX, Answer, Failure, Request
from ottla.console.tokens import TokenSource, token_settings
from ottla.formats.registry_client import RegistryClientError
from ottla.runtime.children import receive_settings

_PAGE_ROWS: Final = 16
_MESSAGE_CHARACTERS_MAX: Final = 4000


def main() -> None:
    request = receive_settings(Request)
    if request.token is not None:
        request.config.update(token_settings(_following(request.token)))
    watchdog = Watchdog(request.directory)
    # What a library prints must not become a part of the reply.
    output = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    ceiling = MemoryCeiling(request.memory_bytes_max)
    replying = threading.Lock()

    def reply(message: Answer | Failure) -> NoReturn:
        with replying:
            try:
                output.write(msgspec.json.encode(message) + b"\n")
                output.flush()
            finally:
                watchdog.exit()

    def check_memory() -> None:
        if (overrun := ceiling.overrun()) and not replying.locked():
            reply(Failure(status=400, message=f"{overrun} ({QUERY_MEMORY})"))

    watchdog.start(check_memory)
    try:
        reply(_run(request))
    except (duckdb.Error, AnalyticsError, KafkaError, RegistryClientError, OSError) as error:
        reply(_failure(error))


def _following(token: str) -> TokenSource:
    """Return a source of the latest token that the console has sent."""

    def read() -> None:
        nonlocal token
        with suppress(OSError):
            for line in sys.stdin.buffer:
                token = line.decode().strip()

    threading.Thread(target=read, name="tokens", daemon=True).start()
    return lambda: token


def _run(request: Request) -> Answer:
    """Run the statement. A user cannot ask to skip bad records, so that is done after the first, with a warning."""
    connection = _connect(request, "error")
    try:
        return _answer(*_start(connection, request.sql))
    except BadRecordError as error:
        example = str(error)[:_MESSAGE_CHARACTERS_MAX]
    connection.close()
    connection = _connect(request, "skip")
    result, warnings = _start(connection, request.sql)
    answer = _answer(result, warnings)
    for topic, count in result.skipped.items():
        records = f"1 bad record of {topic} was" if count == 1 else f"{count:,} bad records of {topic} were"
        answer.warnings.append(f"The result is incomplete: {records} skipped.")
    if result.skipped:
        answer.warnings.append(f"For example, {advice.for_console(example)}")
    return answer


def _connect(request: Request, bad_records: Literal["error", "skip"]) -> Connection:
    connection = connect(
        request.config["bootstrap.servers"],
        config=request.config,
        bad_records=bad_records,
        memory_limit=f"{request.memory_bytes_max}B",
        sandboxed=True,
    )
    connection.sql("SET TimeZone = 'UTC'")
    return connection


def _start(connection: Connection, sql: str) -> tuple[Result, list[str]]:
    """Return the result of a statement, and its warnings."""
    warnings: list[str] = []
    connection.warn = warnings.append
    return connection.sql(sql), warnings


def _answer(result: Result, warnings: list[str]) -> Answer:
    try:
        return _first_rows(result, warnings)
    except LateColumnsError:
        return _first_rows(result, warnings)  # This run finds all columns first.


def _first_rows(result: Result, warnings: list[str]) -> Answer:
    rows: list[msgspec.Raw] = []
    size = 0
    for row in _encoded_rows(result):
        size += len(row)
        if len(rows) == ROWS_MAX or size > RESULT_BYTES_MAX:
            reason = "" if len(rows) == ROWS_MAX else f", because it has more than {RESULT_BYTES_MAX >> 20} MiB"
            warnings.append(f"The result was cut after {len(rows):,} rows{reason}. `ottla query` returns all rows.")
            break
        rows.append(msgspec.Raw(row))
    return Answer(
        columns=[column.name for column in result.columns],
        types=[str(column.type) for column in result.columns],
        rows=rows,
        warnings=warnings,
    )


def _encoded_rows(result: Result) -> Iterator[bytes]:
    for batch in result.batches(complete=False):
        for start in range(0, len(batch), _PAGE_ROWS):
            arrays = batch.slice(start, _PAGE_ROWS).columns
            yield from map(msgspec.json.encode, zip(*map(_cells, arrays, result.columns), strict=True))


def _cells(array: pa.Array, column: Column) -> list[Any]:
    cells = cells_of(array, column.type)
    return list(map(headers.readable, cells)) if headers.are_headers(column) else cells


def _failure(error: Exception) -> Failure:
    message = str(error)[:_MESSAGE_CHARACTERS_MAX]
    if isinstance(error, duckdb.OutOfMemoryException):
        # The rest is DuckDB's advice to change settings that are locked.
        message = f"{message.splitlines()[0]} ({QUERY_MEMORY})"
    elif isinstance(error, UnprintableError):
        message = f"{message}: {error.FIX}"
    else:
        message = advice.for_console(message)
    is_refused = isinstance(error, AuthorizationError) or (
        isinstance(error, RegistryClientError) and error.status == 403
    )
    return Failure(status=403 if is_refused else 400, message=message)


if __name__ == "__main__":
    main()
