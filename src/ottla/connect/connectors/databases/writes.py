"""What a sink writes to a database's tables."""

from msgspec import Struct

from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rows import Action, Change, Layout
from ottla.connect.connectors.databases.model import Column, Constraints

__all__ = ["Action", "Change", "Layout", "Table", "TableError"]


class Table(Struct, frozen=True, cache_hash=True):
    """A destination table."""

    name: str
    """As the connector's settings give it."""
    sql: str
    columns: tuple[Column, ...]
    constraints: Constraints
