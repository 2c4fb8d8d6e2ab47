"""Subqueries and UNION ALL: a planned query as the source of another. All functions raise ``SqlError``."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.types.model import DataType
from ottla.sql.errors import SqlError
from ottla.sql.functions.coercion import converted, widened
from ottla.sql.parser import ast
from ottla.sql.plan import ir, steps
from ottla.sql.plan.relation import Column, Format, Relation
from ottla.sql.plan.tasks import is_in_source_task
from ottla.sql.planner.scope import Subquery, column_types


def subquery_of(plans: Sequence[steps.Plan], reference: ast.SourceRef, number: int) -> Subquery:
    """Return the source that has the rows of all plans. ``number`` is its position in FROM, and names its stores."""
    plan = plans[0] if len(plans) == 1 else _union(plans, reference.branches)
    root = _prefixed(plan.root, f"Q{number}-")
    keys = [column for column in plan.columns if column.role == "key"]
    keys = [column for _, column in sorted(zip(plan.key_positions, keys, strict=True))]
    relation = Relation(
        name=reference.name,
        kind="TABLE" if plan.is_table else "STREAM",
        topic="",
        columns=(*keys, *(column for column in plan.columns if column.role != "key")),
        key_format=Format("NONE"),
        value_format=Format("NONE"),
        window=plan.window if keys else None,
    )
    return Subquery(
        relation=relation,
        names=tuple(column.name for column in plan.columns),
        step=root if keys else _keyless(root),
        needs_changes=plan.is_table and not isinstance(root.input, steps.Rank),
    )


def selecting(subquery: Subquery, names: Iterable[str]) -> steps.Step:
    """Return the stream of a subquery's records, or of its changes, with only some columns."""
    expressions = dict(zip(subquery.names, subquery.step.expressions, strict=True))
    step = replace(subquery.step, expressions=tuple(expressions[name] for name in names))
    return steps.Changes(input=step) if subquery.needs_changes else step


def sharing_scans(root: steps.Step, query: ast.Select) -> steps.Step:
    """Return a plan in which all scans of a topic are equal, because a task reads and decodes each record once."""
    shared: dict[str, steps.Scan] = {}
    for scan in (step for step in steps.walk(root) if isinstance(step, steps.Scan)):
        relation, first = scan.relation, shared.get(scan.relation.topic, scan)
        if first.relation != relation:
            raise SqlError(
                f"{first.relation.name} and {relation.name} both read the topic {relation.topic!r}: use one of them "
                "in both places",
                query.at,
            )
        shared[relation.topic] = replace(first, columns=tuple(dict.fromkeys(first.columns + scan.columns)))

    def share(part: object) -> steps.Step | None:
        if not isinstance(part, steps.Scan) or part == (scan := shared[part.relation.topic]):
            return None
        types = column_types(part.relation)
        columns = tuple(ir.Column(types[name], scan.columns.index(name)) for name in part.columns)
        return steps.Project(input=scan, expressions=columns)

    shared_root: steps.Step = _rewritten(root, share)
    return shared_root


def apart_from_sources(branches: Sequence[steps.Plan]) -> list[steps.Plan]:
    """Return the branches of a UNION ALL whose task reads either only sources or only repartition topics."""
    if all(is_in_source_task(plan.root) for plan in branches):
        return list(branches)
    return [_repartitioned(plan) if is_in_source_task(plan.root) else plan for plan in branches]


def _repartitioned(plan: steps.Plan) -> steps.Plan:
    """The records keep their keys, also those that the branch does not select, and so the order within each key."""
    key = steps.KeyLayout(columns=(), window=plan.window)
    step = steps.Repartition(input=plan.root, topic=steps.Internal(name="Union"), key=key)
    columns = tuple(ir.Column(column.type, index) for index, column in enumerate(plan.columns))
    return replace(plan, root=steps.Project(input=step, expressions=columns))


def _union(plans: Sequence[steps.Plan], branches: Sequence[ast.Select]) -> steps.Plan:
    """The result has the names of the first branch. It has a key if all branches have the same one."""
    first = plans[0]
    types = [column.type for column in first.columns]
    for plan, branch in zip(plans, branches, strict=True):
        if plan.is_table:
            raise SqlError("UNION ALL needs streams, but this SELECT produces a table", branch.at)
        if len(plan.columns) != len(types):
            raise SqlError(f"this SELECT has {len(plan.columns)} columns, but the first has {len(types)}", branch.at)
        types = [_common_type(known, column, branch) for known, column in zip(types, plan.columns, strict=True)]
    keys = {
        (plan.window, plan.key_positions, *(c.type if c.role == "key" else None for c in plan.columns))
        for plan in plans
    }
    has_key = len(keys) == 1 and bool(first.key_positions)
    inputs = []
    for number, plan in enumerate(plans, 1):
        root = _prefixed(plan.root, f"U{number}-")
        root = replace(root, expressions=tuple(map(converted, root.expressions, types)))
        inputs.append(root if has_key else _keyless(root))
    columns = tuple(
        Column(column.name, data_type, column.role if has_key else "value")
        for column, data_type in zip(first.columns, types, strict=True)
    )
    union = steps.Union(inputs=tuple(inputs), windowed=has_key and first.window is not None)
    root = steps.Project(input=union, expressions=tuple(map(ir.Column, types, range(len(types)))))
    return replace(first, root=root, columns=columns, key_positions=first.key_positions if has_key else ())


def _common_type(known: DataType, column: Column, branch: ast.Select) -> DataType:
    try:
        return widened([known, column.type])
    except SqlError as error:
        raise SqlError(f"column {column.name} of this SELECT: {error}", branch.at) from None


def _keyless(root: steps.Project) -> steps.Project:
    return replace(root, input=steps.Rekey(input=root.input, expressions=()))


def _prefixed(root: steps.Step, prefix: str) -> steps.Project:
    """Return the steps of a subquery with names for their stores and topics that no other one has."""

    def rename(part: object) -> object:
        if isinstance(part, steps.Join):
            return replace(_with_rewritten_fields(part, rename), name=prefix + part.name)
        return replace(part, name=prefix + part.name) if isinstance(part, steps.Internal) else None

    renamed = _rewritten(root, rename)
    assert isinstance(renamed, steps.Project)
    return renamed


def _rewritten(part: Any, rewrite: Callable[[object], object]) -> Any:
    """Replace each outermost step or ``Internal`` for which ``rewrite`` returns something."""
    if isinstance(part, tuple):
        return tuple(_rewritten(item, rewrite) for item in part)
    if not isinstance(part, steps.Step | steps.Internal | steps.GroupValues):
        return part
    return rewrite(part) or _with_rewritten_fields(part, rewrite)


def _with_rewritten_fields(part: Struct, rewrite: Callable[[object], object]) -> Any:
    return replace(part, **{name: _rewritten(getattr(part, name), rewrite) for name in part.__struct_fields__})
