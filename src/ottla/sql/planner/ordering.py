"""ORDER BY, of a query or within OVER."""

from collections.abc import Sequence

from msgspec.structs import replace

from ottla.sql.errors import SqlError
from ottla.sql.parser import ast
from ottla.sql.plan import ir, steps
from ottla.sql.planner.clauses import Analysis
from ottla.sql.planner.scope import placed
from ottla.sql.planner.select_list import Output
from ottla.sql.planner.sources import Rows

Order = tuple[steps.SortKey, ...]


def sort_keys(nodes: Sequence[ast.SortKey], analysis: Analysis, outputs: Sequence[Output] | None = None) -> Order:
    """Analyze the keys. With ``outputs``, each may be the name or the position of one. Raises ``SqlError``."""
    keys = []
    for node in nodes:
        value = analysis.scalar(node.value, "OVER") if outputs is None else _value(node.value, analysis, outputs)
        if value.type.is_container:
            raise SqlError(f"values of type {value.type} cannot be ordered", node.at)
        keys.append(steps.SortKey(value=value, descending=node.descending, nulls_first=node.nulls_first))
    return tuple(keys)


def sorted_rows(rows: Rows, order: Order, name: str, limit: int | None = None) -> Rows:
    step = steps.Sort(input=rows.step, order=placed_order(order, rows), limit=limit, store=steps.Internal(name=name))
    return replace(rows, step=step)


def placed_order(order: Order, rows: Rows) -> Order:
    return tuple(replace(key, value=placed([key.value], rows.row)[0]) for key in order)


def _value(node: ast.Expression, analysis: Analysis, outputs: Sequence[Output]) -> ir.Expression:
    if isinstance(node, ast.Constant):
        if type(node.value) is not int or not 1 <= node.value <= len(outputs):
            raise SqlError(f"a constant in ORDER BY is the position of a column, from 1 to {len(outputs)}", node.at)
        return outputs[node.value - 1].value
    name = node.name if isinstance(node, ast.ColumnRef) and node.source is None else None
    return next((output.value for output in outputs if output.name == name), None) or analysis.expression(node)
