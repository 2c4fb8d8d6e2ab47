"""The operators whose result depends on the order of arrival, or on which keys share a partition.

Where that leaves no batch result, a ``Tolerance`` says what docs/reference/sql.md still promises.
"""

from __future__ import annotations

from dataclasses import replace

from harness.graphs.graph import Tolerance
from harness.graphs.relations import Drawing, Operation, Relation, combined, derived, keyed


def over_arrival(drawing: Drawing, name: str, source: Relation) -> Operation:
    """OVER without ORDER BY. It selects only what rows of the same time have in common."""
    column, who, _ = drawing.column(source)
    if _has_offset_order(source, column):
        order = f"t >= {drawing.horizon_ms}, id"
    else:
        order = "t"
        drawing.ordered |= source.unordered
    value, batch_value = ("at_ms % 1000", "t % 1000") if source.has_ties else ("id", "id")
    function, frame = drawing.random.choice(
        (
            ("ROW_NUMBER()", ""),
            ("LAG({}, 1, 0)", ""),
            ("SUM({})", "ROWS 2 PRECEDING"),
            ("MAX({})", "ROWS UNBOUNDED PRECEDING"),
        )
    )
    call = f"{function.format(value)} OVER (PARTITION BY {column} {frame})"
    batch_call = f"{function.format(batch_value)} OVER (PARTITION BY {who} ORDER BY {order} {frame})"
    # Closing events have equal times.
    return Operation(
        result=replace(derived(name, source), is_keyed=source.is_keyed and who == "who"),
        select=f"SELECT k, CASE WHEN at_ms < {drawing.horizon_ms} THEN {call} ELSE 0 END AS id, "
        f"s.{who} AS who, s.{who} AS zone, at_ms FROM {source.sql} s",
        view=f"SELECT t, CASE WHEN t < {drawing.horizon_ms} THEN {batch_call} ELSE 0 END AS id, "
        f"s.{who} AS who, s.{who} AS zone FROM {source.name} s",
        needs_order=True,
    )


def aggregate_by_offset(drawing: Drawing, name: str, source: Relation) -> Operation:
    """Of input that is out of order. Across partitions, it may take any row within the disorder of the right one."""
    column, who, _ = drawing.column(source)
    function, sign = drawing.random.choice((("LATEST_BY_OFFSET", "+"), ("EARLIEST_BY_OFFSET", "-")))
    rank, slack = (f"{sign}s.id", 0) if _has_offset_order(source, column) else (f"{sign}s.t", drawing.grace_ms)
    candidates = (
        f"SELECT (SELECT max(t) FROM instants) AS t, s.t AS id, s.{who} AS who, s.{who} AS zone FROM {source.name} s "
        f"WHERE s.{who} IS NOT NULL AND s.t < {drawing.horizon_ms} "
        f"QUALIFY {rank} >= max({rank}) OVER (PARTITION BY s.{who}) - {slack}"
    )
    return Operation(
        result=keyed(combined(name, source), "table"),
        select=f"SELECT s.{column} AS k, {function}(at_ms) AS id, AS_VALUE(s.{column}) AS who, "
        f"AS_VALUE(s.{column}) AS zone FROM {source.sql} s WHERE at_ms < {drawing.horizon_ms} GROUP BY s.{column}",
        view=f"SELECT DISTINCT ON (who) * FROM ({candidates})",
        needs_order=True,
        tolerance=Tolerance(alternatives=candidates),
    )


def aggregate_expiring(drawing: Drawing, name: str, source: Relation) -> Operation:
    """A total starts again after a gap of the TTL. The last one stays unless its partition has got that far."""
    drawing.ordered |= source.reads
    column, who, _ = drawing.column(source)
    ttl_ms = drawing.size_ms()
    order = f"OVER (PARTITION BY {who} ORDER BY t)"
    starts = (
        f"SELECT *, coalesce(t - lag(t) {order} >= {ttl_ms}, true)::INT AS is_first FROM {source.name} "
        f"WHERE {who} IS NOT NULL AND t < {drawing.horizon_ms}"
    )
    totals = (
        f"SELECT DISTINCT ON (s.{who}) (SELECT max(t) FROM instants) AS t, sum(id) AS id, s.{who} AS who, "
        f"s.{who} AS zone, max(s.t) AS changed FROM (SELECT *, sum(is_first) {order} AS number FROM ({starts})) s "
        f"GROUP BY s.{who}, number ORDER BY s.{who}, number DESC"
    )
    is_alive = f"t < changed + {ttl_ms}"
    return Operation(
        result=keyed(combined(name, source), "table"),
        select=f"SELECT s.{column} AS k, SUM(id) AS id, AS_VALUE(s.{column}) AS who, AS_VALUE(s.{column}) AS zone "
        f"FROM {source.sql} s WHERE at_ms < {drawing.horizon_ms} GROUP BY s.{column}",
        view=f"FROM ({totals}) WHERE {is_alive}",
        needs_order=True,
        tolerance=Tolerance(optional=f"FROM ({totals}) WHERE NOT {is_alive}"),
        ttl_ms=ttl_ms,
    )


def copy_expiring(drawing: Drawing, name: str, table: Relation) -> Operation:
    """An expired row may stay if the table has several partitions."""
    source = table.source
    assert source is not None
    drawing.ordered |= table.unordered
    is_alive = f"(SELECT max(t) FROM events WHERE topic = '{table.name}') < changed + {source.ttl_ms}"
    has_one_partition = source.partitions + source.added_partitions == 1
    return Operation(
        result=replace(derived(name, table), kind="table"),
        select=f"SELECT k, id, who, zone FROM {table.sql}",
        view=f"FROM {table.name} WHERE {is_alive}",
        tolerance=Tolerance(optional=None if has_one_partition else f"FROM {table.name} WHERE NOT {is_alive}"),
    )


def _has_offset_order(relation: Relation, column: str) -> bool:
    """Return True if all rows with the same value of a column are in one partition of a source."""
    source = relation.source
    return source is not None and source.has_offset_order and not source.has_nulls and column != "zone"
