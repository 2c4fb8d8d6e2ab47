"""Each customer's wallet is a history of events. No two purchases can spend the same money.

usage: python wallets.py CUSTOMER                   prints the balance
       python wallets.py CUSTOMER PURCHASE CENTS    spends that much first
"""

import json
import os
import sys
from contextlib import suppress
from dataclasses import dataclass
from uuid import uuid4

from ottla.client import ConflictError, NewEvent, OutcomeUnknownError
from ottla.client.sync import EventStore


@dataclass
class Earned:
    order_id: int
    cents: int


@dataclass
class Spent:
    cents: int


Wallets = EventStore[Earned | Spent]


def open_wallets() -> Wallets:
    """Connect to the cluster. `SHOP_KAFKA_SETTINGS` is a JSON object of further client settings, such as a login."""
    config = {"bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")}
    config |= json.loads(os.environ.get("SHOP_KAFKA_SETTINGS", "{}"))
    return Wallets.from_config(config, topic="shop.wallets", events=Earned | Spent)


def balance(events: list[Earned | Spent]) -> int:
    return sum(event.cents if isinstance(event, Earned) else -event.cents for event in events)


def earn(wallets: Wallets, customer: str, earned: Earned) -> None:
    """Credit an order once, however often this is called."""
    _append_once(wallets, customer, earned, f"order-{earned.order_id}")


def spend(wallets: Wallets, customer: str, cents: int, *, purchase_id: str | None = None) -> bool:
    """Take money from a wallet. Return False if it has too little.

    After an exception or a crash the money may have been taken. Repeat the call with the same `purchase_id`, which is
    charged once. Without an id, each call is another purchase.
    """
    if cents <= 0:
        raise ValueError(f"cannot spend {cents} cents")
    return _append_once(wallets, customer, Spent(cents), f"purchase-{purchase_id or uuid4()}")


def _append_once(wallets: Wallets, customer: str, event: Earned | Spent, event_id: str) -> bool:
    """Return True when the wallet has the event, and False if the event would overdraw it."""
    while True:
        history = wallets.load(customer)
        if any(recorded.id == event_id for recorded in history.recorded):
            return True
        if isinstance(event, Spent) and event.cents > balance(history.events):
            return False
        # Another writer was first, or the response was lost. Either way, the next load shows what to do.
        with suppress(ConflictError, OutcomeUnknownError):
            wallets.append(customer, [NewEvent(event, id=event_id)], expected=history.version)
            return True


if __name__ == "__main__":
    if len(sys.argv) not in (2, 4):
        sys.exit(__doc__)
    name, *purchase = sys.argv[1:]
    with open_wallets() as store:
        if purchase and not spend(store, name, int(purchase[1]), purchase_id=purchase[0]):
            print("refused")
        print(f"{name} has {balance(store.load(name).events)} cents")
