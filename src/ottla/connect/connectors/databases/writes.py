"""What a sink writes to a database's tables."""

from collections.abc import Sequence
from typing import Any, Literal

from msgspec import Struct

from ottla.connect.api import Field, SinkRecord
from ottla.connect.connectors.databases.model import Column, Constraints

Action = Literal["insert", "upsert", "update", "delete", "truncate"]


class Table(Struct, frozen=True, cache_hash=True):
    """A destination table."""

    name: str
    """As the connector's settings give it."""
    sql: str
    columns: tuple[Column, ...]
    constraints: Constraints


class Layout(Struct, frozen=True, eq=False):
    """The fields that records of the same form write, those of the key first."""

    fields: tuple[Field, ...]
    key_size: int
    is_captured: bool = False
    """The records are change events."""
    is_outdated: bool = False
    """They are from before the table got its key or its types, so the table must not change for them."""


class Change(Struct, frozen=True, gc=False):
    """What a record asks for. ``values`` are those of the layout's fields."""

    record: SinkRecord
    table: str
    action: Action
    layout: Layout
    values: Sequence[Any]


class TableError(Exception):
    """No record can be written to a table until an operator acts, or if it ``is_busy`` until a transaction ends."""

    def __init__(self, table: str, reason: object, *, is_busy: bool = False) -> None:
        self.table = table
        self.reason = " ".join(str(reason).split())
        self.is_busy = is_busy
        super().__init__(f"table {table}: {self.reason}")
