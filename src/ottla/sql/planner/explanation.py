"""A plan as text, for EXPLAIN: a line for each step, above its inputs."""

from collections.abc import Iterable, Sequence
from typing import Final

from ottla.sql.functions.java_text import text_of
from ottla.sql.plan import ir, steps
from ottla.sql.plan.relation import ROWTIME, WINDOWEND, WINDOWSTART, Relation
from ottla.sql.planner.pull_queries import PullPlan

NAME_LENGTH_MAX: Final = 200
"""A computed column is named by its expression, which later steps would otherwise multiply."""
_INFIX: Final = frozenset({
    "+", "-", "*", "/", "%", "||", "=", "<>", "!=", "<", "<=", ">", ">=", "AND", "OR", "IS DISTINCT FROM", "LIKE",
})  # fmt: skip

Names = Sequence[str]
"""Of the columns of a row."""


def plan_text(plan: steps.Plan, sink: Relation | None = None) -> str:
    """Return the plan of a persistent or push query."""
    lines, _ = _explained(plan.root, qualify=len(plan.sources) > 1)
    return "\n".join(lines if sink is None else [f"Sink {sink.name} (topic {sink.topic})", *_indented(lines)])


def pull_plan_text(plan: PullPlan, table: Relation) -> str:
    """Return the plan of a pull query on a table."""
    columns = sorted(table.columns, key=lambda column: column.role != "key")
    names = [*(column.name for column in columns), ROWTIME, WINDOWSTART, WINDOWEND]
    lines = [f"Table scan of {table.name}" if plan.keys is None else f"Key lookup in {table.name} ({len(plan.keys)})"]
    if plan.condition is not None:
        lines = [f"Filter {expression_text(plan.condition, names)}", *_indented(lines)]
    return "\n".join([f"Project {_listed(plan.expressions, names)}", *_indented(lines)])


def expression_text(expression: ir.Expression, names: Names) -> str:
    """Return an expression with its implicit casts. An operator without a notation here looks like a function."""
    match expression:
        case ir.Constant(value=None):
            return "NULL"
        case ir.Constant():
            text = text_of(expression.type)(expression.value)
            is_quoted = expression.type.kind in ("string", "bytes", "date", "time", "timestamp")
            return "'" + text.replace("'", "''").replace("\n", "\\n") + "'" if is_quoted else text
        case ir.Column():
            return names[expression.index]
        case ir.Variable():
            return f"x{expression.number}"
        case ir.Lambda():
            return f"({_listed(expression.parameters, names)}) => {_listed(expression.arguments, names)}"
        case ir.AggregateCall():
            arguments = _listed((*expression.arguments, *expression.constants), names) or "*"
            return f"{expression.function}({'DISTINCT ' if expression.distinct else ''}{arguments})"
        case _:
            return _call_text(expression, names)


def _call_text(call: ir.Call | ir.TableCall, names: Names) -> str:
    texts = [expression_text(argument, names) for argument in call.arguments]
    match call.function, texts:
        case "CAST" | "EXACT CAST", [value]:
            return f"CAST({value} AS {call.type})"
        case "->", [struct, field]:
            return f"{struct}->{field[1:-1]}"
        case "[]", [container, index]:
            return f"{container}[{index}]"
        case "IS NULL", [value]:
            return f"({value} IS NULL)"
        case "IN", [value, *candidates]:
            return f"({value} IN ({', '.join(candidates)}))"
        case operator, [_, _, *_] if operator in _INFIX:
            return f"({f' {operator} '.join(texts)})"
        case function, _:
            return f"{function}({', '.join(texts)})"


def _explained(step: steps.Step, *, qualify: bool) -> tuple[list[str], Names]:
    """Return the lines of a step and its inputs, and the names of its columns."""
    if isinstance(step, steps.Scan):
        relation = step.relation
        origin = f"{'Debezium events in ' * (relation.value_format.envelope == 'DEBEZIUM')}topic {relation.topic}"
        line = f"Scan {relation.kind.lower()} {relation.name} ({origin}): {', '.join(step.columns)}"
        return [line.removesuffix(": ")], [f"{relation.name}.{name}" if qualify else name for name in step.columns]
    if isinstance(step, steps.Join):
        (left, names), (right, others) = (_explained(side, qualify=qualify) for side in (step.left, step.right))
        return [_join_line(step, names, others) + _waiting(step), *_indented(left + right)], [*names, *others]
    if isinstance(step, steps.Union):
        branches = [_explained(branch, qualify=qualify) for branch in step.inputs]
        return ["Union all", *_indented(line for lines, _ in branches for line in lines)], branches[0][1]
    lines, names = _explained(step.input, qualify=qualify)
    match step:
        case steps.Filter():
            line = f"Filter {expression_text(step.condition, names)}"
        case steps.Project():
            line, names = f"Project {_listed(step.expressions, names)}", _names(step.expressions, names)
        case steps.Explode():
            line, names = f"Explode {_listed(step.calls, names)}", [*names, *_names(step.calls, names)]
        case steps.Rekey():
            line = f"Rekey by {_listed(step.expressions, names)}" if step.expressions else "Drop the key"
        case steps.FinalRows():
            line = "Final rows as a stream, at the ends of their windows"
        case steps.Repartition():
            line = f"Repartition (topic {step.topic.name})"
        case steps.Materialize():
            line = f"Materialize ({', '.join([*_ttl(step.ttl_ms), f'store {step.store.name}'])})"
        case steps.Aggregate():
            line = _aggregate_line(step, names)
            names = [*_names((*step.group, *step.calls), names), *(WINDOWSTART, WINDOWEND) * bool(step.window)]
        case _:
            line, added = _extension_line(step, names)
            names = [*names, *added]
    return [line + _waiting(step), *_indented(lines)], names


def _waiting(step: steps.Step) -> str:
    buffer: steps.Buffer | None = getattr(step, "buffer", None)
    if buffer is None:
        return ""
    condition = " while a stream is joined with the result" if buffer.on_demand else ""
    return f", waiting for delayed rows in store {buffer.name}{condition}"


def _extension_line(
    step: steps.Changes | steps.Snapshot | steps.Sort | steps.Analytic | steps.Over | steps.Rank, names: Names
) -> tuple[str, Names]:
    """Return the line of a step, and the names of the columns that it appends."""
    match step:
        case steps.Changes():
            return "Changes of the table", ()
        case steps.Snapshot():
            return "Final rows of the table", ()
        case steps.Sort():
            limit = "" if step.limit is None else f", first {step.limit} rows"
            return f"Sort by {_order(step.order, names) or 'arrival'}{limit}", ()
        case steps.Analytic():
            added = ["ROW_NUMBER()", *_lag_names(step.lags, names)]
            line = f"Compute {', '.join(added)}"
        case steps.Over():
            line, added = _over_line(step, names)
        case steps.Rank(ties=steps.Ties(rankings=rankings)):
            line = f"Top {step.limit} with ties by {rankings[0]}() of {_order(step.order, names)}"
            added = ["ROWID", *(f"{ranking}()" for ranking in rankings)]
        case steps.Rank():
            line, added = f"Top {step.limit} by {_order(step.order, names)}", ["ROW_NUMBER()"]
    partition = f" for each {_listed(step.partition, names)}" if step.partition else ""
    topic = "" if step.repartition is None else f"rows repartitioned in {step.repartition.name}, "
    return f"{line}{partition} ({topic}store {step.store.name})", added


def _over_line(step: steps.Over, names: Names) -> tuple[str, list[str]]:
    added = [*(f"{ranking}()" for ranking in steps.RANKINGS), *_lag_names(step.lags, names)]
    computed = [*(f"{ranking}()" for ranking in step.rankings), *_lag_names(step.lags, names)]
    for frame in step.frames:
        added += _names(frame.calls, names)
        bounds = f"{_bound(frame.start, 'PRECEDING')} AND {_bound(frame.end, 'FOLLOWING')}"
        computed.append(f"{_listed(frame.calls, names)} {'RANGE' if frame.is_range else 'ROWS'} BETWEEN {bounds}")
    line = f"Compute {', '.join(computed)} by {_order(step.order, names) or 'arrival'}"
    if (event_time := step.event_time) is not None:
        details = [f"grace {event_time.grace_ms} ms"]
        details += [] if event_time.idle_ms is None else [f"idle {event_time.idle_ms} ms"]
        details += [] if event_time.late is None else [f"late rows to {event_time.late.topic}"]
        line += f" ({', '.join(details)})"
    return line, added


def _bound(offset: int | None, unbounded: str) -> str:
    if offset is None:
        return f"UNBOUNDED {unbounded}"
    return f"{abs(offset)} {'PRECEDING' if offset < 0 else 'FOLLOWING'}" if offset else "CURRENT ROW"


def _lag_names(lags: Iterable[steps.Lag], names: Names) -> list[str]:
    return [f"LAG({_names([lag.value], names)[0]}, {lag.offset})" for lag in lags]


def _order(order: Iterable[steps.SortKey], names: Names) -> str:
    return ", ".join(expression_text(key.value, names) + " DESC" * key.descending for key in order)


def _ttl(ttl_ms: int | None) -> list[str]:
    return [] if ttl_ms is None else [f"TTL {ttl_ms} ms"]


def _aggregate_line(step: steps.Aggregate, names: Names) -> str:
    line = f"Aggregate {_listed(step.calls, names)} by {_listed(step.group, names) or '()'}"
    if step.condition is not None:
        line += f" where {expression_text(step.condition, names)}"
    details = _ttl(step.ttl_ms)
    if (window := step.window) is not None:
        advance = f" every {window.advance_ms} ms" if window.kind == "HOPPING" else ""
        size = (
            f"{window.size_ms} ms" if window.calendar is None else f"1 {window.calendar.unit} in {window.calendar.zone}"
        )
        details += [f"{window.kind} window of {size}{advance}", f"grace {window.grace_ms} ms"]
        details += [] if window.idle_ms is None else [f"idle {window.idle_ms} ms"]
        details += [] if step.late is None else [f"late rows to {step.late.topic}"]
        details += ["final results only"] if window.emit_final else []
    if step.repartition is not None:
        details.append(f"{'partial aggregates' if step.partial else 'rows'} repartitioned in {step.repartition.name}")
    if step.by_time:
        details.append("rows ordered by timestamp")
    if step.values is not None:
        details.append(f"values in store {step.values.store.name}")
    return f"{line} ({', '.join([*details, f'store {step.store.name}'])})"


def _join_line(step: steps.Join, left: Names, right: Names) -> str:
    line = f"{step.kind} join on " + (
        "the key" if step.foreign_key is None else f"the foreign key {expression_text(step.foreign_key, left)}"
    )
    if (index := step.index) is not None:
        value = "the key" if index.left is None else expression_text(index.left, left)
        line = f"{step.kind} join of {value} with an index on {expression_text(index.right, right)}"
    if (within := step.within) is not None:
        details = [f"within {within.before_ms} ms before and {within.after_ms} ms after", f"grace {within.grace_ms} ms"]
        details += [] if within.idle_ms is None else [f"idle {within.idle_ms} ms"]
        details += [f"late rows to {step.late[0].topic}"] if step.late else []
        line += f" ({', '.join(details)})"
    return f"{line}, with the table's current rows" if step.current else line


def _names(expressions: Iterable[ir.Expression], names: Names) -> list[str]:
    texts = (expression_text(expression, names) for expression in expressions)
    return [text if len(text) <= NAME_LENGTH_MAX else f"{text[:NAME_LENGTH_MAX]}..." for text in texts]


def _listed(expressions: Iterable[ir.Expression], names: Names) -> str:
    return ", ".join(expression_text(expression, names) for expression in expressions)


def _indented(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" for line in lines]
