"""The results that a journal must have. This shares no code with Ottla or with the example."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from harness.shop.journal import Journal, Row

LARGE_CENTS = 5000
"""The changed query also counts the orders of at least this amount."""
DIFFERENCES_SHOWN = 5


@dataclass(frozen=True, kw_only=True)
class Results:
    captured: dict[tuple[str, Any], list[Row | None]]
    """Each version of each row, by table and key."""
    revenue: dict[str, tuple[int, ...]]
    interest: dict[str, int]
    payments: dict[int, int]
    """The number of jobs of each order, without those for the rows of a snapshot."""
    receipts: dict[int, str]
    cashback: dict[int, list[tuple[str, int]]]
    """The customer and the amount of each credit for an order."""


def expected_results(journal: Journal) -> Results:
    categories = dict(journal.catalog)
    captured: dict[tuple[str, Any], list[Row | None]] = defaultdict(list)
    rows: dict[tuple[str, Any], Row | None] = {}
    ever_paid: dict[int, Row] = {}
    payments: Counter[int] = Counter()
    for change in journal.changes:
        row = rows[change.table, change.key] = change.row
        if not change.is_snapshot:
            captured[change.table, change.key].append(row)
        if row is not None and change.table == "products":
            categories[row["sku"]] = row["category"]
        elif row is not None and row["status"] == "paid":
            ever_paid[row["id"]] = row
            payments[row["id"]] += 0 if change.is_snapshot else 1

    sales = defaultdict(list)
    for (table, _), order in rows.items():
        if table == "orders" and order is not None and order["status"] == "paid":
            sales[categories[order["sku"]]].append(order["cents"])
    return Results(
        captured=dict(captured),
        revenue={category: _revenue(amounts, journal) for category, amounts in sales.items()},
        interest=dict(Counter(categories[click.sku] for click in journal.clicks)),
        payments=dict(payments),
        receipts={
            number: f"{order['customer']} has paid {order['cents']} cents for order {number}\n"
            for number, order in ever_paid.items()
        },
        cashback={number: [(order["customer"], order["cents"] // 20)] for number, order in ever_paid.items()},
    )


def _revenue(amounts: list[int], journal: Journal) -> tuple[int, ...]:
    if journal.is_query_changed:
        return len(amounts), sum(amounts), sum(cents >= LARGE_CENTS for cents in amounts)
    return len(amounts), sum(amounts)


def differences(expected: Results, found: Results) -> Iterator[str]:
    for name, wanted in vars(expected).items():
        actual = getattr(found, name)
        keys = [key for key in {**wanted, **actual} if wanted.get(key) != actual.get(key)]
        if keys:
            shown = (f"{key}: {actual.get(key)!r} and not {wanted.get(key)!r}" for key in keys[:DIFFERENCES_SHOWN])
            yield f"{name} differs in {len(keys)} of {len(wanted)}: {'; '.join(shown)}"


def wallet_breaches(journal: Journal, wallets: Mapping[str, list[Row]]) -> Iterator[str]:
    """Check that no wallet was ever overdrawn, and that each purchase is in its wallet once."""
    spent: Counter[tuple[str, int]] = Counter()
    for customer, events in wallets.items():
        balance = 0
        for event in events:
            if event["type"] == "Earned":
                balance += event["cents"]
                continue
            balance -= event["cents"]
            spent[customer, event["cents"]] += 1
            if balance < 0:
                yield f"the wallet of {customer} is overdrawn: {balance}"
    possible = Counter((purchase.customer, purchase.cents) for purchase in journal.purchases)
    certain = Counter(
        (purchase.customer, purchase.cents) for purchase in journal.purchases if purchase.acknowledged_ms is not None
    )
    if lost := certain - spent:
        yield f"acknowledged purchases are missing: {lost}"
    if invented := spent - possible:
        yield f"purchases that nobody made: {invented}"
