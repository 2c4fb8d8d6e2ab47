"""The rows that have null in place of an unchanged TOAST value, because the table did not have them before.

A table property lists them, and changes in the same commit as the rows. The task's status is made from it.
"""

from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import Final

import msgspec

from ottla.connect.connectors.changes.errors import LEAVE_OUT_REMEDY
from ottla.connect.connectors.iceberg.keys import Key

ROWS_MAX: Final = 150
"""For all columns together. Hive's metastore limits a property to 4,000 characters."""
_OTHERS: Final = "others"
"""Stands for the rows beyond that limit, whose repair cannot be noticed."""


class IncompleteRows:
    """The digests of their IDs, by column."""

    def __init__(self, properties: Mapping[str, str], connector: str, branch: str) -> None:
        self.property_key = f"ottla.connect.incomplete-rows/{branch}/{connector}"
        self._rows = msgspec.json.decode(properties.get(self.property_key, "{}"), type=dict[str, set[str]])

    @property
    def columns(self) -> list[str]:
        return sorted(column for column, rows in self._rows.items() if rows)

    def add(self, column: str, key: Key) -> None:
        rows = self._rows.setdefault(column, set())
        digest = _digest(key)
        if digest not in rows:
            rows.add(digest if sum(map(len, self._rows.values())) < ROWS_MAX else _OTHERS)

    def remove(self, column: str, keys: Iterable[Key]) -> None:
        self._rows[column].difference_update(map(_digest, keys))

    def clear(self) -> None:
        self._rows.clear()

    def encode(self) -> str:
        return msgspec.json.encode({column: sorted(self._rows[column]) for column in self.columns}).decode()

    def notices(self, table: str) -> list[str]:
        """Return a line of the status for each column."""
        lines = []
        for column in self.columns:
            line = (
                f"{table} has stored null in the column {column}, which a change left unchanged in a row that the "
                "table did not have: snapshot the source table again, and give it REPLICA IDENTITY FULL"
            )
            if _OTHERS in self._rows[column]:
                line += f", then remove the table property {self.property_key}"
            lines.append(f"{line}, or if the source table is gone, {LEAVE_OUT_REMEDY}")
        return lines


def _digest(key: Key) -> str:
    return blake2b(repr(key).encode(), digest_size=8).hexdigest()
