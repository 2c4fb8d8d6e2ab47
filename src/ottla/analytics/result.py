"""The result of a statement, as rows, Arrow batches or a DataFrame."""

from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping
from copy import copy
from functools import partial
from itertools import accumulate, chain, islice
from traceback import format_exception_only
from typing import TYPE_CHECKING, Any, Final, Self, Unpack, get_args

import duckdb
import pyarrow as pa

from ottla.analytics import display, exactness, frames
from ottla.analytics.database import RELEASE, Column, batches_of
from ottla.analytics.engines.interface import BATCH_ROWS, Form, Output
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.field_names import FieldNames
from ottla.analytics.rewriting import fractions
from ottla.analytics.scans.table import LOOK_AHEAD_RECORDS
from ottla.analytics.session import Session
from ottla.analytics.statement import Statement
from ottla.analytics.writing.records import WriteOptions
from ottla.client import KafkaError
from ottla.formats.detection.detector import Detected
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegistryClientError

if TYPE_CHECKING:
    import pandas
    import polars

Row = tuple[Any, ...]

_BATCH_BYTES: Final = 16 * 1024 * 1024
_COLLECTS_ROWS: Final = RELEASE >= (2, 0)
"""DuckDB 2 computes all rows before it returns the first, beside the memory limit. It streams only Arrow."""


class Result:
    """The rows of a statement. A query runs when they are requested, each time over the same offsets.

    ``fetchone``, ``fetchall`` and iteration share one position. The other methods return all rows. A result that is
    partly read ends with the connection's next statement, and then raises ``AnalyticsError``.

    A prompt or a notebook shows the first rows. That runs a query, but no other statement, and moves no position.
    """

    def __init__(
        self,
        session: Session,
        statement: Statement,
        *,
        columns: list[Column],
        skipped: Mapping[str, int],
        write: Callable[..., int],
    ) -> None:
        self.columns = columns
        """Empty for a statement without rows. Records can widen the columns until the first rows are returned."""
        self._session = session
        self._statement = statement
        self._write = write
        """``Connection.write``. The reference also keeps the connection open."""
        self._skipped_earlier = Counter(skipped)
        self._rows: Iterator[Row] | None = None
        self._has_final_columns = False
        self._is_closed = False

    @property
    def skipped(self) -> dict[str, int]:
        """The number of bad records that the statements of the text have skipped so far, by topic."""
        return dict(self._skipped_earlier + self._statement.execution.skipped())

    @property
    def field_names(self) -> FieldNames:
        """The names that the fields of the statement's topics have in their records, for a copy of the rows."""
        return self._statement.field_names()

    def fetchone(self) -> Row | None:
        """Return the next row, or None after the last."""
        return next(iter(self), None)

    def fetchall(self) -> list[Row]:
        """Return the remaining rows."""
        if self._rows is not None or not self.columns:
            return list(self)
        rows = self._session.run(self._statement, lambda: list(chain.from_iterable(self._pages())))
        self._rows = iter(())
        return rows

    def __iter__(self) -> Iterator[Row]:
        if self._rows is None:
            # With DuckDB 2, programs can rely on iteration to have the columns of all records.
            pages = partial(self._pages, streams=True)
            self._rows = _Rows(self._stream(pages, complete=_COLLECTS_ROWS or None)) if self.columns else iter(())
        return self._rows

    def batches(self, *, lossless: bool = False, complete: bool | None = None) -> pa.RecordBatchReader:
        """Stream the rows. With ``lossless``, types that Arrow lacks are DuckDB's extension types.

        With ``complete``, the columns are checked with all records before the first batch, however many they are.
        That is the default for JSON without a schema. With ``False``, the first rows of a large topic come at once, and
        a later record that needs other columns raises ``BadRecordError``. The connection's later streams of that
        topic are ``complete``, so reading the result again succeeds.
        """
        if not self.columns:
            return pa.table({}).to_reader()
        stream = self._stream(lambda: self._batches(lossless=lossless), complete=complete)
        return pa.RecordBatchReader.from_batches(stream.ready[0].schema, filter(len, stream))

    def arrow(self) -> pa.Table:
        """Return all rows as an Arrow table."""
        if not self.columns:
            return pa.table({})
        return self._session.run(self._statement, lambda: pa.Table.from_batches(self._batches(lossless=False)))

    def df(self, *, decimals: bool = False) -> "pandas.DataFrame":
        """Return all rows for pandas. Integers with NULL have nullable types.

        Fractions without a schema are floats. With ``decimals`` they are ``Decimal`` objects, like declared decimals.
        """
        return frames.to_pandas(self.arrow() if decimals else self._with_floats(), self.columns)

    def pl(self, *, decimals: bool = False) -> "polars.DataFrame":
        """Return all rows for Polars. Fractions without a schema are floats, unless ``decimals`` is set."""
        return frames.to_polars(self.arrow() if decimals else self._with_floats(), self.columns)

    def to_topic(self, topic: str, **options: Unpack[WriteOptions]) -> int:
        """Write the rows to a topic, as ``Connection.write`` does. Return their number."""
        return self._write(topic, self, **options)

    def _binary_formats(self) -> dict[Part, Detected]:
        """Return the binary formats in which the statement reads its columns ``_key`` and ``_value``."""
        names = {column.name for column in self.columns}
        formats = {}
        for part in get_args(Part):
            found = [known for table in self._statement.tables.values() if (known := table.decoder.binary_format(part))]
            # If the tables differ, it is not known from which of them the column comes.
            if f"_{part}" in names and found and all(known == found[0] for known in found):
                formats[part] = found[0]
        return formats

    def close(self) -> None:
        """Stop reading."""
        self._is_closed = True
        self._session.finish(self._statement)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return self._preview().text()

    def _repr_html_(self) -> str:
        return self._preview().html()

    def _repr_mimebundle_(self, **_: object) -> dict[str, str]:
        """Give a notebook both forms from one run."""
        preview = self._preview()
        return {"text/plain": preview.text(), "text/html": preview.html()}

    def _preview(self) -> display.Preview:
        """Return the first rows, or why they cannot be shown. This result and all others stay as they are."""
        if not self.columns:
            return display.Preview.of_message("<Result without rows>")
        if self._is_closed or not self._session.is_idle():
            columns = ", ".join(f"{column.name} {column.type}" for column in self.columns)
            return display.Preview.of_message(f"<Result ({columns}): it is closed, or its connection is being read>")
        # The copy has the same offsets or stored rows, but an execution of its own, which Ctrl-C may end.
        statement = copy(self._statement)
        other = Result(self._session, statement, columns=self.columns, skipped=self._skipped_earlier, write=self._write)
        try:
            return self._session.run(statement, other._first_rows)
        except (duckdb.Error, AnalyticsError, KafkaError, RegistryClientError, OSError) as error:
            return display.Preview.of_message("".join(format_exception_only(error)))

    def _first_rows(self) -> display.Preview:
        converter = self._converter()
        batches = []
        for batch in self._batches(lossless=True):
            batches.append(batch)
            if sum(map(len, batches)) > display.ROWS_MAX:
                break
        return display.preview_of(converter, pa.Table.from_batches(batches), self.columns, sum(self.skipped.values()))

    def _with_floats(self) -> pa.Table:
        """Return all rows, with doubles for the decimals that would be doubles if the tables' fractions were."""
        table = self.arrow()
        targets = [fractions.with_doubles_for(kind, None) for kind in table.schema.types]
        if not self._statement.has_fractions or targets == table.schema.types:
            return table
        # A statement that has run once cannot be bound again, so all its fractions become doubles.
        if self._statement.stored_rows is None and (others := self._session.run(self._statement, self._bind_doubles)):
            targets = list(map(fractions.with_doubles_for, table.schema.types, (column.type for column in others)))
        return pa.Table.from_arrays(list(map(fractions.to_doubles, table.columns, targets)), table.column_names)

    def _bind_doubles(self) -> list[Column] | None:
        return self._session.precision.columns_with_doubles(self._statement, self._statement.sql)

    def _stream[T](self, open_parts: Callable[[], Iterator[T]], *, complete: bool | None) -> "_Stream[T]":
        """Begin a stream. If unread records may still widen its columns, first run the statement to its end."""
        stream = _Stream(self._session, self._statement, open_parts)
        late = [table for topic, table in self._statement.tables.items() if topic in self._session.late_topics]
        if stream.is_finished or not self._may_widen(complete=True if late else complete):
            return stream
        # A join or a series can have far more rows than its topics, and its reader may want only the first.
        self._has_final_columns = self._run_to_end(LOOK_AHEAD_RECORDS if complete is False else None)
        if late and not self._has_final_columns:
            self._session.run(self._statement, partial(self._session.catalog.look_at_all, late))
        return _Stream(self._session, self._statement, open_parts)

    def _run_to_end(self, rows_max: int | None = None) -> bool:
        """Run the statement, and discard its rows. Return False if it was ended after more than ``rows_max``."""

        def discard() -> bool:
            counts = accumulate(map(len, self._batches(lossless=True)))
            return all(rows_max is None or count <= rows_max for count in counts)

        return not self.columns or self._session.run(self._statement, discard)

    def _may_widen(self, *, complete: bool | None) -> bool:
        statement = self._statement
        tables = [table for table in statement.tables.values() if table.is_sampled]
        if self._has_final_columns or statement.stored_rows is not None or not tables:
            return False
        # A sort or an aggregation has read all its input. Only a UNION begins a scan after the first rows.
        if all(table.is_scanned for table in tables) and "union" not in self._session.catalog.words():
            return False
        if complete is False and statement.execution.progress.expected > LOOK_AHEAD_RECORDS:
            return False
        return complete or any(table.decoder.is_schemaless for table in tables)

    def _pages(self, *, streams: bool = False) -> Iterator[list[Row]]:
        columns = self._current_columns()
        needs_stream = streams and _COLLECTS_ROWS and all(exactness.survives_arrow(column.type) for column in columns)
        if needs_stream or exactness.may_have_nanoseconds(columns):
            yield from self._checked_pages()
            return
        output = self._submit("rows")
        while rows := output.fetchmany(self._batch_rows()):
            yield rows
        self._statement.verify()

    def _checked_pages(self) -> Iterator[list[Row]]:
        """Yield the rows by way of Arrow, which streams, and shows the nanoseconds that DuckDB's rows would drop."""
        converter = self._converter()
        for batch in filter(len, self._batches(lossless=True)):
            for values, column in zip(batch.columns, self.columns, strict=True):
                exactness.check_microseconds(values, column, timestamps=True)
            # DuckDB 1.5 cannot read a table with a repeated name.
            table = pa.table(batch).rename_columns(frames.unique_names(batch.schema.names))
            yield converter.from_arrow(table).fetchall()

    def _converter(self) -> duckdb.DuckDBPyConnection:
        """Return a second connection with the same time zone, which converts values while the statement runs."""
        database = self._session.database
        converter = self._session.outputs.enter_context(database.cursor())
        converter.execute("SET TimeZone = ?", database.execute("SELECT current_setting('TimeZone')").fetchall()[0])
        return converter

    def _current_columns(self) -> list[Column]:
        """Return the columns of the next run. Records may have widened them since the last one."""
        statement = self._statement
        if statement.stored_rows is not None or not any(table.widenings for table in statement.tables.values()):
            return self.columns
        return self._session.bind(statement).columns

    def _batches(self, *, lossless: bool) -> Iterator[pa.RecordBatch]:
        """Yield at least one batch, so that an empty result has a schema."""
        self._session.database.execute(f"SET arrow_lossless_conversion = {lossless}")
        reader = self._session.outputs.enter_context(self._submit("stream").arrow_reader())
        names = [column.name for column in self.columns]
        is_renamed = self._statement.sql != self._statement.text
        is_empty = True
        for batch in batches_of(reader):
            for values, column in zip(batch.columns, self.columns, strict=True):
                exactness.check_arrow(values, column, lossless=lossless)
            is_empty = False
            yield batch.rename_columns(names) if is_renamed else batch
        self._statement.verify()
        if is_empty:
            empty = pa.RecordBatch.from_arrays(
                [pa.nulls(0, kind) for kind in reader.schema.types], schema=reader.schema
            )
            yield empty.rename_columns(names) if is_renamed else empty

    def _batch_rows(self) -> int:
        """Return how many rows to take from DuckDB at once: fewer if the records are large."""
        record_bytes = max((table.record_bytes for table in self._statement.tables.values()), default=1)
        return max(1, min(BATCH_ROWS, _BATCH_BYTES // record_bytes))

    def _submit(self, form: Form) -> Output:
        if self._is_closed:
            raise AnalyticsError("the result is closed")
        output = self._session.submit(self._statement, form, self._batch_rows())
        self.columns = output.columns
        return output


class _Stream[T](Iterator[T]):
    """The parts of a run's result. Unlike a generator it raises again after an error, instead of seeming complete.

    It begins with two parts, so that a short result is finished and verified before any of it is returned.
    """

    def __init__(self, session: Session, statement: Statement, open_parts: Callable[[], Iterator[T]]) -> None:
        self._session = session
        self._open_parts = open_parts
        self.ready = session.run(statement, self._begin, keep_open=True)
        self.is_finished = len(self.ready) < 2

    def __next__(self) -> T:
        if not self.ready and not self.is_finished:
            self.ready = self._session.resume(self._run_number, lambda: self._take(1))
            self.is_finished = not self.ready
        if not self.ready:
            raise StopIteration
        return self.ready.pop(0)

    def _begin(self) -> list[T]:
        self._run_number = self._session.run_number
        self._parts = self._open_parts()
        return self._take(2)

    def _take(self, count: int) -> list[T]:
        parts = list(islice(self._parts, count))
        self._session.has_unread_rows = len(parts) == count
        return parts


class _Rows(Iterator[Row]):
    """The rows of pages. ``itertools.chain`` would seem complete after an error."""

    def __init__(self, pages: Iterator[list[Row]]) -> None:
        self._pages = pages
        self._page: deque[Row] = deque()

    def __next__(self) -> Row:
        if not self._page:
            self._page.extend(next(self._pages))
        return self._page.popleft()
