"""The operations for which DuckDB's public and private interfaces differ."""

from collections.abc import Iterator, Sequence
from typing import Any, Final, Literal, Protocol

import pyarrow as pa
from msgspec import Struct

from ottla.analytics.database import Column, Parameters
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.predicates import Condition

BATCH_ROWS: Final = 8192
DEFERRED: Final = "the columns of this statement depend on its parameters, or on the values of a PIVOT"

Form = Literal["rows", "stream", "stored"]
"""How an output will be read: with ``fetchmany``, ``arrow_reader`` or ``store``."""


class Source(Protocol):
    """Rows that DuckDB can scan any number of times. DuckDB calls the methods from any of its threads."""

    has_positions: bool
    """Whether the rows have the columns of ``POSITIONS``. Otherwise ``scan`` gets no conditions."""

    @property
    def execution(self) -> Execution:
        """The run that reads the source."""

    def schema(self) -> pa.Schema:
        """Return the columns. Called whenever a statement that uses the source is bound."""

    def estimated_rows(self) -> int:
        """Return a number of rows by which to order joins."""

    def scan(self, schema: pa.Schema, conditions: Sequence[Condition]) -> Iterator[pa.RecordBatch]:
        """Yield these columns of the rows that satisfy all conditions."""


class Handle(Protocol):
    """Rows that statements can read while the handle exists."""

    @property
    def name(self) -> str:
        """The SQL for the rows as a table."""


class Signature(Struct, frozen=True, kw_only=True):
    """A statement that is bound, and has not run."""

    columns: list[Column]
    writes: bool
    why_unknown: str = ""
    """The reason if the columns are known only once the statement runs."""


class Output(Protocol):
    """A running statement."""

    columns: list[Column]
    """Empty unless the statement returns rows."""

    def fetchmany(self, count: int) -> list[tuple[Any, ...]]:
        """Return the next rows, or none after the last."""

    def arrow_reader(self) -> pa.RecordBatchReader:
        """Stream the rows."""

    def store(self) -> Handle | None:
        """Run the statement to its end, and keep its rows if it has columns."""

    def close(self) -> None:
        """End the statement, and wait for DuckDB's threads."""


class Engine(Protocol):
    """Runs the statements of one connection, one at a time."""

    def register(self, label: str, source: Source) -> Handle:
        """Make a source readable by views, without calling it. EXPLAIN may show the label."""

    def create_view(self, name: str, query: str, source: Handle) -> None:
        """Create or replace a view of one source, without calling that."""

    def drop_view(self, name: str, source: Handle) -> None:
        """Drop the view of a source."""

    def bind(self, text: str, parameters: Parameters) -> Signature:
        """Bind one statement."""

    def plan(self, text: str) -> str | None:
        """Return ``serialized_plan`` of a statement without parameters, or None if DuckDB has none for it."""

    def submit(self, text: str, parameters: Parameters, form: Form, batch_rows: int = BATCH_ROWS) -> Output:
        """Start one statement. A batch of its output has at most ``batch_rows``."""
