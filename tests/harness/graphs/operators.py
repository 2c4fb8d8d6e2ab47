"""Each operator with one input, in Ottla's SQL and in DuckDB's. ``oracle`` explains the views."""

from __future__ import annotations

from dataclasses import replace

from harness.graphs.relations import Drawing, Operation, Relation, combined, derived, keyed


def filter_rows(drawing: Drawing, name: str, source: Relation) -> Operation:
    conditions = drawing.random.sample(("id % 2 = 0", "id % 5 > 0", "id % 3 < 2", "zone <> 'ben'"), 2)
    batch = conditions[0]
    columns = f"{', '.join(source.keys)}, id, who, zone"
    if source.kind == "stream":
        columns += ", at_ms"
        batch += f" OR t >= {drawing.horizon_ms}"
        conditions = [f"{condition} OR at_ms >= {drawing.horizon_ms}" for condition in conditions]
    result = derived(name, source)
    if source.history is not None:
        columns += ", since, until"
        result = replace(result, kind="windows", extent=source.extent, history=f"FROM {source.rows} WHERE {batch}")
    if source.versions is not None:
        result = replace(result, versions=f"FROM ({source.versions}) WHERE {batch}")
    columns = drawing.random.choice(("*", columns))
    select, draft = (f"SELECT {columns} FROM {source.sql} s WHERE {condition}" for condition in conditions)
    view = f"FROM {source.name} WHERE {batch}"
    return Operation(result=result, select=select, draft=draft, view=view)


def rekey(drawing: Drawing, name: str, source: Relation) -> Operation:
    column, who, zone = drawing.column(replace(source, is_keyed=False))
    time, order = ("ROWTIME", "at_ms") if source.order == "ROWTIME" else ("at_ms", None)
    return Operation(
        result=replace(keyed(derived(name, source), "stream"), order=order),
        select=f"SELECT s.{column} AS k, id, AS_VALUE(s.{column}) AS who, s.{zone} AS zone, {time} AS at_ms "
        f"FROM {source.sql} s PARTITION BY s.{column}",
        view=f"SELECT t, id, s.{who} AS who, s.{zone} AS zone FROM {source.name} s",
    )


def explode(drawing: Drawing, name: str, source: Relation) -> Operation:
    step = drawing.random.randint(1, 3)
    return Operation(
        result=replace(derived(name, source), has_ties=True),
        select=f"SELECT k, EXPLODE(ARRAY[id, id + {step}]) AS id, who, zone, at_ms FROM {source.sql} s",
        view=f"SELECT t, unnest([id, id + {step}]) AS id, who, zone FROM {source.name}",
    )


def aggregate_stream(drawing: Drawing, name: str, source: Relation) -> Operation:
    column, who, other = drawing.column(source)
    by_time = drawing.random.random() < 0.4
    function, batch = _ordered_aggregate(drawing, source) if by_time else _aggregate(drawing)
    zone, batch_zone = _zone(drawing, column, who, other)
    where = ""
    batch_where = f"WHERE s.{who} IS NOT NULL "
    if by_time or source.delays:
        # Closing events have equal times, and only some of them get through a delay.
        where = f"WHERE at_ms < {drawing.horizon_ms} "
        batch_where += f"AND s.t < {drawing.horizon_ms} "
    return Operation(
        result=keyed(combined(name, source), "table"),
        select=f"SELECT s.{column} AS k, {function} AS id, AS_VALUE(s.{column}) AS who, {zone} AS zone "
        f"FROM {source.sql} s {where}GROUP BY s.{column}",
        view=f"SELECT i.t, {batch} AS id, s.{who} AS who, {batch_zone} AS zone FROM instants i "
        f"JOIN {source.name} s ON s.t <= i.t {batch_where}GROUP BY i.t, s.{who}",
        needs_order=by_time,
    )


def aggregate_table(drawing: Drawing, name: str, source: Relation) -> Operation:
    column, who, other = drawing.column(source)
    function, batch = _aggregate(drawing)
    zone, batch_zone = _zone(drawing, column, who, other)
    condition = _open_windows_excluded(drawing, source)
    where = "" if source.history is None else f"WHERE {condition} "
    return Operation(
        result=keyed(combined(name, source), "table"),
        select=f"SELECT s.{column} AS k, {function} AS id, AS_VALUE(s.{column}) AS who, {zone} AS zone "
        f"FROM {source.sql} s {where}GROUP BY s.{column} HAVING COUNT(*) > 0",
        view=f"SELECT t, {batch} AS id, s.{who} AS who, {batch_zone} AS zone FROM {source.rows} s "
        f"WHERE s.{who} IS NOT NULL AND {condition} GROUP BY t, s.{who}",
    )


def window(drawing: Drawing, name: str, source: Relation) -> Operation:
    random = drawing.random
    column, who, other = drawing.column(source)
    size = drawing.size_ms()
    shape = random.choice(("TUMBLING", "TUMBLING", "HOPPING", "SESSION"))
    if shape == "SESSION":
        extent = f"{size} MILLISECONDS"
        order = f"OVER (PARTITION BY {who} ORDER BY t)"
        starts = f"SELECT *, coalesce(t - lag(t) {order} > {size}, true)::INT AS is_first FROM {source.name}"
        windows = f"SELECT *, sum(is_first) {order} AS number FROM ({starts})"
        bounds = ("max(s.t)", "min(s.t)")
        last = "WINDOWEND"
    else:
        advance = size if shape == "TUMBLING" else size // 2
        extent = f"SIZE {size} MILLISECONDS" + (f", ADVANCE BY {advance} MILLISECONDS" if shape == "HOPPING" else "")
        windows = f"SELECT *, unnest(range(t - t % {advance}, t - {size}, -{advance})) AS number FROM {source.name}"
        bounds = (f"number + {size - 1}", "number")
        last = "WINDOWEND - 1"
    # When sessions merge, their records are not taken in the order of time.
    by_time = shape != "SESSION" and random.random() < 0.2
    if by_time:
        function, batch = _ordered_aggregate(drawing, source)
    else:
        function, batch = _aggregate(drawing, takes_distinct=shape == "TUMBLING")
    zone, batch_zone = _zone(drawing, column, who, other)
    values = f"{bounds[1]} AS since, {batch} AS id, s.{who} AS who, {batch_zone} AS zone"
    groups = f"WHERE s.{who} IS NOT NULL GROUP BY s.{who}, number"
    result = replace(
        keyed(combined(name, source), "windows"),
        extent=f"{shape} {extent}",
        history=f"SELECT i.t, {bounds[0]} AS until, {values} FROM instants i JOIN ({windows}) s ON s.t <= i.t "
        f"{groups}, i.t",
    )
    options = ", ".join(filter(None, (extent, drawing.grace(source), drawing.idle(source))))
    emit = ""
    if random.random() < 0.5:
        emit = " EMIT FINAL"
        result = replace(
            result, kind="final windows", order="until", unordered=frozenset(), has_ties=True, delays=source.delays + 1
        )
        closed = f"SELECT i.t, until, since, id, who, zone FROM instants i JOIN {name} ON until <= i.t"
        result = replace(result, history=closed)
        drawing.delayed.append((source.name, who))
    return Operation(
        result=result,
        select=f"SELECT s.{column} AS k, {function} AS id, AS_VALUE(s.{column}) AS who, {zone} AS zone, "
        f"WINDOWSTART AS since, WINDOWEND AS until, {last} AS at_ms FROM {source.sql} s "
        f"WINDOW {shape} ({options}) GROUP BY s.{column}{emit}",
        view=f"SELECT {bounds[0]} AS t, {bounds[0]} AS until, {values} FROM ({windows}) s {groups}",
        needs_order=by_time,
    )


def over(drawing: Drawing, name: str, source: Relation) -> Operation:
    random = drawing.random
    column, who, _ = drawing.column(source)
    frames = [f"RANGE {drawing.size_ms()} PRECEDING", "RANGE UNBOUNDED PRECEDING"]
    calls = [(function, frame) for function in ("SUM(id)", "COUNT(*)", "MAX(id)") for frame in frames]
    if source.kind == "stream":  # Of a table, a rank is a top-N.
        calls += [("RANK()", ""), ("DENSE_RANK()", "")]
    if not source.has_ties:
        calls += [("SUM(id)", "ROWS 2 PRECEDING"), ("LAG(id, 1, 0)", ""), ("ROW_NUMBER()", "")]
    function, frame = random.choice(calls)
    drawing.delayed.append((source.name, who))
    clause = f"PARTITION BY {column} ORDER BY {source.order} {frame} {drawing.grace(source)} {drawing.idle(source)}"
    return Operation(
        result=replace(derived(name, source), kind="stream", unordered=frozenset(), delays=source.delays + 1),
        select=f"SELECT k, {function} OVER ({clause}) AS id, who, zone, at_ms FROM {source.sql} s",
        view=f"SELECT t, {function} OVER (PARTITION BY {who} ORDER BY t {frame}) AS id, who, zone FROM {source.name}",
    )


def top(drawing: Drawing, name: str, source: Relation) -> Operation:
    """A top-N. It selects only what equal rows have in common."""
    random = drawing.random
    _, who, _ = drawing.column(source)
    # The other rankings would keep the windows in their keys.
    function = random.choice(("ROW_NUMBER", "RANK", "DENSE_RANK")) if source.history is None else "ROW_NUMBER"
    order = f"id % 7 {random.choice(('ASC', 'DESC'))}"
    limit = random.randint(1, 2)
    rows = f"{source.name} s"
    where = ""
    if source.kind == "stream":
        rows = f"(SELECT i.t, id, who, zone FROM instants i JOIN {rows} ON s.t <= i.t AND s.t < {drawing.horizon_ms})"
        where = f" WHERE at_ms < {drawing.horizon_ms}"
    elif source.history is not None:
        where = f" WHERE {_open_windows_excluded(drawing, source)}"
        rows = f"{source.rows} s{where}"
    keys = {"ranked": "ranked"}
    if function == "ROW_NUMBER":
        keys[f"{name}_place"] = "place"
    elif source.kind == "table":
        keys |= {f"{name}_{number}": f"key{number}" for number in range(len(source.keys))}
    columns = [f"{who} AS ranked", "id", *(f"{key} AS key{number}" for number, key in enumerate(source.keys))]
    ranked = f"SELECT *, {function}() OVER (PARTITION BY ranked ORDER BY {order}) AS place"
    ranked += f" FROM (SELECT {', '.join(columns)} FROM {source.sql} s{where})"
    selected = ", ".join(f"{column} AS {key}" for key, column in keys.items())
    if function != "ROW_NUMBER" and source.kind == "stream":
        keys["ROWID"] = "ROWID"
    return Operation(
        result=replace(combined(name, source), kind="table", keys=tuple(keys), is_keyed=False),
        select=f"SELECT {selected}, id % 7 AS id, AS_VALUE(ranked) AS who, AS_VALUE(ranked) AS zone FROM ({ranked}) "
        f"WHERE place <= {limit}",
        view=f"SELECT t, id % 7 AS id, ranked AS who, ranked AS zone FROM (SELECT t, id, {who} AS ranked FROM {rows} "
        f"QUALIFY {function}() OVER (PARTITION BY t, {who} ORDER BY {order}) <= {limit})",
    )


def _open_windows_excluded(drawing: Drawing, table: Relation) -> str:
    """Only some of the closing events get through a delay."""
    return "true" if table.history is None else f"since < {drawing.horizon_ms}"


def _aggregate(drawing: Drawing, *, takes_distinct: bool = True) -> tuple[str, str]:
    """Return an aggregate that does not depend on the order of its rows."""
    functions = ["COUNT(*)", "COUNT(*)", "SUM(id)", "SUM(id)", "MIN(id)", "MAX(id)", "TOPK"]
    function = drawing.random.choice(functions + ["COUNT(DISTINCT id % 5)"] * takes_distinct)
    if function == "TOPK":
        return "COALESCE(TOPK(id, 2)[2], 0)", "coalesce(list(id ORDER BY id DESC)[2], 0)"
    return function, function


def _ordered_aggregate(drawing: Drawing, source: Relation) -> tuple[str, str]:
    """Return an aggregate that takes its rows by offset, which is the order of time only without disorder."""
    drawing.ordered |= source.unordered
    value, batch = ("at_ms", "s.t") if source.has_ties else ("id", "id")
    return drawing.random.choice(
        (
            (f"LATEST_BY_OFFSET({value})", f"arg_max({batch}, s.t)"),
            (f"EARLIEST_BY_OFFSET({value})", f"arg_min({batch}, s.t)"),
            (f"COALESCE(COLLECT_LIST({value}, 100000)[3], 0)", f"coalesce(list({batch} ORDER BY s.t)[3], 0)"),
        )
    )


def _zone(drawing: Drawing, column: str, who: str, other: str) -> tuple[str, str]:
    """Return the ``zone`` of a group."""
    return drawing.random.choice(((f"AS_VALUE(s.{column})", f"s.{who}"), (f"MAX(s.{other})", f"max(s.{other})")))
