"""What the workload did, and when. Times are milliseconds of the wall clock, as in a restore's `--at`."""

import time
from dataclasses import dataclass, field
from typing import Any

Row = dict[str, Any]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass(kw_only=True)
class Write:
    begun_ms: int = field(default_factory=now_ms)
    acknowledged_ms: int | None = None
    """None while the outcome is unknown."""

    def is_certain_at(self, moment_ms: int) -> bool:
        return self.acknowledged_ms is not None and self.acknowledged_ms < moment_ms

    def is_possible_at(self, moment_ms: int) -> bool:
        return self.begun_ms <= moment_ms


@dataclass(kw_only=True)
class Change(Write):
    """A transaction of the database, which changes one row."""

    table: str
    key: str | int
    row: Row | None
    """None deletes the row."""
    is_snapshot: bool = False
    """True if a restored cluster has missed the transaction, and has read the row instead."""


@dataclass(kw_only=True)
class Click(Write):
    id: str
    sku: str


@dataclass(kw_only=True)
class Purchase(Write):
    """Money that a customer has spent from a wallet. Refused purchases are not recorded."""

    customer: str
    cents: int


@dataclass(kw_only=True)
class Journal:
    catalog: dict[str, str]
    """The category of each product before the first change."""
    changes: list[Change] = field(default_factory=list)
    """In the order of their commits."""
    clicks: list[Click] = field(default_factory=list)
    """Without repeats."""
    purchases: list[Purchase] = field(default_factory=list)
    is_query_changed: bool = False
