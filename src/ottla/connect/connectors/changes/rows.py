"""A record as a change to one row of a table, in a form that does not depend on the kind of target."""

from collections.abc import Sequence
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.connect.api import Field, SinkRecord

Action = Literal["insert", "upsert", "update", "delete", "truncate"]
LAYOUTS_MAX: Final = 1024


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
