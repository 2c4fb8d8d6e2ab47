"""A streams application with each kind of state. Archives have a copy, which the tests run on today's library.

python shop_app.py BOOTSTRAP [COMMIT_INTERVAL_MS]
"""

import sys
from typing import Any

from ottla.streams import App, Calendar, Hopping, Processor, Record, Session, Sliding, Timer, Tumbling

DAY_MS = 86_400_000
Row = dict[str, Any]

app = App(
    "shop",
    sys.argv[1],
    exactly_once=True,
    state_dir="state",
    commit_interval_ms=int(sys.argv[2]) if sys.argv[2:] else None,
    config={"session.timeout.ms": 6000},
)
pending = app.key_value_store("pending", key=str, value=int)


class Reminder(Processor[str, Row, str, int]):
    """Forwards the amount of each click a day later."""

    def process(self, record: Record[str, Row]) -> None:
        self.context.store(pending)[record.key] = record.value["amount"]
        self.context.set_timer(record.key, record.timestamp + DAY_MS)

    def on_timer(self, timer: Timer[str]) -> None:
        self.context.forward(timer.key, self.context.store(pending).pop(timer.key))


def add(total: int, amount: int) -> int:
    return total + amount


def pair(order: Row | None, payment: Row | None) -> Row:
    return {"item": order and order["item"], "receipt": payment and payment["receipt"]}


clicks = app.stream("clicks", key=str, value=dict)
clicks.process(Reminder, pending, timers="reminders", value=int).to("reminded")
amounts = (
    clicks.select_key(lambda click: click["name"], key=str)
    .map(lambda click: click["amount"], value=int)
    .repartition(name="by-name")
)

WINDOWS: dict[str, Any] = {
    "tumbling": Tumbling("30m", grace="1d"),
    "hopping": Hopping("30m", "10m", grace="1d"),
    "sliding": Sliding("10m", grace="1d"),
    "session": Session("10m", grace="1d"),
    "calendar": Calendar("hour", "UTC", grace="1d"),
}
for name, windows in WINDOWS.items():
    sums = amounts.group_by_key().window(windows).reduce(add, name=name)
    sums.to_stream().to(f"{name}-changes")
    sums.to_stream(emit="final").to(f"{name}-final")

totals = amounts.group_by_key().reduce(add, name="totals")
totals.suppress("3d", name="held").to_stream().to("held-totals")
amounts.group_by_key().count(name="active", ttl="5d").to_stream().to("active-users")

users = app.table("users", key=str, value=dict, name="users", history="30d")
amounts.left_join(users, lambda amount, user: {"amount": amount, "city": user and user["city"]}, value=dict).to(
    "located"
)

orders = app.stream("orders", key=str, value=dict)
payments = (
    app.stream("payments", key=str, value=dict)
    .select_key(lambda payment: payment["purchase"], key=str)
    .repartition(name="by-order")
)
orders.join(payments, pair, within="10m", grace="1d", name="paid", value=dict).to("paid")
orders.outer_join(payments, pair, within="10m", grace="1d", name="settled", value=dict).to("settled")

accounts = app.table("accounts", key=str, value=dict, name="accounts")
regions = app.table("regions", key=str, value=dict, name="regions")
titled = accounts.join(
    regions, lambda _, region: region["title"], foreign_key=lambda account: account["region"], name="titled", value=str
)
titled.to_stream().to("titled")

app.run()
