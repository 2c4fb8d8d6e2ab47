"""Declares ``'prices.csv'`` as a view, which DuckDB prefers to its own reader.

As with topics, a file is read only when the binder asks for its columns, and not if a mere string has its name.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from os.path import expanduser, isfile
from pathlib import Path
from typing import Final

import pyarrow as pa

from ottla.analytics.catalog import Catalog, OutdatedViewError, qualified
from ottla.analytics.engines.interface import Handle
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.field_names import FieldNames, sql_names
from ottla.analytics.files.csv import CsvSettings, read_csv
from ottla.analytics.rewriting.fractions import batch_as, with_doubles_for
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.predicates import Condition

_QUOTED_FILE: Final = re.compile(r"""(['"])((?:(?!\1).|\1\1)*\.[ct]sv)\1""", re.IGNORECASE)

Reading = Callable[[], AbstractContextManager[None]]
"""Surrounds the reading of a file. A file is held in memory, beside the memory limit."""


class CsvViews:
    """The CSV files that the statements of a connection have named."""

    def __init__(self, catalog: Catalog, settings: CsvSettings, reading: Reading) -> None:
        self._reading = reading
        self._catalog = catalog
        self._settings = settings
        self._handles: dict[str, Handle] = {}

    def declare(self, statement: str, topics: Collection[str]) -> bool:
        """Declare the files that a statement may need, and return True if any. A topic hides a file of its name."""
        has_files = False
        for quote, spelling in _QUOTED_FILE.findall(statement):
            path = spelling.replace(2 * quote, quote)
            if path not in self._handles and path not in topics and isfile(expanduser(path)):
                self._create(path)
            has_files = has_files or path in self._handles
        return has_files

    def close(self) -> None:
        self._handles.clear()

    def _create(self, path: str) -> None:
        if path.lower() in map(str.lower, self._handles):
            raise AnalyticsError(f"the name of {path} differs from another file's only in case, which SQL ignores")
        engine = self._catalog.engine
        handle = engine.register(path, _CsvSource(path, self._settings, self._catalog, self._reading))
        engine.create_view(qualified(path, latest=False), f"FROM {handle.name}", handle)
        self._handles[path] = handle


class _CsvSource:
    """A ``Source`` that keeps a file's table until the file changes."""

    has_positions = False

    def __init__(self, path: str, settings: CsvSettings, catalog: Catalog, reading: Reading) -> None:
        self._reading = reading
        self._path = path
        self._settings = settings
        self._catalog = catalog
        self._version: tuple[int, ...] = ()
        self._table = pa.table({})
        self._names = FieldNames()

    @property
    def execution(self) -> Execution:
        return self._catalog.statement.execution

    def schema(self) -> pa.Schema:
        execution = self.execution
        with execution.recording_failure():
            status = Path(self._path).expanduser().stat()
            version = (status.st_ino, status.st_size, status.st_ctime_ns)
            if version != self._version:
                with self._reading():
                    table = read_csv(self._path, self._settings, execution.check_cancelled)
                self._table = table.rename_columns(sql_names(table.column_names))
                self._names = FieldNames(columns=dict(zip(self._table.column_names, table.column_names, strict=True)))
                self._version = version
            self._catalog.statement.files[self._path] = self._names
            if self._catalog.statement.adapt_spelling():
                raise OutdatedViewError(self._path)
        exact = self._table.schema
        with_doubles = pa.schema(field.with_type(with_doubles_for(field.type, None)) for field in exact)
        return self._catalog.statement.presented(exact, with_doubles)

    def estimated_rows(self) -> int:
        return len(self._table)

    def scan(self, schema: pa.Schema, conditions: Sequence[Condition]) -> Iterator[pa.RecordBatch]:
        batches: list[pa.RecordBatch] = self._table.select(schema.names).to_batches()
        return (batch_as(batch, schema) for batch in batches)
