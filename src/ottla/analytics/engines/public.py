"""Drives DuckDB through its public interfaces only.

These ask for the columns of a dataset when it is registered, but a topic must be read only if a statement uses it. So
a topic's view selects from a temporary view that does not exist. When the binder reports that one as missing, the
engine registers the source, creates the temporary view, and repeats the statement, of which nothing has run::

    public.orders -> __ottla_1_view (the view's query) -> __ottla_1 -> __ottla_1_dataset
"""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import count
from typing import Any, Final
from weakref import WeakValueDictionary

import duckdb
import pyarrow as pa
from duckdb import ExpectedResultType, StatementType

from ottla.analytics.database import RELEASE, Column, Parameters, batches_of, words_of
from ottla.analytics.engines.datasets import SourceDataset
from ottla.analytics.engines.interface import BATCH_ROWS, DEFERRED, Form, Handle, Output, Signature, Source
from ottla.analytics.engines.plans import PLAN_ERROR, SourceView, plan_without_sources, serialized_plan
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.exactness import check_arrow
from ottla.analytics.frames import unique_names
from ottla.client import KafkaError
from ottla.formats.registry.rest import RegistryClientError

_MISSING: Final = re.compile(r'Table with name "?(__ottla_\d+)(?:_view)?"? does not exist')
_LISTS_COLUMNS: Final = re.compile(
    r"\binformation_schema \. columns\b|\b(duckdb_columns|pg_attribute|show all|show_tables_expanded)\b"
    r"|^(show|desc|describe)( ;)?$"
)
_NESTED_WRITE: Final = re.compile(r"\b(as|materialized)( \()+ (insert|update|delete|merge)\b")


class _Registration:
    """Implements ``Handle``, for a source or for stored rows."""

    def __init__(self, name: str, rows: Source | pa.Table) -> None:
        self.name = name
        self.rows = rows
        self.view = ""
        self.query = ""


class PublicEngine:
    """Implements ``Engine``."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self._database = database
        self._numbers = count(1)
        self._registrations: WeakValueDictionary[str, _Registration] = WeakValueDictionary()
        self._attached: set[str] = set()
        """The registrations whose temporary views exist."""
        self._hidden: set[str] = set()
        """The registrations whose views are dropped for one statement, because their columns are not known."""

    def register(self, label: str, source: Source | pa.Table) -> Handle:
        registration = _Registration(f"__ottla_{next(self._numbers)}", source)
        self._registrations[registration.name] = registration
        return registration

    def create_view(self, name: str, query: str, source: Handle) -> None:
        registration = self._registrations[source.name]
        registration.view = name
        registration.query = query
        # DuckDB 1.5 binds every new view.
        self._database.execute(f"""
            CREATE OR REPLACE TEMPORARY VIEW {source.name}_view AS SELECT NULL AS unknown;
            CREATE OR REPLACE VIEW {name} AS FROM {source.name}_view;
            DROP VIEW {source.name}_view
        """)  # noqa: S608 - quoted names

    def drop_view(self, name: str, source: Handle) -> None:
        self._registrations[source.name].view = ""
        self._hidden.discard(source.name)
        self._database.execute(f"DROP VIEW IF EXISTS {name}")

    def bind(self, text: str, parameters: Parameters) -> Signature:
        *earlier, parsed = self._database.extract_statements(text)
        words = " ".join(words_of(text))
        # Reported as writing, a statement runs at once. DuckDB then names any missing parameters.
        if earlier or (parsed.named_parameters and not parameters):
            return Signature(columns=[], writes=True, why_unknown=DEFERRED)
        if parsed.type != StatementType.SELECT or _NESTED_WRITE.search(words):
            reason = f"with DuckDB {duckdb.__version__}, only a plain query can be described without running it"
            return Signature(columns=[], writes=True, why_unknown=reason)
        writes = "nextval (" in words
        columns = self._with_sources(text, lambda: self._columns(text, parameters, writes=writes))
        return Signature(columns=columns, writes=writes)

    def plan(self, text: str) -> str | None:
        def serialize() -> str | None:
            plan = serialized_plan(self._database, text)
            if not plan.startswith(PLAN_ERROR):
                return plan
            if _MISSING.search(message := json.loads(plan)["error_message"]):
                raise duckdb.CatalogException(message)
            views = [
                SourceView(f"CREATE OR REPLACE TEMPORARY VIEW {name} AS FROM {name}_dataset", f"{name}_dataset", schema)
                for name, schema in self._schemas()
            ]
            return plan_without_sources(self._database, text, views)

        return self._with_sources(text, serialize)

    def submit(self, text: str, parameters: Parameters, form: Form, batch_rows: int = BATCH_ROWS) -> Output:
        if form == "stored":
            self._database.execute("SET arrow_lossless_conversion = true")
        parsed = self._database.extract_statements(text)[-1]

        def start() -> duckdb.DuckDBPyConnection | duckdb.DuckDBPyRelation | None:
            # DuckDB 2 streams Arrow only from a relation. In 1.5 a relation with parameters stores all its rows.
            if form != "rows" and RELEASE >= (2, 0):
                return self._database.sql(text, params=parameters)
            return self._database.execute(text, parameters)

        result = self._with_sources(text, start)
        if result is None:
            return _Output(self, self._database, self._database, [], batch_rows)
        columns = [Column(name=name, type=kind) for name, kind, *_ in result.description or ()]
        if _is_status(columns, parsed):
            columns = []
        return _Output(self, self._database, result, columns, batch_rows)

    def _schemas(self) -> Iterator[tuple[str, pa.Schema]]:
        """Yield the name and the columns of each source that is attached."""
        for name in self._attached:
            if not isinstance(rows := self._registrations[name].rows, pa.Table):
                yield name, rows.schema()

    def _columns(self, text: str, parameters: Parameters, *, writes: bool) -> list[Column]:
        can_be_described = words_of(text)[0] not in ("desc", "describe", "show", "summarize")
        if can_be_described and (writes or (parameters and RELEASE < (2, 0))):
            # As a relation, such a query would run at once.
            described = self._database.execute(f"DESCRIBE {text}", parameters).fetchall()
            return [Column(name=name, type=self._database.sqltype(kind)) for name, kind, *_ in described]
        relation = self._database.sql(text, params=parameters)
        return [Column(name=name, type=kind) for name, kind in zip(relation.columns, relation.types, strict=True)]

    def _with_sources[T](self, text: str, action: Callable[[], T]) -> T:
        """Run an action that binds a statement, with the current columns of the sources that it needs."""
        self._detach()
        self._restore_views()
        if _LISTS_COLUMNS.search(" ".join(words_of(text))):
            self._describe_views()
        while True:
            try:
                return action()
            except duckdb.CatalogException as error:
                missing = _MISSING.search(str(error))
                if missing is None and self._hidden:
                    # The statement may read a hidden topic, and should then fail with that topic's error.
                    self._restore_views()
                    continue
                if missing is None or missing[1] in self._attached or missing[1] not in self._registrations:
                    raise
            self._attach(self._registrations[missing[1]])

    def _describe_views(self) -> None:
        """Give the catalog the columns of all views. It keeps those that a view had when it was created."""
        for registration in list(self._registrations.values()):
            if not registration.view:
                continue
            try:
                self._attach(registration)
            except AnalyticsError, KafkaError, RegistryClientError, OSError:
                # The view would list its placeholder column. The error is not the cause of any later one.
                self._database.execute(f"DROP VIEW IF EXISTS {registration.view}")
                self._hidden.add(registration.name)
                registration.rows.execution.failure = None
            else:
                self._database.execute(f"CREATE OR REPLACE VIEW {registration.view} AS FROM {registration.name}_view")
        self._detach()  # The temporary views would be listed too.

    def _restore_views(self) -> None:
        while self._hidden:
            if (registration := self._registrations.get(self._hidden.pop())) is not None:
                self.create_view(registration.view, registration.query, registration)

    def _attach(self, registration: _Registration) -> None:
        name = registration.name
        self._attached.add(name)
        if isinstance(registration.rows, pa.Table):
            self._database.register(name, registration.rows)
            return
        dataset = SourceDataset(registration.rows)
        self._database.register(f"{name}_dataset", dataset)
        self._database.execute(f"CREATE TEMPORARY VIEW {name} AS {dataset.query(f'{name}_dataset')}")
        self._database.execute(f"CREATE TEMPORARY VIEW {name}_view AS {registration.query}")

    def _detach(self) -> None:
        for name in self._attached:
            self._database.unregister(f"{name}_dataset")
            self._database.unregister(name)
            self._database.execute(f"DROP VIEW IF EXISTS {name}; DROP VIEW IF EXISTS {name}_view")
        self._attached.clear()


class _Output:
    def __init__(
        self,
        engine: PublicEngine,
        database: duckdb.DuckDBPyConnection,
        result: duckdb.DuckDBPyConnection | duckdb.DuckDBPyRelation,
        columns: list[Column],
        batch_rows: int,
    ) -> None:
        self.columns = columns
        self._batch_rows = batch_rows
        self._engine = engine
        self._database = database
        self._result = result

    def fetchmany(self, count: int) -> list[tuple[Any, ...]]:
        return self._database.fetchmany(count)

    def arrow_reader(self) -> pa.RecordBatchReader:
        return self._result.to_arrow_reader(self._batch_rows)

    def store(self) -> Handle | None:
        if not self.columns:
            return None  # A statement without rows is not streamed.
        with self.arrow_reader() as reader:
            rows = pa.Table.from_batches(self._checked(reader), reader.schema)
        # DuckDB 1.5 cannot read a table with a repeated name.
        return self._engine.register("", rows.rename_columns(unique_names(rows.column_names)))

    def close(self) -> None:
        # Only the next statement ends a result.
        with suppress(duckdb.InterruptException):
            self._database.execute("SELECT 1").fetchall()

    def _checked(self, reader: pa.RecordBatchReader) -> Iterator[pa.RecordBatch]:
        for batch in batches_of(reader):
            for values, column in zip(batch.columns, self.columns, strict=True):
                check_arrow(values, column, lossless=True)
            yield batch


def _is_status(columns: Sequence[Column], parsed: duckdb.Statement) -> bool:
    """Return True for the column in which DuckDB reports the success of a statement, or how many rows it changed."""
    if parsed.expected_result_type == [ExpectedResultType.QUERY_RESULT] or "returning" in words_of(parsed.query):
        return False
    return [column.name for column in columns] in (["Count"], ["Success"])
