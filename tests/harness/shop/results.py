"""Reads the shop's results with other products' clients: librdkafka, fastavro and psycopg."""

import io
import json
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

import confluent_kafka
import fastavro
import psycopg

from harness.processes import wait_until
from harness.shop.application import HANDLERS, Shop
from harness.shop.journal import Journal, Row
from harness.shop.oracle import Results, differences, expected_results, wallet_breaches

PATIENCE_SECONDS = 300.0
COLUMNS = {"products": ("sku", "category"), "orders": ("id", "customer", "sku", "cents", "status")}
SCHEMA_ID_BYTES = 5


class ChangeEvent(NamedTuple):
    table: str
    key: str | int
    row: Row | None
    is_snapshot: bool


def wait_for_results(shop: Shop, journal: Journal, seconds: float = PATIENCE_SECONDS) -> Results:
    """Wait until all results are those of the journal, which must no longer change. Return them."""
    expected = expected_results(journal)
    deadline = time.monotonic() + seconds
    while True:
        wallets = read_wallets(shop)
        assert not (breaches := list(wallet_breaches(journal, wallets))), "\n".join(breaches)
        found = _read_results(shop, journal, wallets)
        if not (wrong := list(differences(expected, found))):
            return found
        shop.check_alive()
        assert time.monotonic() < deadline, "\n".join([*wrong, *shop.health.findings()])
        time.sleep(2)


def check_final_results(shop: Shop, journal: Journal) -> Results:
    """Wait for the results and a clean health. Then compare again, because a job can come again after its effect."""

    def has_no_jobs() -> bool:
        groups = shop.cluster.admin.json("group", "describe", *HANDLERS)
        return not any(group["lag"] or group["waiting_retries"] for group in groups)

    wait_for_results(shop, journal)
    shop.health.wait_until_clean()
    wait_until(has_no_jobs, seconds=PATIENCE_SECONDS, what="the end of all jobs", pause=2)
    assert not [record for group in HANDLERS for record in read_topic(shop, f"dlq.{group}")], "there are dead letters"
    _check_validation(shop)
    return wait_for_results(shop, journal, seconds=0)


def _check_validation(shop: Shop) -> None:
    """The REST proxy refuses an invalid click by itself, so this one goes to the broker."""
    errors = []
    producer = confluent_kafka.Producer({**shop.cluster.admin.client, "log_level": 2})
    producer.produce("shop.clicks", b"no schema", on_delivery=lambda error, _: errors.append(error and error.code()))
    producer.flush(PATIENCE_SECONDS)
    assert errors == [confluent_kafka.KafkaError.INVALID_RECORD], errors


def _read_results(shop: Shop, journal: Journal, wallets: dict[str, list[Row]]) -> Results:
    revenue = "category, orders, cents FROM revenue"
    if journal.is_query_changed:
        revenue = "category, orders, cents, large FROM revenue_by_size"
    cashback = defaultdict(list)
    for customer, events in wallets.items():
        for event in events:
            if event["type"] == "Earned":
                cashback[event["order_id"]].append((customer, event["cents"]))
    payments = Counter(payment["order_id"] for payment in read_avro(shop, "shop.payments"))
    events = list(read_change_events(shop))
    # After a migration or a gap the connector reads the table again, and each paid row is another job. That is how the
    # orders of a gap get their jobs. Receipts and cashback must be there once all the same.
    reread = (event.row for event in events if event.is_snapshot and event.table == "orders" and event.row)
    payments.subtract(row["id"] for row in reread if row["status"] == "paid")
    captured = defaultdict(list)
    for event in events:
        if not event.is_snapshot:
            captured[event.table, event.key].append(event.row)
    return Results(
        captured=dict(captured),
        revenue={category: tuple(numbers) for category, *numbers in _select(shop, revenue)},
        interest=dict(_select(shop, "category, clicks FROM interest")),
        payments=dict(payments),
        receipts=read_receipts(shop),
        cashback=dict(cashback),
    )


def read_receipts(shop: Shop) -> dict[int, str]:
    return {int(file.stem): file.read_text() for file in shop.outbox.glob("*.txt")}


def read_wallets(shop: Shop) -> dict[str, list[Row]]:
    wallets = defaultdict(list)
    for key, value in read_topic(shop, "shop.wallets"):
        wallets[key.decode()].append(json.loads(value))
    return dict(wallets)


def read_change_events(shop: Shop) -> Iterator[ChangeEvent]:
    for table, columns in COLUMNS.items():
        for key, value in read_topic(shop, f"shop.public.{table}"):
            if value is None:
                continue  # The tombstone after a deletion.
            event = json.loads(value)["payload"]
            row = event["after"] and {column: event["after"][column] for column in columns}
            yield ChangeEvent(table, json.loads(key)["payload"][columns[0]], row, is_snapshot=event["op"] == "r")


def read_avro(shop: Shop, topic: str) -> Iterator[Any]:
    schemas = {}
    for _, value in read_topic(shop, topic):
        schema_id = int.from_bytes(value[1:SCHEMA_ID_BYTES])
        if schema_id not in schemas:
            _, body = shop.request("admin", shop.cluster.urls("registry")[0], f"/schemas/ids/{schema_id}")
            schemas[schema_id] = fastavro.parse_schema(json.loads(json.loads(body)["schema"]))
        yield fastavro.schemaless_reader(io.BytesIO(value[SCHEMA_ID_BYTES:]), schemas[schema_id], None)


def read_topic(shop: Shop, topic: str) -> list[tuple[Any, Any]]:
    """Return the keys and values of all committed records."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 2}
    consumer = confluent_kafka.Consumer({**shop.cluster.admin.client, **settings, "fetch.wait.max.ms": 10})
    try:
        unfinished = set(consumer.list_topics(topic, PATIENCE_SECONDS).topics[topic].partitions)
        start = confluent_kafka.OFFSET_BEGINNING
        consumer.assign([confluent_kafka.TopicPartition(topic, number, start) for number in unfinished])
        records = []
        while unfinished:
            message = consumer.poll(PATIENCE_SECONDS)
            assert message is not None, f"{topic} cannot be read"
            if (error := message.error()) is None:
                records.append((message.key(), message.value()))
            else:
                assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
                unfinished.discard(message.partition() or 0)
        return records
    finally:
        consumer.close()


def _select(shop: Shop, query: str) -> list[Any]:
    with shop.database.connect("reports") as connection:
        try:
            return connection.execute(f"SELECT {query}".encode()).fetchall()
        except psycopg.errors.UndefinedTable:
            return []  # The sink creates it for the first row.
