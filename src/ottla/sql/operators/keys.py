"""The serdes of keys, with the window that follows their columns."""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from ottla.formats.framing import Part
from ottla.formats.serdes import Serde
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.formats.layout import OnFraction
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import key_serde
from ottla.sql.plan.relation import KeyWindow, Relation
from ottla.sql.plan.steps import KeyLayout
from ottla.streams.batch import Headers, HeaderSerde
from ottla.streams.windows.calendar import Calendar
from ottla.streams.windows.keys import session_windowed_serde, time_windowed_serde

NO_KEY: Serde = Serde("no key", lambda _: None, lambda _: None)  # type: ignore[arg-type, return-value]
"""The key serde of a stream without key columns: the keys of its records are neither read nor written."""


def relation_key(relation: Relation, schemas: Schemas | None, on_fraction: OnFraction | None = None) -> Serde:
    """Return the serde of the keys in the topic of a stream or table."""
    if not relation.key_columns:
        return NO_KEY
    of_columns = key_serde(relation.key_columns, relation.key_format, relation.topic, schemas, on_fraction=on_fraction)
    serde = _windowed(of_columns, relation.window)
    if len(relation.key_columns) > 1 or relation.key_format.name == "KAFKA":
        return serde
    is_windowed = relation.window is not None
    read = serde.deserialize
    read_record = serde.deserialize_record if isinstance(serde, HeaderSerde) else None

    def deserialize(data: bytes, read: Callable[[bytes], Any] = read) -> Any:
        """A key whose only column is NULL is no key: it has no bytes that a store could keep it under."""
        key = read(data)
        columns = key.key if is_windowed else key
        return None if columns is None or columns[0] is None else key

    if read_record is None:
        return replace(serde, deserialize=deserialize)

    def deserialize_record(part: Part, data: bytes, headers: Headers) -> Any:
        return deserialize(data, lambda key: read_record(part, key, headers))

    return replace(serde, deserialize=deserialize, deserialize_record=deserialize_record)


def internal_key(layout: KeyLayout) -> Serde:
    """Return the serde of the keys in a store or a repartition topic."""
    inner = INTERNAL if layout.format is None else key_serde(layout.columns, layout.format, "", None)
    return _windowed(inner, layout.window)


def _windowed(inner: Serde, window: KeyWindow | None) -> Serde:
    if window is None:
        return inner
    if window.calendar is not None:
        return time_windowed_serde(inner, Calendar(window.calendar.unit, window.calendar.zone).end_of)
    size_ms = window.size_ms
    if size_ms is None:
        return session_windowed_serde(inner)
    return time_windowed_serde(inner, lambda start: start + size_ms)
