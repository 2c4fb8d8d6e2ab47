"""The shop's customers and staff: threads that write to the database, click and spend, and record it in a journal.

Each repeats a write until it is acknowledged, as far as that is safe.
"""

import json
import os
import runpy
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http import HTTPStatus
from http.client import HTTPException
from itertools import count
from random import Random
from unittest.mock import patch

import psycopg

from harness.shop.application import Shop
from harness.shop.journal import Change, Click, Journal, Purchase, Row, now_ms
from ottla.client import KafkaError

CATEGORIES = ("tea", "coffee", "cocoa", "cups", "pots", "spoons", "gifts")
SKUS = tuple(f"sku-{number}" for number in range(20))
CUSTOMERS = tuple(f"customer-{number}" for number in range(100))
CHANGES_PER_SECOND = 10
CLICKS_PER_SECOND = 6
PURCHASES_PER_SECOND = 1
REPEATED_PURCHASES = 0.1
BURST_SECONDS = 1.5
OPEN_ORDERS_MAX = 200
RETRY_SECONDS = 0.3
UNAVAILABLE_SECONDS_MAX = 400.0
RETRIABLE = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


def fill_catalog(shop: Shop, random: Random) -> Journal:
    """Insert the products, which the connector finds in its snapshot."""
    catalog = {sku: random.choice(CATEGORIES) for sku in SKUS}
    with shop.database.connect("shop") as connection:
        connection.cursor().executemany("INSERT INTO products VALUES (%s, %s)", list(catalog.items()))
    return Journal(catalog=catalog)


class Workload:
    def __init__(self, shop: Shop, journal: Journal, random: Random) -> None:
        self.cents_max = 10_000
        """A migration raises it beyond the range of `int`."""
        self._shop = shop
        self._journal = journal
        self._random = random
        used_ids = (int(change.key) for change in journal.changes if change.table == "orders")
        self._order_ids = count(max(used_ids, default=0) + 1)
        self._last_customer = CUSTOMERS[0]
        self._stopping = threading.Event()
        self._threads: list[Future[None]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        """Leaving it waits for the writes that are under way."""
        actors = (self._click, self._spend, self._spend, self._change_database)
        login = json.dumps(self._shop.cluster.logins["shop"].client)
        with patch.dict(os.environ, SHOP_KAFKA_SETTINGS=login), ThreadPoolExecutor(len(actors)) as pool:
            self._threads = [pool.submit(actor, Random(self._random.getrandbits(64))) for actor in actors]
            try:
                yield
            finally:
                self._stopping.set()
        self.check()

    def check(self) -> None:
        """Raise the error of a thread that has failed."""
        for thread in self._threads:
            if thread.done():
                thread.result()

    def _ticks(self, random: Random, per_second: float) -> Iterator[None]:
        """Yield in bursts: the cluster's work depends on the number of commits more than on that of records."""
        while not self._stopping.wait(random.uniform(0, 2 * BURST_SECONDS)):
            for _ in range(random.randint(0, round(2 * per_second * BURST_SECONDS))):
                yield

    def _change_database(self, random: Random) -> None:
        orders: dict[int, Row] = {}
        with ExitStack() as connections:
            connection = None
            for _ in self._ticks(random, CHANGES_PER_SECOND):
                change = self._next_change(random, orders)
                self._journal.changes.append(change)
                for _ in _attempts("the database"):
                    try:
                        connection = connection or connections.enter_context(self._shop.database.connect("shop"))
                        connection.execute(*_statement(change))
                        break
                    except psycopg.OperationalError:
                        connection = None
                change.acknowledged_ms = now_ms()

    def _next_change(self, random: Random, orders: dict[int, Row]) -> Change:
        """Return a change that gives a row other values. `orders` are those that may still change."""
        kind = random.choices(("place", "advance", "exchange", "delete", "recategorize"), (35, 45, 7, 8, 5))[0]
        if kind == "recategorize":
            sku = random.choice(SKUS)
            category = _another(random, CATEGORIES, self._category_of(sku))
            return Change(table="products", key=sku, row={"sku": sku, "category": category})
        if kind == "place" or not orders:
            number = next(self._order_ids)
            customer, cents = random.choice(CUSTOMERS), random.randint(1, random.choice((10_000, self.cents_max)))
            order = {"id": number, "customer": customer, "sku": random.choice(SKUS), "cents": cents, "status": "placed"}
        else:
            order = orders.pop(random.choice(list(orders)))
            if kind == "delete":
                return Change(table="orders", key=order["id"], row=None)
            if kind == "exchange":
                order = order | {"sku": _another(random, SKUS, order["sku"])}
            else:
                order = order | {"status": "refunded" if order["status"] == "paid" else "paid"}
                self._last_customer = order["customer"]
        # Half of the paid orders stay as they are.
        if len(orders) < OPEN_ORDERS_MAX and (order["status"] == "placed" or random.random() < 0.5):
            orders[order["id"]] = order
        return Change(table="orders", key=order["id"], row=order)

    def _category_of(self, sku: str) -> str:
        rows = (change.row for change in reversed(self._journal.changes) if change.key == sku and change.row)
        return next((row["category"] for row in rows), self._journal.catalog[sku])

    def _click(self, random: Random) -> None:
        clicks = self._journal.clicks
        for _ in self._ticks(random, CLICKS_PER_SECOND):
            kind = random.choices(("new", "repeat", "invalid"), (88, 10, 2))[0]
            if kind == "invalid":
                self._post(random, {"id": "invalid", "sku": 7}, HTTPStatus.UNPROCESSABLE_ENTITY)
            elif kind == "repeat" and clicks:
                click = random.choice(clicks)
                self._post(random, {"id": click.id, "sku": click.sku}, HTTPStatus.OK)
            else:
                click = Click(id=f"{random.getrandbits(64):x}", sku=random.choice(SKUS))
                clicks.append(click)
                self._post(random, {"id": click.id, "sku": click.sku}, HTTPStatus.OK)
                click.acknowledged_ms = now_ms()

    def _post(self, random: Random, click: Row, expected: HTTPStatus) -> None:
        """Send a click to any proxy, and again after the failures for which docs/clients/http.md says so."""
        for _ in _attempts("the REST proxy"):
            with suppress(OSError, HTTPException):
                url = random.choice(self._shop.cluster.urls("rest"))
                status, body = self._shop.request("shop", url, "/topics/shop.clicks", click)
                if status not in RETRIABLE:
                    assert status == expected, f"{url} answered {click} with {status}: {body}"
                    return

    def _spend(self, random: Random) -> None:
        """Spend from the wallet that is getting its cashback, in a race with the worker and the other thread."""
        example = runpy.run_path(str(self._shop.files / "wallets.py"))
        with example["open_wallets"]() as wallets:
            for _ in self._ticks(random, PURCHASES_PER_SECOND):
                purchase = Purchase(customer=self._last_customer, cents=random.randint(1, 300))
                number = f"{random.getrandbits(64):x}"
                spend = partial(example["spend"], wallets, purchase.customer, purchase.cents, purchase_id=number)
                if _outcome_of(spend):
                    purchase.acknowledged_ms = now_ms()
                    self._journal.purchases.append(purchase)
                    assert random.random() > REPEATED_PURCHASES or _outcome_of(spend), "a repeat was refused"


def _outcome_of(spend: Callable[[], bool]) -> bool:
    attempts = _attempts("the wallets")
    while True:
        next(attempts)
        try:
            return spend()
        except KafkaError as error:
            print(f"a purchase is repeated after {error!r}", file=sys.stderr)


def _attempts(what: str) -> Iterator[None]:
    deadline = time.monotonic() + UNAVAILABLE_SECONDS_MAX
    while time.monotonic() < deadline:
        yield
        time.sleep(RETRY_SECONDS)
    raise TimeoutError(f"{what} has been unavailable for {UNAVAILABLE_SECONDS_MAX} s")


def _another(random: Random, values: Sequence[str], current: str) -> str:
    return random.choice([value for value in values if value != current])


def _statement(change: Change) -> tuple[bytes, list[object]]:
    """Return a statement that changes nothing when it is repeated, because a commit's response may be lost."""
    if change.row is None:
        return b"DELETE FROM orders WHERE id = %s", [change.key]
    key, *others = change.row
    old, new = (", ".join(f"{side}.{column}" for column in others) for side in (change.table, "excluded"))
    statement = (
        f"INSERT INTO {change.table} ({', '.join(change.row)}) VALUES ({', '.join('%s' for _ in change.row)}) "
        f"ON CONFLICT ({key}) DO UPDATE SET ({', '.join(others)}) = ROW({new}) WHERE ({old}) <> ({new})"
    )
    return statement.encode(), list(change.row.values())
