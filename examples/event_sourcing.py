"""Event sourcing: the topic is the source of truth, and the balances at any time are computed by replaying it.

A withdrawal is a conditional append, so concurrent withdrawals cannot overdraw an account.

usage: python event_sourcing.py deposit|withdraw ACCOUNT AMOUNT
       python event_sourcing.py balances [ISO_8601_TIME]
"""

import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from ottla.client import ConflictError, IncompleteHistoryError, UnknownTopicError, UnsupportedError
from ottla.client.sync import Consumer, EventStore, Producer
from ottla.formats import STRING, serde_of

BOOTSTRAP = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")
TOPIC = "account-events"


@dataclass(frozen=True)
class Event:
    account: str
    kind: Literal["deposited", "withdrawn"]
    amount: int

    @property
    def change(self) -> int:
        return self.amount if self.kind == "deposited" else -self.amount


def deposit(account: str, amount: int) -> None:
    """Store a deposit, which needs no condition. The key keeps an account's history in one partition, in order."""
    with Producer(BOOTSTRAP, key_serializer=STRING, value_serializer=serde_of(Event)) as producer:
        producer.send(TOPIC, Event(account, "deposited", amount), key=account)


def withdraw(account: str, amount: int) -> None:
    """Store a withdrawal if the balance covers it. The broker accepts it only if the account has no newer event."""
    with EventStore[Event](BOOTSTRAP, TOPIC, serializer=serde_of(Event), deserializer=serde_of(Event)) as store:
        while True:
            history = store.load(account)
            balance = sum(event.change for event in history.events)
            if amount > balance:
                sys.exit(f"refused: {account} has only {balance}")
            try:
                store.append(account, [Event(account, "withdrawn", amount)], expected=history.version)
            except ConflictError:
                continue  # Another writer was first, and nothing was written: decide again.
            return


def replay(until: datetime | None = None) -> Iterator[Event]:
    """Yield the stored events from the beginning, without those after `until`."""
    # Without a group, the consumer reads all partitions and commits nothing.
    with Consumer(
        BOOTSTRAP, topics=[TOPIC], auto_offset_reset="earliest", value_deserializer=serde_of(Event)
    ) as consumer:
        ends = consumer.end_offsets()
        while any(consumer.position(partition) < end for partition, end in ends.items() if end > 0):
            for record in consumer.get_many():
                if record.value is not None and (until is None or record.timestamp <= until.timestamp() * 1000):
                    yield record.value


def print_balances(events: Iterable[Event]) -> None:
    """Fold the events into one view. Another view of the same history is another function like this one."""
    balances: Counter[str] = Counter()
    for event in events:
        balances[event.account] += event.change
    for account, balance in sorted(balances.items()):
        print(account, balance)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["deposit", account, amount] if amount.isdecimal():
            deposit(account, int(amount))
        case ["withdraw", account, amount] if amount.isdecimal():
            try:
                withdraw(account, int(amount))
            except UnsupportedError:
                sys.exit(f"withdrawals need Ottla's key index: ottla config set topic {TOPIC} ottla.key.index=true")
            except (UnknownTopicError, IncompleteHistoryError) as error:
                sys.exit(f"the balance is unknown: {error}")
        case ["balances"]:
            print_balances(replay())
        case ["balances", time]:
            print_balances(replay(until=datetime.fromisoformat(time)))
        case _:
            sys.exit(__doc__)
