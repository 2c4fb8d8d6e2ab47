"""The clauses of a query, analyzed: every expression has its type, and stands where its kind is allowed."""

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct
from msgspec.structs import replace

from ottla.sql.analysis.expressions import analyze
from ottla.sql.errors import SqlError
from ottla.sql.parser import ast
from ottla.sql.plan import ir
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.steps import JOIN_GRACE_MS
from ottla.sql.planner.naming import Names
from ottla.sql.planner.scope import Scope, Subquery
from ottla.sql.types import BOOLEAN, INTEGER, NULL, Dialect


class KeyColumn(Struct, frozen=True):
    """A column of the records' key. It equals each of ``values``, which a join may have several of."""

    values: tuple[ir.Expression, ...]
    name: str | None = None
    """For ``SELECT *``, if no source has the column."""


class Options(Struct, frozen=True, kw_only=True):
    """How a query is planned."""

    persistent: bool
    """Otherwise it runs as one task, which needs no repartition topics."""
    dialect: Dialect = Dialect.KSQL
    coalesce: bool = True
    """False if the statement has switched the record cache off: then each update of a table is emitted."""
    stores_all_columns: bool = False
    """A query of one table stores its unused columns too, so that a replacement can use them."""
    limits: Mapping[str, int] = {}
    """By aggregate function, the argument ``limit`` of calls without one. So the plan keeps it."""
    ttl_ms: int | None = None
    """Of the table that it produces."""
    late_topic: str | None = None
    repartitions_joins: bool = False
    """The inputs of joins may have been written with any partitioner, or would form a cycle (``plan/tasks``)."""
    repartitions_unions: bool = False
    """If one branch of a UNION ALL reaches it through a repartition topic, all do."""
    join_grace_ms: int = JOIN_GRACE_MS
    """How far the inputs of a stream-table join may be out of order."""
    final_tables: Collection[str] = ()
    """The names of the tables that a query with EMIT FINAL writes."""
    combines_rows: Callable[[str], bool] = lambda _: False
    """Whether ``steps.combines_rows`` holds for the query that has written this table's topic, or for one before it."""
    bounded: bool = False
    """The input ends, and only final rows are wanted: tables and aggregations become streams of these."""
    nested: bool = False
    """It is a subquery: its rows have all its columns, under any names."""
    rank_limits: Mapping[str, int] = {}
    """By column of a subquery, the highest value that the enclosing query's WHERE lets pass."""
    topics: Mapping[str, Relation] = {}
    """The streams that were inferred for ``TOPIC 'name'``."""

    @property
    def writes_topic(self) -> bool:
        return self.persistent and not self.nested


class Analysis:
    """The sources of one query, and the analysis of expressions over them. Methods raise ``SqlError``."""

    def __init__(
        self, query: ast.Select, find: Callable[[ast.SourceRef], Relation | Subquery], options: Options
    ) -> None:
        self.options = options
        self.scope = Scope()
        for reference in query.sources:
            self.scope.add_source(reference, find(reference))
        self.names = Names(self.scope, options.dialect)

    def expression(self, node: ast.Expression) -> ir.Expression:
        expression = analyze(node, self.scope.resolve, self.options.dialect, exact_sums=self.options.bounded)
        return ir.rewritten(expression, self._with_limit) if self.options.limits else expression

    def _with_limit(self, call: ir.Expression) -> ir.Expression | None:
        if not isinstance(call, ir.AggregateCall) or call.constants or call.function not in self.options.limits:
            return None
        return replace(call, constants=(ir.constant(INTEGER, self.options.limits[call.function]),))

    def scalar(self, node: ast.Expression, clause: str) -> ir.Expression:
        """Analyze an expression that is computed from one row."""
        expression = self.expression(node)
        reject_calls(expression, (ir.AggregateCall, ir.TableCall), f"in {clause}", node)
        return expression

    def condition(self, node: ast.Expression | None, clause: str) -> ir.Expression | None:
        if node is None:
            return None
        expression = self.expression(node) if clause == "HAVING" else self.scalar(node, clause)
        if expression.type not in (BOOLEAN, NULL):
            raise SqlError(f"{clause} needs a condition, not {expression.type}", node.at)
        return expression

    def keys(self, nodes: tuple[ast.Expression, ...], clause: str) -> tuple[ir.Expression, ...]:
        """Analyze the expressions of a new key."""
        keys: dict[ir.Expression, None] = {}
        for node in nodes:
            key = self.scalar(node, clause)
            if key in keys:
                raise SqlError(f"{clause} has the same expression twice", node.at)
            check_key_type(key, node)
            keys[key] = None
        return tuple(keys)


def check_key_type(key: ir.Expression, node: ast.Node) -> None:
    if key.type == NULL:
        raise SqlError("a key needs a type: write CAST(NULL AS ...)", node.at)
    if any(part.kind == "map" for part in key.type.walk()):
        raise SqlError(f"a key cannot be of type {key.type}: equal maps may be serialized differently", node.at)


def reject_calls(
    expression: ir.Expression, kinds: tuple[type[ir.AggregateCall | ir.TableCall], ...], where: str, node: ast.Node
) -> None:
    for part in ir.walk(expression):
        if isinstance(part, kinds):
            kind = "aggregate" if isinstance(part, ir.AggregateCall) else "table"
            raise SqlError(f"the {kind} function {part.function} is not allowed {where}", node.at)
