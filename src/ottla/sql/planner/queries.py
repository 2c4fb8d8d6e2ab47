"""Plans a SELECT: analyzes all its clauses, then builds the steps for the columns that they use."""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from ottla.sql.errors import SqlError
from ottla.sql.parser import ast
from ottla.sql.plan import ir, steps
from ottla.sql.plan.relation import Column, Relation
from ottla.sql.planner import final_rows, subqueries
from ottla.sql.planner.aggregation import Grouping, Located, aggregate
from ottla.sql.planner.analytics import ROW_ID, Analytics, rank_limits
from ottla.sql.planner.clauses import Analysis, KeyColumn, Options, reject_calls
from ottla.sql.planner.current_rows import check_read_once
from ottla.sql.planner.naming import GENERATED
from ottla.sql.planner.ordering import sort_keys, sorted_rows
from ottla.sql.planner.scope import WINDOW_BOUNDS, Subquery, columns_in, placed
from ottla.sql.planner.select_list import Output, key_outputs, outputs_of, with_items_decided
from ottla.sql.planner.sources import FromClause, Rows
from ottla.sql.types import BIGINT, INTEGER, Dialect

__all__ = ["Options", "plan_query"]

_ONE_GROUP = ir.constant(INTEGER, 1)
"""The key of an aggregation without GROUP BY."""


def plan_query(query: ast.Select, find: Callable[[str], Relation], options: Options) -> steps.Plan:
    """Return the plan of any query but a pull query on a store. ``find`` and this function raise ``SqlError``."""
    plan = _plan(query, find, options)
    expires = any(isinstance(step, steps.Aggregate) and step.ttl_ms for step in steps.walk(plan.root))
    if options.ttl_ms is not None and not expires:
        raise SqlError(
            "TTL needs an aggregation of a stream without WINDOW. Windows have RETENTION, and the result of a table "
            "follows the TTL of that table",
            query.at,
        )
    if options.late_topic is not None and plan.late_topic is None:
        raise SqlError(
            "LATE_TOPIC needs a WINDOW or a join of two streams, or OVER with ORDER BY: elsewhere no record is late",
            query.at,
        )
    if not options.persistent:
        check_read_once(plan.root, query)
    return replace(plan, root=subqueries.sharing_scans(plan.root, query))


def _plan(query: ast.Select, find: Callable[[str], Relation], options: Options) -> steps.Plan:
    _check_clauses(query, options)
    analysis = Analysis(query, partial(_source, query, find, options), options)
    query = with_items_decided(query, analysis.scope)
    sources = FromClause(query, analysis)
    where = analysis.condition(query.where, "WHERE")
    group = analysis.keys(query.group_by, "GROUP BY")
    analytics = Analytics(query, analysis, sources)
    key = [KeyColumn((value,)) for value in group or analytics.key] or sources.key
    if query.partition_by:
        key = _partition_key(query, analysis, sources)
    bounds = {name: analysis.scope.new_column(name, BIGINT) for name in (WINDOW_BOUNDS if query.window else ())}
    analysis.scope.added |= bounds
    outputs = outputs_of(analytics.query, analysis, key)
    having = analysis.condition(query.having, "HAVING")
    order = sort_keys(query.order_by, analysis, outputs)
    results: list[Located] = [(output.value, output.item) for output in outputs]
    results += [] if having is None or query.having is None else [(having, query.having)]
    results += [(item.value, node) for item, node in zip(order, query.order_by, strict=True)]

    if group or any(isinstance(part, ir.AggregateCall) for value, _ in results for part in ir.walk(value)):
        if query.partition_by:
            raise SqlError("PARTITION BY cannot be used in an aggregation, whose key is its group", query.at)
        analytics.reject("in an aggregation: aggregate in a subquery")
        if not group and (query.window or not options.bounded):
            group, key = (_ONE_GROUP,), [KeyColumn((_ONE_GROUP,))]
            is_key_needed = (options.persistent or options.nested) and not options.bounded
            if is_key_needed and all(output.value != _ONE_GROUP for output in outputs):
                outputs.insert(0, Output(analysis.names.unique(GENERATED), _ONE_GROUP, query.items[0]))
        grouping = Grouping(query=query, where=where, group=group, bounds=tuple(bounds.values()), results=results)
        rows = _filtered(aggregate(grouping, sources, analysis), having)
        if options.nested and query.emit == "FINAL" and query.window is not None:
            rows = final_rows.of_aggregation(rows, query.window, grouping.bounds)
    elif query.window or query.having:
        raise SqlError(f"{'WINDOW' if query.window else 'HAVING'} needs a GROUP BY", (query.window or query).at)
    else:
        if (options.writes_topic or options.nested) and (analytics.key or sources.is_table):
            added = _unselected_row_ids(outputs, key, analysis)
            outputs += added
            results += [(output.value, output.item) for output in added]
        rows = _unaggregated(analytics, sources, where, results, key)
    if order or (options.nested and query.limit is not None):
        rows = sorted_rows(rows, order, "Sort", query.limit)
    return _projected(rows, outputs, key, analysis)


def _source(
    query: ast.Select, find: Callable[[str], Relation], options: Options, reference: ast.SourceRef
) -> Relation | Subquery:
    if reference.branches:
        inner = replace(
            options,
            nested=True,
            ttl_ms=None,
            stores_all_columns=False,
            # A join must not look up rows that a partial aggregation holds back.
            coalesce=options.coalesce and not query.joins,
            rank_limits=rank_limits(query.where, reference) if len(reference.branches) == 1 else {},
        )
        plans = [_plan(branch, find, inner) for branch in reference.branches]
        if options.repartitions_unions:
            plans = subqueries.apart_from_sources(plans)
        return subqueries.subquery_of(plans, reference, query.sources.index(reference) + 1)
    if reference.topic is not None:
        if options.persistent:
            raise SqlError("a persistent query cannot read a TOPIC: declare it with CREATE STREAM", reference.at)
        return options.topics[reference.topic]
    try:
        relation = find(reference.name)
    except SqlError as error:
        raise SqlError(str(error), reference.at) from None
    is_final = relation.name in options.final_tables and reference is query.source
    if is_final and final_rows.needs_stream(query, bounded=options.bounded):
        return subqueries.subquery_of([final_rows.of_table(relation)], reference, 1)
    return relation


def _check_clauses(query: ast.Select, options: Options) -> None:
    if options.bounded and (query.joins or query.partition_by):
        clause, node = ("JOIN", query.joins[0]) if query.joins else ("PARTITION BY", query.partition_by[0])
        raise SqlError(f"a pull query cannot have {clause}: add EMIT CHANGES for a push query", node.at)
    if query.order_by and not options.bounded:
        raise SqlError(
            "ORDER BY needs a query that ends: a SELECT without EMIT. For a top-N that stays current, use ROW_NUMBER",
            query.order_by[0].at,
        )
    if options.nested and query.emit == "CHANGES":
        raise SqlError("EMIT belongs at the end of the outermost query, except for EMIT FINAL", query.at)
    if options.nested and query.limit is not None and not options.bounded:
        raise SqlError("LIMIT in a subquery needs a query that ends: a SELECT without EMIT", query.at)
    if query.emit == "FINAL" and query.window is None:
        raise SqlError("EMIT FINAL needs a WINDOW: other results are never final", query.at)
    if query.limit is not None and options.persistent:
        raise SqlError("LIMIT is only supported in push and pull queries, not in persistent queries", query.at)
    if query.group_by and query.partition_by:
        raise SqlError("PARTITION BY cannot be used with GROUP BY: the group is the key", query.at)


def _partition_key(query: ast.Select, analysis: Analysis, sources: FromClause) -> list[KeyColumn]:
    nodes = query.partition_by
    if sources.is_table:
        raise SqlError("PARTITION BY needs a stream: the key of a table cannot change", nodes[0].at)
    if len(nodes) == 1 and isinstance(nodes[0], ast.Constant) and nodes[0].value is None:
        return []
    is_star = any(isinstance(item.value, ast.Star) for item in query.items)
    return [
        KeyColumn((value,), analysis.names.of(node, value) if is_star and not isinstance(value, ir.Column) else None)
        for node, value in zip(nodes, analysis.keys(nodes, "PARTITION BY"), strict=True)
    ]


def _unselected_row_ids(outputs: Sequence[Output], key: Sequence[KeyColumn], analysis: Analysis) -> list[Output]:
    """Return the generated key column of a top-N with ties, if a table has one and the query does not select it."""
    scope = analysis.scope
    declared = [column for source in scope.sources if source.subquery is None for column in source.columns.values()]
    name = ROW_ID if all(output.name != ROW_ID for output in outputs) else analysis.names.unique(ROW_ID)
    return [
        Output(name, value, outputs[0].item)
        for value in (column.values[0] for column in key)
        if isinstance(value, ir.Column) and scope.name_of(value) == ROW_ID and value not in declared
        if all(output.value != value for output in outputs)
    ]


def _unaggregated(
    analytics: Analytics,
    sources: FromClause,
    where: ir.Expression | None,
    results: Sequence[Located],
    key: list[KeyColumn],
) -> Rows:
    query = analytics.query
    new_key = tuple(column.values[0] for column in key) if query.partition_by else ()
    values = [*(value for value, _ in results), *analytics.inputs, *new_key, *filter(None, [where])]
    rows = analytics.appended(_filtered(sources.rows(values, is_result=True), where))
    if query.partition_by:
        old_key = [column.values[0] for column in sources.key]
        step = steps.Rekey(input=rows.step, expressions=placed(new_key, rows.row), from_key=_from_key(new_key, old_key))
        rows = replace(rows, step=step, window=rows.window if key else None)
    return _exploded(rows, results)


def _from_key(new_key: Sequence[ir.Expression], old_key: Sequence[ir.Expression]) -> tuple[ir.Expression, ...] | None:
    """Return the new key of a record without a value, over its old key. A part that needs another column is NULL."""
    parts = []
    for part in new_key:
        is_known = set(columns_in([part])) <= set(old_key)
        if not is_known and len(new_key) == 1:
            return None  # A single NULL is no key.
        parts.append(part if is_known else ir.constant(part.type, None))
    return placed(parts, old_key)


def _filtered(rows: Rows, condition: ir.Expression | None) -> Rows:
    if condition is None:
        return rows
    return replace(rows, step=steps.Filter(input=rows.step, condition=placed([condition], rows.row)[0]))


def _exploded(rows: Rows, results: Sequence[Located]) -> Rows:
    calls = {part: node for value, node in results for part in ir.walk(value) if isinstance(part, ir.TableCall)}
    for call, item in calls.items():
        if rows.is_table:
            raise SqlError(f"{call.function} needs a stream: a table has one row for each key", item.at)
        for argument in call.arguments:
            reject_calls(argument, (ir.TableCall,), "within another table function", item)
    if not calls:
        return rows
    placed_calls = tuple(call for call in placed(calls, rows.row) if isinstance(call, ir.TableCall))
    return replace(rows, step=steps.Explode(input=rows.step, calls=placed_calls), row=(*rows.row, *calls))


def _projected(rows: Rows, outputs: Sequence[Output], key: Sequence[KeyColumn], analysis: Analysis) -> steps.Plan:
    options = analysis.options
    selected = key_outputs(outputs, key, options.dialect)
    positions = {output.name: position for position, output in enumerate(selected) if output is not None}
    computed = outputs
    if options.writes_topic or (options.nested and rows.is_table):
        for column, output in zip(key, selected, strict=True):
            if output is None:
                subject, at = ("a subquery of a table", outputs[0].item.at) if options.nested else ("the result", None)
                raise SqlError(f"{subject} must include its key: select {_described(column, analysis)}", at)
    if options.nested and (options.bounded or len(positions) < len(key)):
        positions = {}
    if options.writes_topic:
        computed = [output for output in outputs if output.name not in positions]
        if not computed:
            raise SqlError("the result needs at least one value column: select one, or AS_VALUE of a key column")
        outputs = [*filter(None, selected), *computed]
    return steps.Plan(
        version=steps.PLAN_VERSION,
        root=steps.Project(input=rows.step, expressions=placed([output.value for output in computed], rows.row)),
        columns=tuple(Column(out.name, out.value.type, "key" if out.name in positions else "value") for out in outputs),
        key_positions=tuple(positions[output.name] for output in outputs if output.name in positions),
        is_table=rows.is_table,
        window=rows.window,
        coalesce=options.coalesce,
        keeps_versions=options.writes_topic and options.dialect is Dialect.KSQL and _has_only_latest_values(rows.step),
    )


def _has_only_latest_values(root: steps.Step) -> bool:
    """Such a table is a stream read as a table, so it has every version, as a table over a topic has."""
    aggregates = [step for step in steps.walk(root) if isinstance(step, steps.Aggregate)]
    return bool(aggregates) and all(
        step.window is None and all(call.function == "LATEST_BY_OFFSET" for call in step.calls) for step in aggregates
    )


def _described(key: KeyColumn, analysis: Analysis) -> str:
    if not isinstance(key.values[0], ir.Column):
        return key.name or "each expression of GROUP BY or PARTITION BY"
    qualified = len(analysis.scope.sources) > 1
    return " or ".join(analysis.scope.name_of(column, qualified=qualified) for column in columns_in(key.values))
