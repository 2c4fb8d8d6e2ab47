"""Each operator with two inputs, in Ottla's SQL and in DuckDB's. ``oracle`` explains the views."""

from __future__ import annotations

from dataclasses import replace

from harness.graphs.graph import Tolerance
from harness.graphs.relations import Drawing, Operation, Relation, combined, derived, keyed

_ID = "(COALESCE(l.id, 1) * 31 + COALESCE(r.id, 2)) % 1000003 AS id"
"""It tells which rows have met."""
_OWN_INSTANT = "(SELECT max(t) FROM instants i WHERE i.t <= s.t)"


def union(drawing: Drawing, name: str, left: Relation, right: Relation) -> Operation:
    """UNION ALL, or INSERT INTO."""
    drawing.coupled.append(left.reads | right.reads)
    first, second = (f"SELECT k, id, who, zone, at_ms FROM {side.sql} s" for side in (left, right))
    result = replace(
        derived(name, left, right),
        is_keyed=left.is_keyed and right.is_keyed,
        has_ties=left.has_ties or right.has_ties or bool(left.reads & right.reads),
    )
    view = " UNION ALL ".join(f"SELECT t, id, who, zone FROM {side.name}" for side in (left, right))
    if drawing.random.random() < 0.5:
        return Operation(result=result, select=f"{first} UNION ALL {second}", view=view)
    return Operation(result=result, select=first, inserted=second, view=view)


def join_streams(drawing: Drawing, name: str, left: Relation, right: Relation) -> Operation:
    random = drawing.random
    drawing.coupled.append(left.reads | right.reads)
    kind = random.choice(("INNER", "LEFT", "LEFT", "RIGHT", "FULL"))
    left_column, left_who, left_zone = drawing.column(left)
    right_column, right_who, right_zone = drawing.column(right)
    before, after = (random.choice((0, 10, 10, 50)) for _ in range(2))
    on = f"l.{left_column} = r.{right_column}"
    batch_on = f"l.{left_who} = r.{right_who} AND r.t BETWEEN l.t - {before} AND l.t + {after}"
    key = {"FULL": "ROWKEY", "RIGHT": f"r.{right_column}"}.get(kind, f"l.{left_column}")
    values = f"{_ID}, COALESCE(l.{left_who}, r.{right_who}) AS who, COALESCE(l.{left_zone}, r.{right_zone}) AS zone"
    keys = [left_who, right_who]
    partition_by = ""
    if random.random() < 0.15:
        drawing.has_composite_join = True
        on += f" AND l.{left_zone} = r.{right_zone}"
        batch_on += f" AND l.{left_zone} = r.{right_zone}"
        keys = ["who, zone"] * 2
        key = f"LCASE(COALESCE(l.{left_who}, r.{right_who}))"
        partition_by = f" PARTITION BY {key}"
    result = replace(keyed(derived(name, left, right), "stream"), has_ties=True)
    options = drawing.grace(left, right)
    selected = f"SELECT greatest(l.t, r.t) AS t, {values} FROM {left.name} l"
    view = f"{selected} {kind} JOIN {right.name} r ON {batch_on}"
    tolerance = None
    if random.random() < 0.15:
        options = ""
        if kind != "INNER":
            # Without a grace period, a row can also be emitted as unmatched before its match arrives.
            all_unmatched = f"{selected} {kind} JOIN {right.name} r ON false"
            pairs = f"{selected} JOIN {right.name} r ON {batch_on}"
            tolerance = Tolerance(optional=f"{all_unmatched} EXCEPT ALL ({view} EXCEPT ALL {pairs})")
    elif kind != "INNER":
        options += f" {drawing.idle(left, right)}"
        result = replace(result, delays=result.delays + 1)
        drawing.delayed += zip((left.name, right.name), keys, strict=True)
    return Operation(
        result=result,
        select=f"SELECT {key} AS k, {values}, GREATEST(COALESCE(l.at_ms, 0), COALESCE(r.at_ms, 0)) AS at_ms "
        f"FROM {left.sql} l {kind} JOIN {right.sql} r "
        f"WITHIN ({before} MILLISECONDS, {after} MILLISECONDS) {options} ON {on}{partition_by}",
        view=view,
        tolerance=tolerance,
    )


def join_as_of(drawing: Drawing, name: str, stream: Relation, table: Relation) -> Operation:
    """Each event meets the rows of its time.

    If the table is out of order, that needs its changes to be there before the event, and each to be a whole row.
    Otherwise only those events are compared at whose time no change was overtaken. If the changes are there, a query
    must warn for that to apply.
    """
    drawing.coupled.append(stream.reads | table.reads)
    tolerance = None
    if drawing.random.random() < (0.5 if table.combines else 0.2) or not (table.unordered and drawing.grace_ms):
        drawing.ordered |= table.unordered
    elif table.combines or drawing.random.random() < 0.2:
        tolerance = Tolerance(
            disordered=table.unordered, needs_warning=table.combines and drawing.random.random() < 0.5
        )
        if tolerance.needs_warning:
            drawing.current |= table.reads
    else:
        drawing.current |= table.reads
    if table.versions is not None:
        table = replace(table, history=table.versions)
    return replace(_look_up(drawing, name, stream, table, "", _OWN_INSTANT), tolerance=tolerance)


def join_expiring(drawing: Drawing, name: str, stream: Relation, table: Relation) -> Operation:
    """By key, the event itself advances the time of the table. Otherwise it may still meet an expired row."""
    assert table.source is not None
    drawing.coupled.append(stream.reads | table.reads)
    drawing.ordered |= table.unordered
    column, who, zone = drawing.column(stream)
    right_column, right_who, _ = drawing.column(table)
    kind = drawing.random.choice(("INNER", "LEFT")) if right_column == "k" else "INNER"
    view = (
        f"SELECT l.t, {_ID}, l.{who} AS who, l.{zone} AS zone FROM (SELECT *, {_OWN_INSTANT} AS instant "
        f"FROM {stream.name} s) l {kind} JOIN {table.name} r ON r.t = l.instant AND l.{who} = r.{right_who} AND"
    )
    is_alive = f"l.t < r.changed + {table.source.ttl_ms}"
    return Operation(
        result=replace(keyed(derived(name, stream, table), "stream"), unordered=stream.unordered),
        select=f"SELECT l.{column} AS k, {_ID}, AS_VALUE(l.{column}) AS who, l.{zone} AS zone, l.at_ms AS at_ms "
        f"FROM {stream.sql} l {kind} JOIN {table.sql} r ON l.{column} = r.{right_column}",
        view=f"{view} {is_alive}",
        needs_order=True,
        tolerance=None if right_column == "k" else Tolerance(optional=f"{view} NOT {is_alive}"),
    )


def join_current(drawing: Drawing, name: str, stream: Relation, table: Relation) -> Operation:
    drawing.current |= table.reads
    return _look_up(drawing, name, stream, table, "FOR SYSTEM_TIME AS OF PROCTIME() ", "(SELECT max(t) FROM instants)")


def join_tables(drawing: Drawing, name: str, left: Relation, right: Relation) -> Operation:
    """By both primary keys, by a foreign key, or by other columns."""
    drawing.coupled.append(left.reads | right.reads)
    left_column, left_who, _ = drawing.column(left)
    right_column, right_who, right_zone = drawing.column(right)
    by_keys = left_column == right_column == "k"
    kind = drawing.random.choice(("INNER", "LEFT", "RIGHT", "FULL") if by_keys else ("INNER", "LEFT"))
    keys = {key: f"l.{key}" for key in left.keys}
    if by_keys:
        keys = {"k": {"FULL": "ROWKEY", "RIGHT": "r.k"}.get(kind, "l.k")}
    elif right_column != "k":
        keys |= {f"{name}_{number}": f"r.{key}" for number, key in enumerate(right.keys)}
    values = f"{_ID}, COALESCE(l.who, r.who) AS who, COALESCE(r.{right_zone}, l.zone) AS zone"
    selected = ", ".join(f"{column} AS {key}" for key, column in keys.items())
    return Operation(
        result=replace(combined(name, left, right), keys=tuple(keys), is_keyed=left.is_keyed and len(keys) == 1),
        select=f"SELECT {selected}, {values} FROM {left.sql} l {kind} JOIN {right.sql} r "
        f"ON l.{left_column} = r.{right_column}",
        view=f"SELECT coalesce(l.t, r.t) AS t, {values} FROM {left.name} l {kind} JOIN {right.name} r "
        f"ON l.t = r.t AND l.{left_who} = r.{right_who}",
    )


def join_windows(drawing: Drawing, name: str, left: Relation, right: Relation) -> Operation:
    """Two tables with the same windows, by their keys."""
    drawing.coupled.append(left.reads | right.reads)
    kind = drawing.random.choice(("INNER", "LEFT", "RIGHT", "FULL"))
    key = {"FULL": "ROWKEY", "RIGHT": "r.k"}.get(kind, "l.k")
    values = ", ".join([_ID, *(f"COALESCE(l.{c}, r.{c}) AS {c}" for c in ("who", "zone", "since", "until"))])
    on = "l.who = r.who AND l.since = r.since AND l.until = r.until"
    history = (
        f"SELECT coalesce(l.t, r.t) AS t, {values} FROM {left.rows} l {kind} JOIN {right.rows} r ON l.t = r.t AND {on}"
    )
    return Operation(
        result=replace(combined(name, left, right), kind="windows", extent=left.extent, history=history),
        select=f"SELECT {key} AS k, {values} FROM {left.sql} l {kind} JOIN {right.sql} r ON l.k = r.k",
        view=f"SELECT {values} FROM {left.name} l {kind} JOIN {right.name} r ON {on}",
    )


def _look_up(drawing: Drawing, name: str, stream: Relation, table: Relation, clause: str, instant: str) -> Operation:
    kind = drawing.random.choice(("INNER", "LEFT"))
    left_column, left_who, left_zone = drawing.column(stream)
    right_column, right_who, _ = drawing.column(table)
    result = replace(
        keyed(derived(name, stream, table), "stream"),
        unordered=stream.unordered,
        has_ties=stream.has_ties or right_column != "k",
    )
    return Operation(
        result=result,
        select=f"SELECT l.{left_column} AS k, {_ID}, AS_VALUE(l.{left_column}) AS who, l.{left_zone} AS zone, "
        f"l.at_ms AS at_ms FROM {stream.sql} l {kind} JOIN {table.sql} {clause}r ON l.{left_column} = r.{right_column}",
        view=f"SELECT l.t, {_ID}, l.{left_who} AS who, l.{left_zone} AS zone "
        f"FROM (SELECT *, {instant} AS instant FROM {stream.name} s) l {kind} JOIN {table.rows} r "
        f"ON r.t = l.instant AND l.{left_who} = r.{right_who}",
        needs_order=True,
    )
