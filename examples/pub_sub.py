"""Publish and subscribe: every consumer group receives every order, and the members of one group share them.

usage: python pub_sub.py publish CUSTOMER PRODUCT
       python pub_sub.py subscribe GROUP [COUNT]
"""

import os
import sys
from dataclasses import dataclass
from itertools import islice

from ottla.client.sync import Consumer, Producer
from ottla.formats import STRING, serde_of

BOOTSTRAP = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")
TOPIC = "placed-orders"


@dataclass(frozen=True)
class Order:
    customer: str
    product: str


def publish(order: Order) -> None:
    """Return when the order is acknowledged. The key keeps each customer's orders in one partition, and so in order."""
    with Producer(BOOTSTRAP, key_serializer=STRING, value_serializer=serde_of(Order)) as producer:
        producer.send(TOPIC, order, key=order.customer)


def subscribe(group: str, count: int | None = None) -> None:
    """Print the orders after the group's committed offsets: `count` of them, or all until the process is stopped."""
    with Consumer(
        BOOTSTRAP, group=group, topics=[TOPIC], auto_offset_reset="earliest", value_deserializer=serde_of(Order)
    ) as consumer:
        # An offset is committed only after its record was processed: delivery is at least once.
        for record in islice(consumer, count):
            print(f"{group} received {record.value}", flush=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["publish", customer, product]:
            publish(Order(customer, product))
        case ["subscribe", group]:
            subscribe(group)
        case ["subscribe", group, count] if count.isdecimal():
            subscribe(group, int(count))
        case _:
            sys.exit(__doc__)
