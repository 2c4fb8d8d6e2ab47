"""The shortcut through private interfaces of DuckDB 2.0. No other module imports them."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final
from weakref import WeakValueDictionary

import duckdb
import pyarrow as pa
from duckdb import _seam
from duckdb._sources import ArrowScanSource, nodes

from ottla.analytics.database import Column, Parameters
from ottla.analytics.engines.interface import BATCH_ROWS, DEFERRED, Form, Handle, Output, Signature, Source
from ottla.analytics.engines.plans import SourceView, plan_without_sources
from ottla.analytics.scans.metadata import POSITIONS, TIMESTAMP
from ottla.analytics.scans.predicates import And, Between, Condition, OneOf, Or

_DEPTH_MAX: Final = 100
"""Deeper conditions are left to DuckDB, which has no recursion limit."""
_COMPARISONS: Final = frozenset(("=", "!=", "<", "<=", ">", ">="))


class PrivateEngine:
    """Implements ``Engine``."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self._database = database
        self._sources: WeakValueDictionary[str, _ArrowSource] = WeakValueDictionary()
        self._views: dict[str, str] = {}
        """The definition of the view of each source."""

    def register(self, label: str, source: Source) -> Handle:
        adapter = _ArrowSource(source)
        handle: Handle = _seam.register_source(self._database, adapter, label)
        self._sources[handle.name] = adapter
        return handle

    def create_view(self, name: str, query: str, source: Handle) -> None:
        self._database.execute(f"CREATE OR REPLACE VIEW {name} WITH (DEFER_BINDING) AS {query}")
        self._views[source.name] = f"CREATE OR REPLACE VIEW {name} AS {query}"

    def drop_view(self, name: str, source: Handle) -> None:
        self._database.execute(f"DROP VIEW IF EXISTS {name}")
        self._views.pop(source.name, None)

    def bind(self, text: str, parameters: Parameters) -> Signature:
        bound = _seam.bind(self._database, text, values=parameters)
        columns = []
        if bound.return_type == "query_result":
            columns = [Column(name=name, type=kind) for name, kind in zip(bound.names, bound.types, strict=True)]
        return Signature(columns=columns, writes=bound.writes, why_unknown=DEFERRED if bound.deferred else "")

    def plan(self, text: str) -> str | None:
        sources = dict(self._sources)
        for source in sources.values():
            source.bound_schema = None
        try:
            _seam.bind(self._database, text, values=None)
        except duckdb.Error:
            if any(source.obj.execution.failure for source in sources.values()):
                raise
            return None
        views = [
            SourceView(self._views[handle], handle, source.bound_schema)
            for handle, source in sources.items()
            if source.bound_schema is not None
        ]
        return plan_without_sources(self._database, text, views)

    def submit(self, text: str, parameters: Parameters, form: Form, batch_rows: int = BATCH_ROWS) -> Output:
        result = _seam.submit(self._database, text, parameters, "stream" if form == "stream" else "rows", batch_rows)
        return _Output(self._database, result)


class _Output:
    def __init__(self, database: duckdb.DuckDBPyConnection, result: _seam.Result) -> None:
        self._database = database
        self._result = result
        self.columns = []
        if result.return_type == "query_result":
            self.columns = [Column(name=name, type=kind) for name, kind, *_ in result.description]

    def fetchmany(self, count: int) -> list[tuple[Any, ...]]:
        return self._result.fetchmany(count)

    def arrow_reader(self) -> pa.RecordBatchReader:
        return self._result.arrow_reader()

    def store(self) -> Handle | None:
        if self.columns:
            return _seam.register_collection(self._database, self._result)
        self._result.drain()
        return None

    def close(self) -> None:
        # An output that was drained or converted has closed itself.
        with suppress(duckdb.InvalidInputException):
            self._result.close()


class _ArrowSource(ArrowScanSource):
    obj: Source
    bound_schema: pa.Schema | None = None

    def __arrow_c_schema__(self) -> object:
        self.bound_schema = self.obj.schema()
        return self.bound_schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Return all rows. DuckDB recognizes Arrow objects by this method, and then calls ``stream``."""
        capsule, _ = self.stream(None, ())
        return capsule

    def rows(self) -> int:
        return self.obj.estimated_rows()

    def accepts(self, predicate: nodes.Node) -> bool:
        """Return True if ``stream`` applies the predicate. DuckDB applies only the others."""
        try:
            _condition_of(predicate)
        except nodes.Untranslatable:
            return False
        return self.obj.has_positions

    def stream(self, columns: Sequence[int] | None, filters: Sequence[nodes.Node]) -> tuple[object, bool]:
        schema = self.obj.schema()
        if columns is not None:
            schema = pa.schema([schema.field(index) for index in columns])
        batches = self.obj.scan(schema, [_condition_of(predicate) for predicate in filters])
        return pa.RecordBatchReader.from_batches(schema, batches).__arrow_c_stream__(), columns is not None


def _condition_of(node: nodes.Node, depth: int = 0) -> Condition:
    """Translate a predicate of DuckDB. Raises ``nodes.Untranslatable``."""
    match node:
        case nodes.Binary(op="AND" | "OR") if depth < _DEPTH_MAX:
            terms = [_condition_of(node.left, depth + 1), _condition_of(node.right, depth + 1)]
            return And(terms=terms) if node.op == "AND" else Or(terms=terms)
        case nodes.Binary(left=nodes.Col(parts=[column])) if column in POSITIONS.names and node.op in _COMPARISONS:
            return _comparison(node.op, _equal_to(column, node.right))
        case nodes.In(operand=nodes.Col(parts=[column])) if column in POSITIONS.names:
            points = [_equal_to(column, value) for value in node.values]
            return OneOf(column=column, values=frozenset(point.start for point in points if point.start < point.stop))
    raise nodes.Untranslatable(node)


def _equal_to(column: str, constant: nodes.Node) -> Between:
    """Return the values that equal a constant: none for a time between two milliseconds."""
    if not isinstance(constant, nodes.Lit) or not isinstance(constant.value, int):
        raise nodes.Untranslatable(constant)
    # DuckDB's timestamps are in microseconds.
    floor, fraction = divmod(constant.value, 1000 if column == TIMESTAMP.name else 1)
    return Between(column=column, start=floor + 1 if fraction else floor, stop=floor + 1)


def _comparison(operator: str, equal: Between) -> Condition:
    match operator:
        case "=":
            return equal
        case "<":
            return Between(column=equal.column, stop=equal.start)
        case "<=":
            return Between(column=equal.column, stop=equal.stop)
        case ">":
            return Between(column=equal.column, start=equal.stop)
        case ">=":
            return Between(column=equal.column, start=equal.start)
        case _:
            return Or(terms=[_comparison("<", equal), _comparison(">", equal)])
