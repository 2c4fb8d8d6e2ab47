"""Each customer's wallet is a history of events. No two purchases can spend the same money.

usage: python wallets.py CUSTOMER          prints the balance
       python wallets.py CUSTOMER CENTS    spends that much first
"""

import json
import os
import sys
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
    while True:
        history = wallets.load(customer)
        if any(isinstance(event, Earned) and event.order_id == earned.order_id for event in history.events):
            return
        if _append(wallets, customer, earned, history.version):
            return


def spend(wallets: Wallets, customer: str, cents: int) -> bool:
    """Take money from a wallet. Return False if it has too little."""
    while True:
        history = wallets.load(customer)
        if cents > balance(history.events):
            return False
        if _append(wallets, customer, Spent(cents), history.version):
            return True


def _append(wallets: Wallets, customer: str, event: Earned | Spent, version: int) -> bool:
    """Return False if the wallet has changed since that version, so that the caller must decide again."""
    events = [NewEvent(event, id=str(uuid4()))]
    while True:
        try:
            wallets.append(customer, events, expected=version)
        except ConflictError:
            return False
        except OutcomeUnknownError:
            continue  # With its id, the event is written at most once.
        return True


if __name__ == "__main__":
    name, *amount = sys.argv[1:] or sys.exit(__doc__)
    with open_wallets() as store:
        if amount and not spend(store, name, int(amount[0])):
            print("refused")
        print(f"{name} has {balance(store.load(name).events)} cents")
