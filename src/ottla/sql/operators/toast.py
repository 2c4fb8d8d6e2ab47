"""Restores the large (TOAST) values that an update in PostgreSQL has left unchanged, and so out of its change event."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream
from ottla.streams.operators.context import Context
from ottla.streams.operators.stateless import transform

Row = Sequence[Any]
_TEXT: Final = "__debezium_unavailable_value"
_PLACEHOLDERS: Final = (_TEXT, _TEXT.encode(), [_TEXT], [_TEXT.encode()], list(_TEXT.encode()))
"""Debezium's default, as text, as bytes, and in arrays of text, of bytes and of integers."""


def restore_toast_values(rows: Stream[Any, Any], step: steps.Materialize) -> Stream[Any, Any]:
    """Return the rows that ``step`` is to store. A placeholder stays if its key has no row."""
    if not step.toastable:
        return rows
    node = rows.node.then("toast", transform(partial(_restore, step)))
    return Stream(rows.topology, node, rows.key_serde, rows.value_serde)


def _restore(step: steps.Materialize, context: Context, batch: Batch) -> Batch:
    store = context.stores[step.store.name]
    latest: dict[bytes, Row | None] = {}  # The store has none of this batch yet.

    def stored(key: bytes) -> Row | None:
        data, _ = store.read(key)
        return None if data is None else store.decode(data)

    def restore(key: bytes, row: Row | None) -> Row | None:
        if row is not None and (omitted := [index for index in step.toastable if row[index] in _PLACEHOLDERS]):
            previous = latest[key] if key in latest else stored(key)
            if previous is not None:
                row = [previous[index] if index in omitted else value for index, value in enumerate(row)]
        latest[key] = row
        return row

    batch, keys = context.keyed(store.spec.key, batch, tombstones=True)
    batch, rows = context.apply(restore, batch, keys, batch.values)
    return batch.with_values(rows)
