"""Grouping a table by a new key: each change is subtracted from its old group and added to its new one.

The changes pass through a repartition topic in the format of Kafka Streams' ``ChangedSerializer``. A row that stays in
its group is one record (KIP-904), so that no aggregate is ever seen without it.
"""

from collections.abc import Callable
from typing import Any, Final

from ottla.formats.serdes import Serde
from ottla.records.varint import read_varint, zigzag_varint
from ottla.streams.batch import Batch
from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.operators.context import Context
from ottla.streams.operators.stateless import flattened

GroupChange = tuple[Any, Any]
"""The value to add and the value to subtract; one of them may be None."""

_OLD: Final = 0
_NEW: Final = 1
_BOTH: Final = 2


def regroup(select: Callable[[Any, Any], tuple[Any, Any]], key_serde: Serde, context: Context, batch: Batch) -> Batch:
    """Turn the changes of a table into ``GroupChange`` records. ``select`` returns the group and value of a row."""

    def moves(key: Any, new: Any, old: Any) -> list[tuple[Any, GroupChange]]:
        new_group, new = (None, None) if new is None else select(key, new)
        old_group, old = (None, None) if old is None else select(key, old)
        adds, subtracts = new_group is not None and new is not None, old_group is not None and old is not None
        if adds and subtracts and key_serde.serialize(new_group) == key_serde.serialize(old_group):
            return [(new_group, (new, old))]
        return [(old_group, (None, old))] * subtracts + [(new_group, (new, None))] * (new is not None)

    assert batch.old_values is not None
    changes = flattened(*context.apply(moves, batch, batch.keys, batch.values, batch.old_values))
    return context.drop_nulls(changes, changes.keys, "null key")


def change_aggregator(aggregator: Aggregator, subtract: Callable[[Any, Any], Any]) -> Aggregator:
    """Return an aggregator of ``GroupChange`` records."""

    def apply(aggregate: Any, change: GroupChange) -> Any:
        new, old = change
        if old is not None and aggregate is not None:
            aggregate = subtract(aggregate, old)
        if new is None:
            return aggregate
        return aggregator.add(aggregator.initial() if aggregate is None else aggregate, new)

    return Aggregator(lambda: None, apply)


def change_serde(value: Serde) -> Serde:
    """Return the serde of ``GroupChange`` records whose values have this serde."""

    def serialize(change: GroupChange) -> bytes:
        new, old = (None if part is None else value.serialize(part) for part in change)
        if new is not None and old is not None:
            return zigzag_varint[len(new)] + new + old + bytes([_BOTH])
        return (new or old or b"") + bytes([_OLD if new is None else _NEW])

    def deserialize(data: bytes) -> GroupChange:
        body, kind = data[:-1], data[-1]
        if kind == _BOTH:
            size, start = read_varint(body, 0)
            return value.deserialize(body[start : start + size]), value.deserialize(body[start + size :])
        if kind not in (_OLD, _NEW):
            raise ValueError(f"unknown change format {kind}")
        return (value.deserialize(body), None) if kind == _NEW else (None, value.deserialize(body))

    return Serde(f"change of {value.name}", serialize, deserialize)
