"""Aggregations: the generated functions over their states, and their windows."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from ottla.sql.codegen.expressions import emit
from ottla.sql.codegen.overflow import overflow_handler
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.functions.catalog import accumulator_of
from ottla.sql.operators import group_values
from ottla.sql.operators.chains import unpack
from ottla.sql.operators.environment import Environment
from ottla.sql.plan import ir, steps
from ottla.sql.types import BIGINT, NULL
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context
from ottla.streams.windows.calendar import Calendar
from ottla.streams.windows.definitions import Hopping, Session

State = list[Any]
Row = Sequence[Any]


def depends_on_order(step: steps.Aggregate) -> bool:
    """Return True if the result of an aggregation depends on the order of its rows."""
    return any(accumulator_of(call, None).depends_on_order for call in step.calls)


def groups_by_record_key(step: steps.Aggregate) -> bool:
    """Return True if the groups of an aggregation are the keys of the topic that it reads."""
    values = step.group
    source = step.input
    while True:
        indexes = [value.index for value in values if isinstance(value, ir.Column)]
        if len(indexes) < len(values):
            return False
        match source:
            case steps.Filter() | steps.Explode():
                source = source.input
            case steps.Project() if all(index < len(source.expressions) for index in indexes):
                values = tuple(source.expressions[index] for index in indexes)
                source = source.input
            case steps.Scan() if source.relation.window is None:
                names = [source.columns[index] for index in indexes if index < len(source.columns)]
                return len(names) == len(values) and names == [column.name for column in source.relation.key_columns]
            case _:
                return False


def append_timestamps(_: Context, batch: Batch) -> Batch:
    """Give each row the column that an aggregation with ``by_time`` needs."""
    rows = zip(batch.values, batch.timestamps, strict=True)
    return batch.with_values([None if row is None else (*row, timestamp) for row, timestamp in rows])


class States:
    """The functions over the state of one group: a list with the state of each call."""

    def __init__(self, step: steps.Aggregate, width: int, environment: Environment) -> None:
        """``width`` is that of the input's rows, without their timestamps and the columns of ``group_values``."""
        self._step = step
        self.width = width
        self._environment = environment
        self._first = 1 if step.leading_timestamp else 0
        """The index of the first call's state."""
        self._accumulators = [accumulator_of(call, partial(self._report, call)) for call in step.calls]
        self._arguments = [call.arguments for call in step.calls]
        if step.by_time:
            for index, accumulator in enumerate(self._accumulators):
                if accumulator.by_time is not None:
                    self._accumulators[index] = accumulator.by_time
                    self._arguments[index] = (ir.Column(BIGINT, self.width), *self._arguments[index])
            self.width += 1
        for index, call in group_values.stored_calls(step).items():
            self._accumulators[index] = group_values.over_column(self._accumulators[index], call)
            self._arguments[index] = (ir.Column(NULL, self.width),)  # It has no SQL type.
            self.width += 1
        self.length = self._first + len(self._accumulators)
        self.initial = self._compile_initial()
        """Returns the state of a group without rows."""
        self.add = self._updating([accumulator.add for accumulator in self._accumulators])
        self.merge = self._compile_merge()
        """Adds the state of later rows to that of earlier ones, in place."""

    def single_row_states(self, context: Context, batch: Batch) -> Batch:
        """Turn each row into the state of a group that has only this row."""
        add = self.add
        initial = self.initial
        batch, states = context.apply(lambda row: add(initial(), row), batch, batch.values)
        return batch.with_values(states)

    def initial_code(self, source: FunctionSource) -> list[str]:
        """Return an expression for each item of the state of a group without rows."""
        return ["0"] * self._first + [f"{source.bind(accumulator.initial)}()" for accumulator in self._accumulators]

    def emit_add(self, source: FunctionSource, items: Sequence[str], columns: Sequence[str]) -> None:
        """Write the statements that add a row to a state. ``items`` has an assignable expression for each item."""
        self._emit_updates(source, [accumulator.add for accumulator in self._accumulators], items, columns)

    def emit_merge(self, source: FunctionSource, items: Sequence[str], later: Sequence[str]) -> None:
        """Write the statements that add the state of later rows to a state. Each has an expression for each item."""
        for index, accumulator in enumerate(self._accumulators, self._first):
            source.line(f"{items[index]} = {source.bind(accumulator.merge)}({items[index]}, {later[index]})")

    def subtraction(self) -> Callable[[State, Row], State]:
        """Return the function that undoes ``add``, for the old row of a table."""
        return self._updating([accumulator.subtract for accumulator in self._accumulators])

    def head(self, source: FunctionSource) -> list[str]:
        """Unpack a key and its state to the row of the aggregation."""
        is_windowed = self._step.window is not None
        columns = unpack(source, "key.key" if is_windowed else "key", len(self._step.group))
        states = unpack(source, "value", self.length)[self._first :]
        for state, accumulator, call in zip(states, self._accumulators, self._step.calls, strict=True):
            if (limit := accumulator.limit) is not None:
                warning = f"{call.function} {limit.consequence}"
                warn = source.bind(partial(self._environment.on_warning, warning, warning))
                source.line(f"if {source.bind(limit.is_reached)}({state}): {warn}()")
            if accumulator.may_overflow:
                on_overflow = source.bind(overflow_handler(source.on_error))
                source.line(f"{state} = {source.bind(accumulator.result)}({state}, {on_overflow})")
            elif accumulator.result is not None:
                source.line(f"{state} = {source.bind(accumulator.result)}({state})")
        bounds = unpack(source, "key.start, key.end", 2) if is_windowed else []
        return columns + states + bounds

    def _report(self, call: ir.AggregateCall, reason: str) -> None:
        """A failure here spoils a result for many rows, so it is a warning of the query too."""
        self._environment.on_error(reason)
        self._environment.on_warning(call.function, f"a result of {call.function} was NULL, or omits a row: {reason}")

    def _compile_initial(self) -> Callable[[], State]:
        source = FunctionSource(self._environment.on_error)
        source.line(f"return [{', '.join(self.initial_code(source))}]")
        return source.compile()

    def _compile_merge(self) -> Callable[[State, Sequence[Any]], State]:
        source = FunctionSource(self._environment.on_error)
        indexes = range(self.length)
        self.emit_merge(source, [f"earlier[{index}]" for index in indexes], [f"later[{index}]" for index in indexes])
        source.line("return earlier")
        return source.compile("earlier", "later")

    def _updating(self, updates: Sequence[Any]) -> Callable[[State, Row], State]:
        source = FunctionSource(self._environment.on_error)
        items = [f"state[{index}]" for index in range(self.length)]
        self._emit_updates(source, updates, items, unpack(source, "row", self.width))
        source.line("return state")
        return source.compile("state", "row")

    def _emit_updates(
        self, source: FunctionSource, updates: Sequence[Any], items: Sequence[str], columns: Sequence[str]
    ) -> None:
        """Write the statements that compute a row's arguments, and pass them to one update for each call."""
        values = iter(emit(source, [argument for arguments in self._arguments for argument in arguments], columns))
        for item, arguments, update in zip(items[self._first :], self._arguments, updates, strict=True):
            given = "".join(f", {next(values)}" for _ in arguments)
            source.line(f"{item} = {source.bind(update)}({item}{given})")


def windows_of(window: steps.Window) -> Hopping | Calendar | Session:
    """Return the definition of a plan's windows."""
    calendar = window.calendar
    if calendar is not None:
        return Calendar(
            calendar.unit, calendar.zone, grace=window.grace_ms, idle=window.idle_ms, retention=window.retention_ms
        )
    if window.kind == "SESSION":
        return Session(window.size_ms, grace=window.grace_ms, idle=window.idle_ms, retention=window.retention_ms)
    return Hopping(
        window.size_ms, window.advance_ms, grace=window.grace_ms, idle=window.idle_ms, retention=window.retention_ms
    )
