"""Generates the loop that takes records through a chain and straight into the partial states of their groups.

For ``SELECT item, SUM(cents) FROM orders WHERE cents > 100 GROUP BY item`` it is, apart from the names::

    def generated(context, batch, held, latest, enter_pane):
        for index, key, value, timestamp, headers in zip(count(), batch.keys, batch.values, ...):
            ...                                                     # the chain
            group = latest.get(item)
            if group is None:
                group = latest[item] = Partial((item,), pane, timestamp, 0, headers, initial_sum())
                held.append(group)
            elif timestamp > group.timestamp:
                group.timestamp = timestamp
            group.state_0 = add_to_sum(group.state_0, cents)
            group.headers = headers

With many groups, most of the time goes to cache misses. So a partial state is one flat object, and a single key column
is looked up without a tuple.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import cached_property, partial
from itertools import count, repeat
from operator import attrgetter
from typing import Any

from msgspec import Struct, defstruct
from msgspec.structs import replace

from ottla.sql.codegen.code import any_null
from ottla.sql.codegen.expressions import emit
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.operators.aggregates import States
from ottla.sql.operators.chains import Chain, OnError, batch_function, emit_links, tuple_of, unpack
from ottla.streams.batch import Batch, Headers
from ottla.streams.operators.context import Context


class Partial(Struct, gc=False):
    """Consecutive rows of one key in one pane. The subclass of each query adds a field for each item of a state."""

    key: tuple[Any, ...]
    pane: object
    timestamp: int
    """The highest of the rows."""
    not_before: int
    """The highest timestamp in the earlier partial states of the key."""
    headers: Headers
    """Those of the last row."""


EnterPane = Callable[[int], tuple[object, int, int]]
"""Takes a row's timestamp. Returns its pane, and from and until which timestamp the next rows have that pane too."""
Loop = Callable[[Context, Batch, list[Partial], dict[Any, Partial], EnterPane], int]
"""Adds a batch to the partial states that are held, of which it also gets each key's latest. Returns the row count."""
_EmitRow = Callable[[FunctionSource, ExitStack], tuple[list[str], list[str]]]
"""Writes the statements for one record. Returns the variables of a row's group, and those of its columns."""
_EmitUpdate = Callable[[FunctionSource, Sequence[str], Sequence[str]], None]
"""Writes the statements that update the items of a state with these columns."""


class PartialLoops:
    """The generated functions of one aggregation. The loops are compiled on first use: a quiet query needs none."""

    def __init__(self, chain: Chain, states: States, on_error: OnError, *, has_windows: bool) -> None:
        self.states = states
        self.select = batch_function(chain, on_error)
        self._chain = chain
        self._on_error = on_error
        self._has_windows = has_windows
        self._fields = [f"state_{index}" for index in range(states.length)]
        self._partial_class = defstruct("Partial", self._fields, bases=(Partial,))

    @cached_property
    def add_records(self) -> Loop:
        """The loop over the input of the chain."""
        return self._compile(self._emit_chain, self.states.emit_add)

    @cached_property
    def add_rows(self) -> Loop:
        """The loop over the results of ``select``."""
        return self._compile(partial(self._emit_unpacked, self.states.width), self.states.emit_add)

    @cached_property
    def add_states(self) -> Loop:
        """The loop over records whose values are states."""
        return self._compile(partial(self._emit_unpacked, self.states.length), self.states.emit_merge)

    def as_batch(self, partials: Sequence[Partial]) -> Batch:
        """Return a record for each partial state."""
        keys = [partial.key for partial in partials]
        columns = [map(attrgetter(field), partials) for field in self._fields]
        states = list(zip(*columns, strict=True)) if columns else [()] * len(partials)
        timestamps = [partial.timestamp for partial in partials]
        headers = [partial.headers for partial in partials]
        return Batch(keys, states, timestamps, headers if any(headers) else None)

    def _compile(self, emit_row: _EmitRow, emit_update: _EmitUpdate) -> Loop:
        source = FunctionSource(self._on_error)
        source.line("pane, pane_from, pane_until, rows = None, 0, 0, 0")
        headers = f"batch.headers or {source.bind(repeat)}(())"
        records = f"zip({source.bind(count)}(), batch.keys, batch.values, batch.timestamps, {headers})"
        with source.block(f"for index, key, value, timestamp, headers in {records}"), ExitStack() as loops:
            source.line("if value is None: continue")
            group, columns = emit_row(source, loops)
            source.line("rows += 1")
            if self._has_windows:
                with source.block("if not pane_from <= timestamp < pane_until"):
                    source.line("pane, pane_from, pane_until = enter_pane(timestamp)")
            with source.block("try"):
                self._emit_lookup(source, group)
                emit_update(source, [f"group.{field}" for field in self._fields], columns)
                source.line("group.headers = headers")
            with source.block("except Exception as error"):
                source.line("context.fail(batch, index, error)")
        source.line("return rows")
        return source.compile("context", "batch", "held", "latest", "enter_pane")

    def _emit_chain(self, source: FunctionSource, loops: ExitStack) -> tuple[list[str], list[str]]:
        keyless = "context.drop('null key', batch, [index]); continue"
        columns = emit_links(source, replace(self._chain, group=()), loops, rejected="continue", keyless=keyless)
        group = emit(source, self._chain.group, columns)
        source.line(f"if {any_null(group)}: {keyless}")
        return group, columns

    def _emit_unpacked(self, width: int, source: FunctionSource, _: ExitStack) -> tuple[list[str], list[str]]:
        return unpack(source, "key", len(self._chain.group)), unpack(source, "value", width)

    def _emit_lookup(self, source: FunctionSource, group: Sequence[str]) -> None:
        """Write the statements that set ``group`` to the partial state of a row."""
        key = tuple_of(group)
        lookup = group[0] if len(group) == 1 else key
        source.line(f"group = latest.get({lookup})")
        with source.block("if group is None or group.pane != pane" if self._has_windows else "if group is None"):
            not_before = "0 if group is None else max(group.timestamp, group.not_before)"
            fields = [key, "pane", "timestamp", not_before, "headers", *self.states.initial_code(source)]
            source.line(f"group = latest[{lookup}] = {source.bind(self._partial_class)}{tuple_of(fields)}")
            source.line("held.append(group)")
        with source.block("elif timestamp > group.timestamp"):
            source.line("group.timestamp = timestamp")
