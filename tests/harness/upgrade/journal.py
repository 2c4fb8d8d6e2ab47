"""What the traffic has recorded, and the results that follow from it, in plain Python."""

from __future__ import annotations

import json
import shutil
from collections import Counter, defaultdict
from itertools import pairwise
from pathlib import Path
from typing import Any

KINDS = ("order", "click", "note", "receipt", "mail", "deposit")
WINDOW_MS = 10_000


class Journal:
    """Each method reads the file again."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()

    def entries(self, kind: str) -> list[dict[str, Any]]:
        *lines, _incomplete = self.path.read_text().split("\n")
        return [entry for entry in map(json.loads, lines) if entry["kind"] == kind]

    def add(self, kind: str, **fields: Any) -> None:
        with self.path.open("a") as file:
            file.write(json.dumps({"kind": kind, **fields}) + "\n")

    def copy(self, name: str) -> Journal:
        """Return a journal that keeps the present entries."""
        return Journal(shutil.copy(self.path, self.path.with_name(name)))

    def longest_pauses(self) -> dict[str, float]:
        """Return the most seconds between two entries of each kind."""
        return {
            kind: round(max(later["at"] - earlier["at"] for earlier, later in pairwise(self.entries(kind))), 1)
            for kind in KINDS
        }

    def revenue(self) -> dict[str, int]:
        """Return the sum of the orders of each customer who has some."""
        orders = {entry["id"]: entry["row"] for entry in self.entries("order")}
        revenue: dict[str, int] = defaultdict(int)
        for customer, amount in filter(None, orders.values()):
            revenue[customer] += amount
        return dict(revenue)

    def paid_clicks(self) -> list[dict[str, Any]]:
        return [click for click in self.entries("click") if click["price"] > 0]

    def costs(self) -> dict[str, int]:
        costs: dict[str, int] = defaultdict(int)
        for click in self.paid_clicks():
            costs[click["customer"]] += click["price"]
        return dict(costs)

    def margins(self) -> dict[str, int]:
        revenue = self.revenue()
        return {customer: revenue.get(customer, 0) - cost for customer, cost in self.costs().items()}

    def visits(self) -> dict[tuple[str, int], int]:
        """Return the number of paid clicks by customer and start of the window."""
        windows = ((click["customer"], click["timestamp"] // WINDOW_MS * WINDOW_MS) for click in self.paid_clicks())
        return dict(Counter(windows))

    def wallets(self) -> dict[str, list[int]]:
        wallets = defaultdict(list)
        for deposit in self.entries("deposit"):
            wallets[deposit["customer"]].append(deposit["id"])
        return dict(wallets)

    def receipts(self, *, with_address: bool) -> set[str]:
        return {entry["receipt"] for entry in self.entries("receipt") if ("@" in entry["receipt"]) == with_address}

    def mails(self) -> set[str]:
        return {entry["receipt"] for entry in self.entries("mail")}
