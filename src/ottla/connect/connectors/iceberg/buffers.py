"""The rows of a table between two commits, and the data files that they become.

A buffer writes with the table as it was when its rows were converted; field IDs keep that valid after schema changes.
"""

from typing import Any, Final, Protocol

import pyarrow as pa
from pyiceberg.manifest import DataFile
from pyiceberg.table import Table

from ottla.connect.connectors.iceberg.data_files import write_files
from ottla.connect.connectors.iceberg.destination import Destination, Row
from ottla.connect.connectors.iceberg.incomplete import IncompleteRows
from ottla.connect.connectors.iceberg.routing import Operation
from ottla.connect.connectors.iceberg.schemas import arrow_schema
from ottla.connect.connectors.iceberg.snapshots import FileChanges

_DATA_FILE_BYTES: Final = 8192
_FIELD_BYTES: Final = 150
"""Estimates of the memory for the statistics of a data file, and for a column of a batch beyond its values."""


class Buffer(Protocol):
    """Rows that are not committed. A method that fails can be called again."""

    def add(self, row: Row, operation: Operation) -> None: ...

    def size_bytes(self) -> int:
        """Return about how much memory the buffer takes."""
        ...

    def spill(self) -> None:
        """Write data files to free memory, if the buffer can."""
        ...

    def stage(self, latest: Table, branch: str, incomplete: IncompleteRows) -> FileChanges:
        """Write the data files for a commit to ``latest``, and update its ``incomplete`` rows."""
        ...


class Appends:
    """New rows, which become record batches and then data files."""

    def __init__(self, destination: Destination) -> None:
        self._destination = destination
        self._rows: list[Row] = []
        self._batches: list[Any] = []
        self._batch_bytes = 0
        self._files: list[DataFile] = []

    def add(self, row: Row, operation: Operation) -> None:
        assert operation is Operation.INSERT
        self._rows.append(row)

    def size_bytes(self) -> int:
        self._seal()
        return self._batch_bytes + len(self._files) * _DATA_FILE_BYTES

    def spill(self) -> None:
        self._seal()
        if self._batches:
            self._files += write_files(self._destination.table, self._batches)
            self._batches = []
            self._batch_bytes = 0

    def stage(self, latest: Table, branch: str, incomplete: IncompleteRows) -> FileChanges:
        del latest, branch, incomplete
        self.spill()
        return FileChanges(added=self._files)

    def _seal(self) -> None:
        if self._rows:
            schema = arrow_schema(self._destination.table.schema())
            self._batches.append(pa.RecordBatch.from_pylist(self._rows, schema))
            self._batch_bytes += batch_bytes(self._batches[-1])
            self._rows = []


def batch_bytes(batch: Any) -> int:
    """Return about how much memory a record batch takes."""
    return int(batch.get_total_buffer_size() + _FIELD_BYTES * batch.num_columns)
