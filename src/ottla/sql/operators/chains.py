"""Compiles a chain of stateless steps to one function: of a batch for a stream, of one row for a table.

For the stream ``orders (id INT KEY, item STRING, cents INT)``, the query::

    SELECT id, UCASE(item) FROM orders WHERE cents > 100 EMIT CHANGES;

is a scan, a filter and a projection. They become this function, apart from the names, which are numbered::

    def generated(context, batch):
        keys, rows, kept = [], [], []
        for index, (key, value) in enumerate(zip(batch.keys, batch.values)):
            if value is None:
                continue
            (item, cents) = value                                   # the head
            (id,) = (None,) if key is None else key
            matches = cents is not None and cents > 100             # the filter
            if not matches:
                continue
            try:                                                    # the projection
                upper = None if item is None else ucase(item)
            except Exception as error:
                upper = report(on_error, error)
            rows.append((id, upper))
            kept.append(index)
        return assemble(batch, None, rows, kept)
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import zip_longest
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.records.columns import take
from ottla.sql.codegen.code import any_null
from ottla.sql.codegen.expressions import emit, row_function
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.functions.catalog import table_function_of
from ottla.sql.plan import ir, steps
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context
from ottla.streams.windows.keys import Windowed

OnError = Callable[[str], None]
Head = Callable[[FunctionSource], list[str]]
"""Writes the statements that unpack a record's ``key`` and ``value``, and returns the variables of its columns. For a
stream it may also use ``batch``, ``index`` and ``context``."""
Link = steps.Filter | steps.Project | steps.Explode | steps.Rekey
RowOf = Callable[[Any, Any], Sequence[Any] | None]
"""Takes a table's key and stored value. Returns the row, or None if a filter rejects it."""


class Chain(Struct, frozen=True, kw_only=True):
    """The stateless steps between two stateful ones."""

    head: Head
    links: tuple[Link, ...] = ()
    windowed: bool = False
    """Whether keys have a window, which a new key keeps."""
    group: tuple[ir.Expression, ...] = ()
    """The last step: a new key without a window. Records without a row, or with a NULL in this key, are dropped."""

    def then(self, link: Link) -> "Chain":
        return replace(self, links=(*self.links, link))

    @property
    def filters(self) -> bool:
        """True if a record may have no result, or several."""
        return bool(self.group) or any(isinstance(link, steps.Filter | steps.Explode) for link in self.links)

    @property
    def rekeys(self) -> bool:
        """True if records get new keys."""
        return bool(self.group) or any(isinstance(link, steps.Rekey) for link in self.links)


def unpacking(width: int) -> Head:
    """Return the head of a chain whose values are rows."""
    return lambda source: unpack(source, "value", width)


def unpack(source: FunctionSource, sequence: str, width: int) -> list[str]:
    """Write the statement that assigns the items of a sequence to new variables. Return these."""
    variables = [source.variable() for _ in range(width)]
    if variables:
        source.line(f"{tuple_of(variables)} = {sequence}")
    return variables


def tuple_of(variables: Sequence[str]) -> str:
    """Return the source of a tuple, such as ``(a, b, )``."""
    return f"({''.join(f'{variable}, ' for variable in variables)})"


def batch_function(chain: Chain, on_error: OnError) -> Callable[[Context, Batch], Batch]:
    """Return the function that runs a chain over the records of a stream."""
    source = FunctionSource(on_error)
    source.line("keys, rows, kept = [], [], []")

    def append(row: str) -> None:
        source.line(f"rows.append({row})")
        if chain.rekeys:
            source.line("keys.append(key)")
        if chain.filters:
            source.line("kept.append(index)")

    with source.block("for index, (key, value) in enumerate(zip(batch.keys, batch.values)):"):
        with source.block("if value is None:"):
            # A record without a value meets no condition. Otherwise it stays one, and may get a new key.
            if not chain.filters:
                for link in chain.links:
                    if isinstance(link, steps.Rekey):
                        source.line(f"key = {source.bind(_key_without_row(link, chain, on_error))}(key)")
                append("None")
            source.line("continue")
        with ExitStack() as loops:
            keyless = "context.drop('null key', batch, [index]); continue"
            columns = emit_links(source, chain, loops, rejected="continue", keyless=keyless)
            append(tuple_of(columns))
    keys = "keys" if chain.rekeys else "None"
    kept = "kept" if chain.filters else "None"
    source.line(f"return {source.bind(_assemble)}(batch, {keys}, rows, {kept})")
    compiled: Callable[[Context, Batch], Batch] = source.compile("context", "batch")
    return compiled


def row_of(chain: Chain, on_error: OnError) -> RowOf:
    """Return the function that runs a chain for one row of a table.

    With a group, it returns the key and the row. The key is None if it has a NULL.
    """
    source = FunctionSource(on_error)
    with ExitStack() as loops:
        row = tuple_of(emit_links(source, chain, loops, rejected="return None", keyless="return None, ()"))
    source.line(f"return key, {row}" if chain.group else f"return {row}")
    compiled: RowOf = source.compile("key", "value")
    return compiled


def emit_links(source: FunctionSource, chain: Chain, loops: ExitStack, *, rejected: str, keyless: str) -> list[str]:
    """Write the statements for one record. Return the variables of its row; ``key`` has its key.

    ``rejected`` is the statement for a row that a filter rejects, and ``keyless`` that for a NULL in its group.
    """
    columns = chain.head(source)
    for link in chain.links:
        match link:
            case steps.Filter():
                (matches,) = emit(source, [link.condition], columns)
                with source.block(f"if not {matches}:"):
                    source.line(rejected)
            case steps.Project():
                columns = emit(source, link.expressions, columns)
            case steps.Rekey():
                _emit_key(source, emit(source, link.expressions, columns), windowed=chain.windowed)
            case steps.Explode():
                columns = [*columns, *_emit_loop(source, link.calls, columns, loops)]
    if chain.group:
        group = emit(source, chain.group, columns)
        with source.block(f"if {any_null(group)}:"):
            source.line(keyless)
        source.line(f"key = {tuple_of(group)}")
    return columns


def _emit_key(source: FunctionSource, values: Sequence[str], *, windowed: bool) -> None:
    """Write the statement that sets ``key``. A single NULL is no key, whereas a key of several columns may have any."""
    if not values:
        source.line("key = None")
        return
    key = tuple_of(values)
    required = list(values) if len(values) == 1 else []
    if windowed:
        key = f"{source.bind(Windowed)}({key}, key.start, key.end)"
        required.append("key")
    source.line(f"key = None if {any_null(required)} else {key}")


def _emit_loop(
    source: FunctionSource, calls: Sequence[ir.TableCall], columns: list[str], loops: ExitStack
) -> list[str]:
    """Open a loop over the results of table functions. Return their variables."""
    sequences = []
    for call in calls:
        function = source.bind(_guarded(call, source.on_error))
        arguments = emit(source, call.arguments, columns)
        sequences.append(f"{function}({', '.join(arguments)})")
    results = [source.variable() for _ in calls]
    loops.enter_context(source.block(f"for {tuple_of(results)} in {source.bind(zip_longest)}{tuple_of(sequences)}:"))
    return results


def _guarded(call: ir.TableCall, on_error: OnError) -> Callable[..., Sequence[Any]]:
    """Return a table function that has no results where it fails, and reports that."""
    compute = table_function_of(call)

    def results(*arguments: Any) -> Sequence[Any]:
        try:
            return list(compute(*arguments) or ())
        except Exception as error:
            on_error(f"{call.function} has failed: {error}")
            return ()

    return results


def _key_without_row(rekey: steps.Rekey, chain: Chain, on_error: OnError) -> Callable[[Any], Any]:
    """Return the function that computes the new key of a record without a value from its old key."""
    if not rekey.from_key:
        return lambda _: None
    compute = row_function(rekey.from_key, on_error)
    indexes = [part.index for value in rekey.from_key for part in ir.walk(value) if isinstance(part, ir.Column)]
    nulls = (None,) * (max(indexes, default=-1) + 1)

    def new_key(key: Any) -> Any:
        values = compute(nulls if key is None else key)
        return None if values == (None,) else values

    def new_windowed_key(key: Any) -> Any:
        values = None if key is None else new_key(key.key)
        return None if values is None else Windowed(values, key.start, key.end)

    return new_windowed_key if chain.windowed else new_key


def _assemble(batch: Batch, keys: list[Any] | None, rows: list[Any], kept: list[int] | None) -> Batch:
    """Return the batch of a chain's results. ``kept`` has the index of each one's record; None means unchanged."""
    if kept is None:
        return Batch(batch.keys if keys is None else keys, rows, batch.timestamps, batch.headers, batch.offsets)

    def chosen(column: list[Any] | None) -> Any:
        return None if column is None else take(column, kept)

    keys = chosen(batch.keys) if keys is None else keys
    return Batch(keys, rows, chosen(batch.timestamps), chosen(batch.headers), chosen(batch.offsets))
