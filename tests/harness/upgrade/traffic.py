"""The users' program, written against 0.4.0: `python -P traffic.py JOURNAL DATABASE FIRST_ID`.

Each activity is a thread that appends a line of JSON to the journal for whatever was acknowledged. Only the errors that
the manual tells a program to expect are handled: any other ends the program with status 1. SIGTERM ends it with 0.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import signal
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import psycopg
from msgspec import Struct

from ottla.client import ConflictError, OutcomeUnknownError, RejectRecord
from ottla.client.sync import EventStore, Producer, ShareConsumer
from ottla.formats import AvroSerializer

BOOTSTRAP = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
REGISTRIES = os.environ["SCHEMA_REGISTRY_URL"]
JOURNAL, DATABASE, FIRST_ID = sys.argv[1:]
CUSTOMERS = ("ann", "ben", "cem", "dan", "eva", "fay", "gus")

stopping = threading.Event()
unhandled: set[bytes] = set()
"""The receipts that this program has sent, and its worker has not had yet."""
journal = os.open(JOURNAL, os.O_WRONLY | os.O_APPEND | os.O_CREAT)


class Click(Struct):
    id: int
    customer: str
    price: int


class Deposited(Struct):
    id: int


def record(kind: str, **fields: Any) -> None:
    os.write(journal, json.dumps({"kind": kind, "at": time.time(), **fields}).encode() + b"\n")


def ids(pause: float) -> Iterator[int]:
    """Yield a new id after each pause, until the program stops."""
    for number in itertools.count(int(FIRST_ID)):
        if stopping.wait(pause):
            return
        yield number


def change_orders() -> None:
    """Insert orders, move them to other customers, and delete them."""
    choices = random.Random(FIRST_ID)
    with psycopg.connect(DATABASE, autocommit=True) as database:
        for number in ids(0.2):
            order = choices.randrange(60)
            if choices.random() < 0.2:
                database.execute("DELETE FROM orders WHERE id = %s", [order])
                record("order", id=order, row=None)
            else:
                row = (choices.choice(CUSTOMERS), number % 1000)
                database.execute(
                    "INSERT INTO orders VALUES (%s, %s, %s) "
                    "ON CONFLICT (id) DO UPDATE SET customer = excluded.customer, amount = excluded.amount",
                    [order, *row],
                )
                record("order", id=order, row=row)


def send_clicks() -> None:
    choices = random.Random(FIRST_ID)
    with Producer(BOOTSTRAP, value_serializer=AvroSerializer(REGISTRIES, Click)) as producer:
        for number in ids(0.2):
            click = Click(number, choices.choice(CUSTOMERS), choices.randrange(10))
            timestamp = int(time.time() * 1000)
            producer.send("clicks", click, key=b"%d" % number, timestamp_ms=timestamp)
            record("click", id=number, customer=click.customer, price=click.price, timestamp=timestamp)


def register_schemas() -> None:
    """Write with a new schema each time, so that old and new registries elect leaders and forward to each other."""
    with Producer(BOOTSTRAP) as producer:
        for number in ids(2):
            field = f"f{number}"
            schema = {"type": "record", "name": "Note", "fields": [{"name": field, "type": "int", "default": 0}]}
            value = AvroSerializer(REGISTRIES, json.dumps(schema), subject="notes-value")({field: number})
            producer.send("notes", value)
            record("note", value={field: number})


def send_receipts() -> None:
    """Send jobs, of which every tenth has no address, and run their worker until it has had them all."""
    with Producer(BOOTSTRAP) as producer, ShareConsumer(BOOTSTRAP, group="mailers", topics=["receipts"]) as consumer:
        worker = threading.Thread(target=consumer.run, args=(mail,))
        worker.start()
        for number in ids(0.3):
            receipt = f"{number}@example.org" if number % 10 else str(number)
            unhandled.add(receipt.encode())
            producer.send("receipts", receipt.encode())
            record("receipt", receipt=receipt)
        while unhandled:
            time.sleep(0.1)
        consumer.stop()
        worker.join()


def mail(job: Any) -> None:
    unhandled.discard(job.value)
    if b"@" not in job.value:
        raise RejectRecord("no address")
    record("mail", receipt=job.value.decode())


def deposit() -> None:
    with EventStore(BOOTSTRAP, "wallets", events=Deposited) as store:
        for number in ids(0.3):
            customer = CUSTOMERS[number % len(CUSTOMERS)]
            while Deposited(number) not in (history := store.load(customer)).events:
                with suppress(ConflictError, OutcomeUnknownError):
                    store.append(customer, [Deposited(number)], expected=history.version)
            record("deposit", id=number, customer=customer)


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = fail
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    activities = (change_orders, send_clicks, register_schemas, send_receipts, deposit)
    threads = [threading.Thread(target=activity) for activity in activities]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
