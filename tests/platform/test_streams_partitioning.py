"""Grouping and joining by the key, whichever partitioners wrote the inputs and however often they gained partitions.

Covers: streams/partitioning, streams/runtime/keyed_inputs.
"""

from __future__ import annotations

import asyncio
import json
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from harness import clusters
from harness.processes import wait_until
from harness.sql_server import Server
from harness.streams import create, keys_of_partition, read_records, read_values, run, running, until, wait_running
from ottla.client import Admin, ErrorCode, KafkaError, OffsetAndMetadata, Producer, TopicPartition, sync
from ottla.streams import App, Record, Tumbling
from ottla.streams.runtime import keyed_inputs
from ottla.streams.runtime.copartitioning import PartitionCountError
from ottla.streams.runtime.keyed_inputs import KeyedInputs
from ottla.streams.worker import Worker

confluent_kafka = pytest.importorskip("confluent_kafka")

pytestmark = pytest.mark.timeout(240)

MURMUR2 = "murmur2_random"
CRC32 = "consistent_random"
SECOND = 1_000
MINUTE = 60_000
START = (time.time_ns() // 1_000_000 // MINUTE - 600) * MINUTE
KEYS = [f"user{number}" for number in range(24)]
PHASE_EVENTS = 300


class Event(NamedTuple):
    key: str
    number: int
    """It is also the second of the event's timestamp."""
    is_price: bool


class Phase(NamedTuple):
    """How the next events are written: the partitions of orders and of prices, and the partitioners to choose from."""

    partitions: tuple[int, int]
    partitioners: Sequence[str]


HISTORIES = {
    "two partitioners and more partitions before": (
        [Phase((2, 2), [MURMUR2]), Phase((3, 2), [MURMUR2, CRC32])],
        [Phase((3, 4), [CRC32])],
    ),
    "another partitioner while it runs": ([Phase((3, 3), [MURMUR2])], [Phase((3, 3), [MURMUR2, CRC32])]),
    "more partitions while it runs": ([Phase((1, 1), [MURMUR2])], [Phase((3, 2), [MURMUR2])]),
}
"""The phases before the queries are created, and those afterwards."""


@pytest.fixture(scope="module")
def shared_server(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    started = Server(cluster.bootstrap, None, tmp_path_factory.mktemp("sql") / "stderr")
    yield started
    assert started.stop() == 0


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    return unique("p").replace("-", "_").upper()


@pytest.fixture
def server(shared_server: Server) -> Iterator[Server]:
    yield shared_server
    shared_server.run("TERMINATE ALL;")


class Shop:
    """The topics NAME_ORDERS and NAME_PRICES, and the events that were written to them."""

    def __init__(self, bootstrap: str, name: str) -> None:
        self.events: list[Event] = []
        self.orders = f"{name}_ORDERS"
        self.prices = f"{name}_PRICES"
        self._bootstrap = bootstrap
        self._partitions: dict[str, int] = {}
        self._random = random.Random(7)

    def write(self, phase: Phase) -> None:
        for topic, count in zip((self.orders, self.prices), phase.partitions, strict=True):
            self._resize(topic, count)
        settings = {"bootstrap.servers": self._bootstrap, "enable.idempotence": True, "linger.ms": 0}
        producers = [
            confluent_kafka.Producer(settings | {"partitioner": partitioner}) for partitioner in phase.partitioners
        ]
        first = len(self.events)
        for number in range(first, first + PHASE_EVENTS):
            event = Event(self._random.choice(KEYS), number, is_price=self._random.random() < 0.3)
            self.events.append(event)
            value = json.dumps({"n": number, "at": START + number * SECOND})
            producer = self._random.choice(producers)
            producer.produce(self.prices if event.is_price else self.orders, value, event.key)
            # One at a time, so that each partition is in order although it has two producers.
            assert producer.flush(60) == 0

    def _resize(self, topic: str, count: int) -> None:
        with sync.Admin(self._bootstrap) as admin:
            if topic not in self._partitions:
                admin.create_topic(topic, partitions=count)
            elif count > self._partitions[topic]:
                admin.create_partitions({topic: count})
            wait_until(
                lambda: [len(found.partitions) for found in admin.find_topics([topic]).values()] == [count],
                seconds=60,
                what="the partitions",
            )
        self._partitions[topic] = count

    def latest(self, *, is_price: bool) -> dict[str, int]:
        return {event.key: event.number for event in self.events if event.is_price == is_price}

    def counts(self) -> Counter[str]:
        return Counter(event.key for event in self.events if not event.is_price)

    def pairs(self) -> list[list[Any]]:
        """Return each order with each price of its key within 20 seconds."""
        return [
            [order.key, order.number, price.number]
            for order in self.events
            for price in self.events[max(0, order.number - 20) : order.number + 21]
            if price.is_price and not order.is_price and order.key == price.key
        ]

    def priced_orders(self) -> list[list[Any]]:
        prices: dict[str, int] = {}
        rows = []
        for event in self.events:
            if event.is_price:
                prices[event.key] = event.number
            elif event.key in prices:
                rows.append([event.key, event.number, prices[event.key]])
        return rows


def statements(name: str) -> str:
    columns = "n BIGINT, at BIGINT) WITH (VALUE_FORMAT='JSON', TIMESTAMP='at', KAFKA_TOPIC="
    return f"""
        CREATE STREAM {name}_O (k STRING KEY, {columns}'{name}_ORDERS');
        CREATE STREAM {name}_S (k STRING KEY, {columns}'{name}_PRICES');
        CREATE SOURCE TABLE {name}_P (k STRING PRIMARY KEY, {columns}'{name}_PRICES');
        CREATE TABLE {name}_T (k STRING PRIMARY KEY, {columns}'{name}_ORDERS');
        CREATE TABLE {name}_TOTALS AS SELECT k, COUNT(*) AS orders, LATEST_BY_OFFSET(n) AS newest,
            SUM(ROWOFFSET * 10 + ROWPARTITION) AS positions FROM {name}_O GROUP BY k;
        CREATE TABLE {name}_MINUTES AS SELECT k, COUNT(*) AS orders FROM {name}_O
            WINDOW TUMBLING (SIZE 1 MINUTE, RETENTION 1 DAY, GRACE PERIOD 6 MINUTES) GROUP BY k;
        CREATE STREAM {name}_PAIRS AS SELECT o.k, o.n AS a, s.n AS b FROM {name}_O o
            JOIN {name}_S s WITHIN 20 SECONDS GRACE PERIOD 6 MINUTES ON o.k = s.k;
        CREATE TABLE {name}_BOTH AS SELECT t.k, t.n AS a, p.n AS b FROM {name}_T t JOIN {name}_P p ON t.k = p.k;
        CREATE STREAM {name}_PRICED AS SELECT o.k AS k, o.n AS a, p.n AS b FROM {name}_O o JOIN {name}_P p ON o.k = p.k;
        CREATE STREAM {name}_ASKED (k STRING) WITH (KAFKA_TOPIC='{name}_ASKED', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE STREAM {name}_CURRENT AS SELECT a.k, n FROM {name}_ASKED a
            JOIN {name}_P FOR SYSTEM_TIME AS OF PROCTIME() AS p ON a.k = p.k;
        CREATE TABLE {name}_CHAINED AS SELECT k, COUNT(*) AS orders FROM {name}_PRICED
            WINDOW TUMBLING (SIZE 1 MINUTE, RETENTION 1 DAY, GRACE PERIOD 0 SECONDS) GROUP BY k;
    """


def per_minute(orders: Iterator[Sequence[Any]]) -> list[list[Any]]:
    counts = Counter((key, START + number // 60 * MINUTE) for key, number, *_ in orders)
    return [[key, start, count] for (key, start), count in counts.items()]


def expected_rows(server: Server, shop: Shop, name: str) -> dict[str, list[list[Any]]]:
    """Return the rows of some queries over the results, computed from the events."""
    orders = [event for event in shop.events if not event.is_price]
    last_orders, last_prices = shop.latest(is_price=False), shop.latest(is_price=True)
    positions: Counter[str] = Counter()
    for key, partition, offset in server.rows(f"SELECT k, ROWPARTITION, ROWOFFSET FROM {name}_O;"):
        positions[key] += offset * 10 + partition
    return {
        f"SELECT k, n FROM {name}_P": [[key, number] for key, number in last_prices.items()],
        f"SELECT k, n FROM {name}_T ORDER BY k": [[key, number] for key, number in last_orders.items()],
        f"SELECT * FROM {name}_TOTALS": [
            [key, n, last_orders[key], positions[key]] for key, n in shop.counts().items()
        ],
        f"SELECT k, WINDOWSTART, orders FROM {name}_MINUTES": per_minute(iter(orders)),
        f"SELECT * FROM {name}_PAIRS": shop.pairs(),
        f"SELECT * FROM {name}_BOTH": [
            [key, n, last_prices[key]] for key, n in last_orders.items() if key in last_prices
        ],
        f"SELECT * FROM {name}_PRICED": shop.priced_orders(),
        f"SELECT k, WINDOWSTART, orders FROM {name}_CHAINED": per_minute(iter(shop.priced_orders())),
    }


def queries_of(server: Server, name: str) -> list[Any]:
    (shown,) = server.run("SHOW QUERIES;")
    return [query for query in shown["queries"] if f"_{name}_" in query["id"]]


def wait_for_rows(server: Server, query: str, expected: list[list[Any]]) -> None:
    deadline = time.monotonic() + 60
    while (rows := sorted(server.rows(f"{query};"))) != sorted(expected) and time.monotonic() < deadline:
        time.sleep(0.2)
    assert rows == sorted(expected), query


@pytest.mark.parametrize("history", HISTORIES)
def test_queries_by_the_key_equal_the_batch_result(server: Server, name: str, history: str) -> None:
    shop = Shop(server.bootstrap, name)
    before, afterwards = HISTORIES[history]
    for phase in before:
        shop.write(phase)
    server.run(statements(name))
    for query, rows in expected_rows(server, shop, name).items():
        wait_for_rows(server, query, rows)

    # Two live topics have no common order, so the join with a table reads the new events as a backlog.
    join = server.query(f"{name}_PRICED")["id"]
    server.run(f"PAUSE {join};")
    wait_until(lambda: server.query(f"{name}_PRICED")["state"] == "PAUSED", seconds=60, what="the pause")
    for phase in afterwards:
        shop.write(phase)
    server.run(f"RESUME {join};")
    for query, rows in expected_rows(server, shop, name).items():
        wait_for_rows(server, query, rows)
    for key, number in shop.latest(is_price=True).items():
        assert server.rows(f"SELECT n FROM {name}_P WHERE k = '{key}';") == [[number]]
    server.run("".join(f"INSERT INTO {name}_ASKED VALUES ('{key}');" for key in KEYS))
    wait_for_rows(server, f"SELECT * FROM {name}_CURRENT", [list(row) for row in shop.latest(is_price=True).items()])
    assert [(query["warnings"], query["recordsSkipped"]) for query in queries_of(server, name)] == [([], 0)] * 8


def test_a_stream_that_is_merged_with_a_join_may_gain_partitions(server: Server, name: str) -> None:
    shop, other = Shop(server.bootstrap, name), Shop(server.bootstrap, f"{name}_OTHER")
    joined = f"SELECT o.n + p.n AS n FROM {name}_O o JOIN {name}_P p WITHIN 20 SECONDS GRACE PERIOD 6 MINUTES"
    conditions = {"DIRECT": "o.k = p.k", "REKEYED": "UCASE(o.k) = UCASE(p.k)"}
    for count in (2, 3):
        other.write(Phase((count, 1), [CRC32]))
        shop.write(Phase((2, 2), [MURMUR2]))
        if count == 2:
            for suffix, topic in {"O": shop.orders, "P": shop.prices, "M": other.orders}.items():
                options = f"KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', TIMESTAMP='at'"
                server.run(f"CREATE STREAM {name}_{suffix} (k STRING KEY, n BIGINT, at BIGINT) WITH ({options});")
            for suffix, on in conditions.items():
                server.run(f"CREATE STREAM {name}_{suffix} AS SELECT n FROM {name}_M UNION ALL {joined} ON {on};")
        rows = [[event.number] for event in other.events if not event.is_price]
        rows += [[order + price] for _, order, price in shop.pairs()]
        for suffix in conditions:
            wait_for_rows(server, f"SELECT n FROM {name}_{suffix}", rows)
        with sync.Admin(server.bootstrap) as admin:
            targets = [topic for topic in admin.list_topics() if topic.name.endswith(f"{other.orders}-repartition")]
        assert len(targets) == (0 if count == 2 else 2), "its partitioner does not matter, only its partition count"
    assert [(query["warnings"], query["recordsSkipped"]) for query in queries_of(server, name)] == [([], 0)] * 2


def test_a_query_of_an_earlier_release_with_split_keys_warns_until_it_is_recomputed(server: Server, name: str) -> None:
    shop = Shop(server.bootstrap, name)
    shop.write(Phase((3, 1), [MURMUR2]))
    server.run(f"""
        CREATE STREAM {name} (k STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='{shop.orders}', VALUE_FORMAT='JSON');
        CREATE TABLE {name}_N AS SELECT k, COUNT(*) AS orders FROM {name} GROUP BY k;
    """)
    wait_for_rows(server, f"SELECT * FROM {name}_N", [list(row) for row in shop.counts().items()])
    group = f"_confluent-ksql-default_query_{server.query(f'{name}_N')['id']}"
    assert server.stop() == 0
    shop.write(Phase((3, 1), [CRC32]))
    with sync.Admin(server.bootstrap) as admin:
        ends = admin.list_offsets({TopicPartition(shop.orders, number): "latest" for number in range(3)})
        admin.alter_group_offsets(
            group, {place: OffsetAndMetadata(getattr(end, "offset", 0)) for place, end in ends.items()}
        )
    server.start()

    wait_until(lambda: server.query(f"{name}_N")["warnings"], seconds=60, what="the warning")
    (warning,) = server.query(f"{name}_N")["warnings"]
    assert warning["message"].startswith(f"equal keys of {shop.orders} are in different partitions")
    server.run(f"CREATE TABLE {name}_MANY AS SELECT * FROM {name}_N WHERE orders > 1;")
    wait_until(lambda: server.query(f"{name}_MANY")["warnings"], seconds=60, what="the warning of its reader")
    assert "keeps equal keys in different partitions" in str(server.query(f"{name}_MANY")["warnings"])
    server.run(f"TERMINATE {server.query(f'{name}_MANY')['id']}; DROP TABLE {name}_MANY;")
    server.run(f"{warning['message'].rpartition('run ')[2]};")
    wait_for_rows(server, f"SELECT * FROM {name}_N", [list(row) for row in shop.counts().items()])
    (new,) = [query for query in queries_of(server, name) if not group.endswith(query["id"])]
    assert new["warnings"] == []


def counting(shop: Shop, name: str, bootstrap: str, **options: Any) -> App:
    app = App(name, bootstrap, exactly_once=True, **options)
    app.stream(shop.orders, key=str).group_by_key().count(name="counts").to_stream().to(f"{name}-out", value=int)
    return app


async def wait_for_counts(bootstrap: str, name: str, expected: Counter[str]) -> None:
    """Wait until the last count of each key is the expected one. None may go back."""
    records = []
    counts: dict[str, int] = {}
    while counts != expected:
        records = await read_records(bootstrap, f"{name}-out", len(records) + 1)
        counts = {}
        for record in records:
            key, count = (record.key or b"").decode(), int.from_bytes(record.value or b"")
            assert counts.get(key, 0) < count <= expected[key]
            counts[key] = count


async def repartition_topics(bootstrap: str, name: str) -> list[str]:
    async with Admin(bootstrap) as admin:
        names = [topic.name for topic in await admin.list_topics()]
    return [topic for topic in names if topic.startswith(name) and topic.endswith("-repartition")]


@pytest.mark.parametrize("change", [Phase((4, 1), [CRC32]), Phase((8, 1), [MURMUR2])], ids=["partitioner", "growth"])
def test_two_instances_switch_over_and_keep_their_state(
    cluster: clusters.Cluster, name: str, change: Phase, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = Shop(cluster.bootstrap, name)
    shop.write(Phase((4, 1), [MURMUR2]))
    config = {"heartbeat.interval.ms": 200, "metadata.max.age.ms": 500}
    first, second = (counting(shop, name, cluster.bootstrap, config=config) for _ in range(2))

    async def fail_once(*_: object) -> bool:
        monkeypatch.undo()
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, "a partition is offline during the switch")

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-out": 1})
        async with running(first) as one, running(second) as other:
            await wait_running(one, 2)
            await wait_running(other, 2)
            await wait_for_counts(cluster.bootstrap, name, shop.counts())
            assert await repartition_topics(cluster.bootstrap, name) == []
            monkeypatch.setattr(KeyedInputs, "_must_repartition", fail_once)
            await asyncio.to_thread(shop.write, change)
            await wait_for_counts(cluster.bootstrap, name, shop.counts())
        await asyncio.to_thread(shop.write, change._replace(partitioners=[MURMUR2]))
        async with running(first):
            await wait_for_counts(cluster.bootstrap, name, shop.counts())

    run(main())


def test_closed_windows_positions_and_dead_letters_outlast_a_switch(cluster: clusters.Cluster, name: str) -> None:
    seen: list[Record[str, bytes]] = []
    options: dict[str, Any] = {"late_topic": f"{name}-late", "config": {"metadata.max.age.ms": 200}}
    app = App(name, cluster.bootstrap, exactly_once=True, on_error="dead_letter", **options)
    visits = app.stream(f"{name}-in", key=str)
    visits.records().peek(seen.append)
    windows = visits.group_by_key().window(Tumbling("1m")).count(name="visits").to_stream(emit="final")
    windows.to(f"{name}-out", value=int)

    def send(partition: int, key: bytes, minute: int) -> None:
        with sync.Producer(cluster.bootstrap) as producer:
            headers = [("own", b"header")]
            producer.send(
                f"{name}-in",
                b"visit",
                key=key,
                partition=partition,
                timestamp_ms=START + minute * MINUTE,
                headers=headers,
            )

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-{topic}": 1 for topic in ("in", "out", "late", "dead-letters")})
        async with Admin(cluster.bootstrap) as admin, running(app):
            for minute in (0, 1):
                await asyncio.to_thread(send, 0, b"a", minute)
            await read_records(cluster.bootstrap, f"{name}-out", 1)
            await admin.create_partitions({f"{name}-in": 2})
            while len((await admin.find_topics([f"{name}-in"]))[f"{name}-in"].partitions) < 2:
                await asyncio.sleep(0.05)
            for partition, key, minute in ((1, b"a", 0), (1, b"\xff", 1), (1, b"a", 1), (1, b"a", 2)):
                await asyncio.to_thread(send, partition, key, minute)
            finals = await read_records(cluster.bootstrap, f"{name}-out", 2)
            await asyncio.to_thread(send, 0, b"a", 2)
            await until(lambda: len(seen) == 6)
        assert [int.from_bytes(record.value or b"") for record in finals] == [1, 2]
        positions = sorted((record.partition or 0, record.offset or 0) for record in seen)
        assert positions == [(0, 0), (0, 1), (0, 2), (1, 0), (1, 2), (1, 3)]
        assert {(record.topic, record.headers) for record in seen} == {(f"{name}-in", (("own", b"header"),))}
        for topic, offset in (("late", b"0"), ("dead-letters", b"1")):
            (record,) = await read_records(cluster.bootstrap, f"{name}-{topic}", 1)
            assert record.value == b"visit"
            headers = dict(record.headers)
            position = [headers[f"__streams.errors.{part}"] for part in ("topic", "partition", "offset")]
            assert position == [f"{name}-in".encode(), b"1", offset]
            assert [header for header in headers if not header.startswith("__streams.errors.")] == ["own"]

    run(main())


@pytest.mark.parametrize("partitioner", [MURMUR2, CRC32])
def test_the_state_of_an_earlier_release_stays_where_it_is(
    cluster: clusters.Cluster, name: str, partitioner: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    shop = Shop(cluster.bootstrap, name)
    app = counting(shop, name, cluster.bootstrap, state_dir=tmp_path)

    async def count(phase: Phase) -> None:
        await asyncio.to_thread(shop.write, phase)
        async with running(app) as worker:
            await wait_for_counts(cluster.bootstrap, name, shop.counts())
            assert worker.inspector.warnings() == []

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-out": 1})
        with monkeypatch.context() as earlier_release:
            earlier_release.setattr(keyed_inputs, "keyed_parts", lambda _: [])
            await count(Phase((3, 1), [partitioner]))
        if partitioner == MURMUR2:
            await count(Phase((4, 1), [CRC32]))
            return
        await count(Phase((3, 1), [CRC32]))
        async with running(app) as worker:
            await asyncio.to_thread(shop.write, Phase((3, 1), [MURMUR2]))
            await until(worker.inspector.warnings)
            assert worker.inspector.warnings()[0].endswith(f"run `ottla streams reset {name}`")
        await asyncio.to_thread(shop.write, Phase((4, 1), [CRC32]))
        with pytest.raises(PartitionCountError):
            await Worker(app).run()

        command = [*clusters.ottla_command(), "streams", "reset", name, "--yes", "-b", cluster.bootstrap]
        assert await (await asyncio.create_subprocess_exec(*command)).wait() == 0
        async with app.running() as instance:
            await instance.ready()
            counts = instance.store("counts")
            while sorted((entry.key, entry.value) for entry in (await counts.all()).entries) != sorted(
                shop.counts().items()
            ):
                await asyncio.sleep(0.1)
            assert (await instance.status()).warnings == []

    run(main())


async def send_key(bootstrap: str, topic: str, partition: int, key: bytes) -> None:
    async with Producer(bootstrap) as producer:
        await producer.send(topic, b"", key=key, partition=partition)


def test_a_few_remaining_keys_do_not_prove_that_earlier_state_is_in_place(
    cluster: clusters.Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    bootstrap, topic = cluster.bootstrap, f"{name}-in"
    app = App(name, bootstrap, exactly_once=True)
    app.stream(topic, key=str).group_by_key().count(name="counts").to_stream().to(f"{name}-out", value=int)
    (in_place,), (misplaced,) = (keys_of_partition(partition, 2) for partition in range(2))

    async def main() -> None:
        await create(bootstrap, {topic: 2, f"{name}-out": 1})
        for key in (misplaced, in_place):
            await send_key(bootstrap, topic, 0, key)
        with monkeypatch.context() as earlier_release:
            earlier_release.setattr(keyed_inputs, "keyed_parts", lambda _: [])
            async with running(app):
                await read_records(bootstrap, f"{name}-out", 2)
        async with Admin(bootstrap) as admin:
            await admin.delete_records({TopicPartition(topic, 0): 1})
        await send_key(bootstrap, topic, 0, misplaced)
        async with running(app):
            *_, last = await read_records(bootstrap, f"{name}-out", 3)
        assert (last.key, int.from_bytes(last.value or b"")) == (misplaced, 2)

    run(main())


def test_a_switch_skips_no_record_of_an_application_that_began_at_the_end(cluster: clusters.Cluster, name: str) -> None:
    bootstrap, used, empty = cluster.bootstrap, f"{name}-used", f"{name}-empty"
    app = App(name, bootstrap, config={"auto.offset.reset": "latest"})
    app.stream(used, empty, key=str).group_by_key().count(name="counts").to_stream().to(f"{name}-out", value=int)
    (misplaced,), (in_place,) = (keys_of_partition(partition, 2) for partition in range(2))

    def has_positions(worker: Worker) -> bool:
        return sum(len(intake.positions()) for intake in worker._running.values()) == 4

    async def main() -> None:
        await create(bootstrap, {used: 2, empty: 2, f"{name}-out": 1})
        await send_key(bootstrap, used, 1, in_place)
        async with running(app) as worker:
            await until(lambda: has_positions(worker))
            await send_key(bootstrap, empty, 1, misplaced)
            assert [record.key for record in await read_records(bootstrap, f"{name}-out", 1)] == [misplaced]

    run(main())


def test_the_internal_topics_accept_the_records_of_an_input(cluster: clusters.Cluster, name: str) -> None:
    bootstrap, topic = cluster.bootstrap, f"{name}-in"
    app = App(name, bootstrap, exactly_once=True, dead_letter_topic=f"{name}-dead")
    documents = app.table(topic, key=str, value=str, name="documents")
    sizes = documents.to_stream().group_by(len, key=int, name="sizes").reduce(max, name="last").map(len)
    sizes.to_stream().to(f"{name}-out", key=int, value=int)
    (misplaced,) = keys_of_partition(0, 2)
    # Compressed, they are far below the limit of the input, which therefore says nothing about their size.
    document, unreadable = b"x" * 3_000_000, b"\xff" * 3_000_000

    async def main() -> None:
        await create(bootstrap, {topic: 2, f"{name}-out": 1})
        async with Producer(bootstrap, compression="gzip", max_request_size=4_000_000) as producer:
            for value in (unreadable, document):
                await producer.send(topic, value, key=misplaced, partition=1)
        async with running(app) as worker:
            (size,) = await read_values(bootstrap, f"{name}-out", 1)
            assert int.from_bytes(size or b"") == len(document)
            assert await read_values(bootstrap, f"{name}-dead", 1) == [unreadable]
            assert len(worker.inspector.topology.repartition_topics()) == 2

    run(main())
