"""RECOMPUTE and CREATE OR REPLACE on a real server, against a batch computation, with live input and kills."""

from __future__ import annotations

import json
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from random import Random
from threading import Event
from typing import Any, NamedTuple

import pytest

from harness import clusters, seeds
from harness.processes import wait_until
from harness.sql_server import Refused, Server
from harness.streams import keys_of_partition
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer

pytestmark = pytest.mark.timeout(300)

BACKLOG = 3000
FAST_FAILOVER = ("-X", "session.timeout.ms=6000", "-X", "heartbeat.interval.ms=300")
AGGREGATES: dict[str, Callable[[list[int]], int]] = {"SUM": sum, "MAX": max, "MIN": min}


class Row(NamedTuple):
    key: str
    tag: str
    n: int


class Graph(NamedTuple):
    """Source -> stream A -> table B -> table C. Each row carries the sum of the versions of its queries."""

    modulus: int
    factor: int
    inserts: bool
    """Whether an INSERT INTO adds the rows above 90 to A once more."""
    group: str
    aggregate: str
    threshold: int
    versions: tuple[int, int, int] = (0, 0, 0)

    @classmethod
    def draw(cls, rng: Random) -> Graph:
        return cls(
            modulus=rng.randrange(2, 6),
            factor=rng.randrange(1, 4),
            inserts=rng.random() < 0.5,
            group=rng.choice(("k", "tag")),
            aggregate=rng.choice(sorted(AGGREGATES)),
            threshold=rng.choice((0, 20, 35)),
        )

    def changed(self, level: int, rng: Random) -> Graph:
        other = Graph.draw(rng)
        if level == 0:
            return self._replace(modulus=other.modulus, factor=other.factor, versions=(1, 0, 0))
        if level == 1:
            return self._replace(group=other.group, aggregate=other.aggregate, versions=(0, 1, 0))
        return self._replace(threshold=other.threshold, versions=(0, 0, 1))

    def definitions(self, name: str) -> list[str]:
        a, b, c = self.versions
        return [
            (
                f"STREAM {name}_a AS SELECT k, tag, n * {self.factor} AS n, {a} AS v FROM {name} "
                f"WHERE n % {self.modulus} <> 0;"
            ),
            (
                f"TABLE {name}_b AS SELECT {self.group} AS id, {self.aggregate}(n) AS n, COUNT(*) AS seen, "
                f"MAX(v) + {b} AS v FROM {name}_a GROUP BY {self.group};"
            ),
            f"TABLE {name}_c AS SELECT id, n, seen, v + {c} AS v FROM {name}_b WHERE seen > {self.threshold};",
        ]

    def stream(self, rows: Sequence[Row]) -> list[Row]:
        selected = [row._replace(n=row.n * self.factor) for row in rows if row.n % self.modulus]
        return selected + [row for row in rows if self.inserts and row.n > 90]

    def table(self, rows: Sequence[Row]) -> dict[str, tuple[int, int]]:
        groups = defaultdict(list)
        for row in self.stream(rows):
            groups[row.key if self.group == "k" else row.tag].append(row.n)
        totals = {key: (AGGREGATES[self.aggregate](values), len(values)) for key, values in groups.items()}
        return {key: (n, seen) for key, (n, seen) in totals.items() if seen > self.threshold}


@pytest.fixture(scope="module")
def server(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    home = tmp_path_factory.mktemp("sql")
    running = Server(cluster.bootstrap, None, home / "stderr", "-c", f"ksql.streams.state.dir={home}", *FAST_FAILOVER)
    yield running
    assert running.stop() == 0


@pytest.fixture
def name(server: Server, unique: Callable[[str], str]) -> Iterator[str]:
    """The name of a stream and its topic. The queries of a test end with it."""
    source = unique("events").replace("-", "_").upper()
    columns = "k STRING KEY, tag STRING, n INT"
    server.run(f"CREATE STREAM {source} ({columns}) WITH (KAFKA_TOPIC='{source}', VALUE_FORMAT='JSON', PARTITIONS=3);")
    yield source
    for query in queries(server, source):
        if query["id"] in ids(server, source) and query["sinks"]:
            server.run(f"TERMINATE {query['id']};")


def queries(server: Server, name: str) -> list[Any]:
    listed = server.run("SHOW QUERIES;")[0]["queries"]
    return [query for query in listed if name in query["queryString"] and query["queryType"] == "PERSISTENT"]


def ids(server: Server, name: str, part: str | None = None) -> list[str]:
    return [query["id"] for query in queries(server, name) if part in (None, query.get("recomputation"))]


def wait_for_switch(server: Server, name: str) -> None:
    wait_until(lambda: not ids(server, name, "CATCHING_UP"), seconds=120, what="the switch")


def produce(producer: Producer, topic: str, count: int, rng: Random, produced: list[Row]) -> None:
    rows = [Row(f"k{rng.randrange(40)}", f"t{rng.randrange(12)}", rng.randrange(100)) for _ in range(count)]
    for row in rows:
        producer.send_soon(topic, json.dumps({"tag": row.tag, "n": row.n}).encode(), key=row.key.encode())
    producer.flush()
    produced += rows


def topic_of(server: Server, relation: str) -> str:
    return str(server.run(f"DESCRIBE {relation};")[0]["sourceDescription"]["topic"])


def records(server: Server, topic: str) -> list[tuple[str, Any]]:
    """Return the committed records of a topic, as a consumer that knows nothing of SQL reads them."""
    confluent_kafka = pytest.importorskip("confluent_kafka")
    settings = {"bootstrap.servers": server.bootstrap, "group.id": "reader", "enable.partition.eof": True}
    found = []
    with confluent_kafka.Consumer(settings | {"enable.auto.commit": False, "fetch.wait.max.ms": 10}) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, number, 0) for number in range(3)])
        ended = set()
        while len(ended) < 3:
            message = consumer.poll(60)
            if message.error():
                ended.add(message.partition())
            else:
                found.append((message.key().decode(), json.loads(message.value() or "null")))
    return found


def assert_topics_equal_batch(server: Server, topics: Sequence[str], graph: Graph, rows: Sequence[Row]) -> None:
    def stream() -> Counter[Row]:
        return Counter(Row(key, value["TAG"], value["N"]) for key, value in records(server, topics[0]))

    def table() -> dict[str, tuple[int, int]]:
        return {key: (value["N"], value["SEEN"]) for key, value in dict(records(server, topics[2])).items() if value}

    wait_until(lambda: table() == graph.table(rows), seconds=90, what=f"the rows of {topics[2]}")
    wait_until(lambda: stream().total() >= len(graph.stream(rows)), seconds=90, what=f"the rows of {topics[0]}")
    assert stream() == Counter(graph.stream(rows))


class Traffic:
    """Writes the source and pulls table C, until it is stopped."""

    def __init__(self, server: Server, name: str, rows: list[Row], rng: Random) -> None:
        self.pulled: list[list[list[Any]]] = []
        self.stopping = Event()
        self.is_server_down = False
        self._server = server
        self._name = name
        self._rows = rows
        self._rng = rng

    def write(self) -> None:
        with Producer(self._server.bootstrap) as producer:
            while not self.stopping.wait(0.05):
                produce(producer, self._name, 5, self._rng, self._rows)

    def pull(self) -> None:
        while not self.stopping.wait(0.05):
            was_down = self.is_server_down
            try:
                self.pulled.append(self._server.rows(f"SELECT * FROM {self._name}_c;"))
            except OSError, HTTPException, Refused:
                if not (was_down or self.is_server_down):
                    raise


def pulled_table(server: Server, name: str) -> dict[str, tuple[int, int]]:
    return {key: (n, seen) for key, n, seen, _ in server.rows(f"SELECT * FROM {name}_c;")}


def check_recomputation(
    server: Server, name: str, seed: int, level: int, run_disturbed: Callable[[str, Traffic], None]
) -> None:
    rng = Random(seed)
    old = Graph.draw(rng)
    new = old.changed(level, rng)
    rows: list[Row] = []
    with Producer(server.bootstrap) as producer:
        produce(producer, name, BACKLOG, rng, rows)
    server.run("".join(f"CREATE {text}" for text in old.definitions(name)))
    if old.inserts:
        server.run(f"INSERT INTO {name}_a SELECT k, tag, n, 0 AS v FROM {name} WHERE n > 90;")
    wait_until(lambda: pulled_table(server, name) == old.table(rows), seconds=90, what="the old results")
    old_topics = [topic_of(server, f"{name}_{suffix}") for suffix in "abc"]
    traffic = Traffic(server, name, rows, rng)
    with ThreadPoolExecutor() as pool:
        running = [pool.submit(traffic.write), pool.submit(traffic.pull)]
        try:
            run_disturbed(f"RECOMPUTE {new.definitions(name)[level]}", traffic)
            wait_for_switch(server, name)
            traffic.pulled.append(server.rows(f"SELECT * FROM {name}_c;"))
        finally:
            traffic.stopping.set()
        for future in running:
            future.result()

    # No pull query has seen a mixture of both versions, or a result that lacks a part of the backlog.
    for result in traffic.pulled:
        (version,) = {row[3] for row in result}
        seen = {row[0]: row[2] for row in result}
        for key, (_, count) in (new if version else old).table(rows[:BACKLOG]).items():
            assert seen.get(key, 0) >= count
    assert {row[3] for row in server.rows(f"SELECT * FROM {name}_c;")} == {1}
    wait_until(lambda: pulled_table(server, name) == new.table(rows), seconds=90, what="the new results")
    new_topics = [topic_of(server, f"{name}_{suffix}") for suffix in "abc"]
    assert new_topics == old_topics[:level] + [f"{topic}_v2" for topic in old_topics[level:]]
    assert_topics_equal_batch(server, new_topics, new, rows)
    assert_topics_equal_batch(server, old_topics, old, rows)

    replaced = ids(server, name, "REPLACED")
    server.run(f"TERMINATE {replaced[0]};")
    assert len(ids(server, name)) == 3 + old.inserts
    with Admin(server.bootstrap) as admin:
        wait_until(
            lambda: not [topic for topic in admin.list_topics() if any(f"{old}-" in topic.name for old in replaced)],
            seconds=90,
            what="the deletion of the old state",
        )


def kill(server: Server, traffic: Traffic) -> None:
    traffic.is_server_down = True
    server.kill()
    server.start()
    before = len(traffic.pulled)
    wait_until(lambda: len(traffic.pulled) > before, seconds=120, what="a pull query after the kill")


def test_a_changed_graph_equals_the_batch_result_despite_a_kill(server: Server, name: str) -> None:
    def run_disturbed(statement: str, traffic: Traffic) -> None:
        # No query gets past an open transaction, so the switch cannot overtake the PAUSE.
        with Producer(server.bootstrap, transactional_id=name, transaction_timeout_ms=300_000) as blocker:
            blocker.begin_transaction()
            blocker.send(name, b'{"tag":"aborted","n":1}', key=b"aborted")
            server.run(statement)
            first, *_, last = ids(server, name, "CATCHING_UP")
            server.run(f"PAUSE {last};")
            blocker.abort_transaction()
        wait_until(lambda: records(server, f"{name}_A_v2"), seconds=90, what=f"results of {first}")
        kill(server, traffic)
        traffic.is_server_down = False
        server.run(f"RESUME {last};")

    check_recomputation(server, name, seeds.seed(2), 0, run_disturbed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", seeds.several(12))
def test_generated_recomputations_on_two_servers(server: Server, name: str, seed: int, tmp_path: Path) -> None:
    def run_disturbed(statement: str, traffic: Traffic) -> None:
        server.run(statement)
        if seed % 4 < 2:
            return
        Event().wait(Random(seed).uniform(0, 3))
        if seed % 2:
            kill(server, traffic)
        else:
            traffic.is_server_down = True
            other.kill()

    options = ("-c", f"ksql.streams.state.dir={tmp_path}", *FAST_FAILOVER)
    other = Server(server.bootstrap, None, tmp_path / "stderr", *options)
    try:
        check_recomputation(server, name, seed, seed % 3, run_disturbed)
    finally:
        other.stop()


def test_a_recomputation_repairs_a_result_and_ends_its_push_queries(server: Server, name: str) -> None:
    counts = f"TABLE {name}_n AS SELECT tag, COUNT(*) AS n FROM {name} GROUP BY tag;"
    server.run(f"INSERT INTO {name} VALUES ('a', 'x', 1); INSERT INTO {name} VALUES ('b', 'x', 2);")
    server.run(f"CREATE {counts}", {"auto.offset.reset": "latest"})
    with server.open("/query-stream", {"sql": f"SELECT * FROM {name}_n EMIT CHANGES;"}) as pushed:
        pushed.readline()
        assert server.rows(f"SELECT * FROM {name}_n;") == []
        server.run(f"RECOMPUTE TABLE {name}_n;")
        assert f"{name}_N was recomputed: run the query again" in pushed.read().decode()
    assert server.rows(f"SELECT * FROM {name}_n WHERE tag = 'x';") == [["x", 2]]
    # The script that has created it can be run again.
    server.run(f"CREATE OR REPLACE {counts} INSERT INTO {name} VALUES ('c', 'x', 3);")
    wait_until(lambda: server.rows(f"SELECT * FROM {name}_n;") == [["x", 3]], seconds=60, what="the third row")


def test_a_recomputed_result_has_none_of_the_old_losses(server: Server, name: str) -> None:
    def pulled() -> str:
        return server.ask("/query-stream?warnings=true", {"sql": f"SELECT * FROM {name}_m;"}).decode()

    counts = f"TABLE {name}_n AS SELECT tag, COUNT(*) AS n FROM {name} {{}} GROUP BY tag;"
    server.run(f"INSERT INTO {name} VALUES ('a', NULL, 1); INSERT INTO {name} VALUES ('a', 'x', 1);")
    server.run(f"CREATE {counts.format('')} CREATE TABLE {name}_m AS SELECT * FROM {name}_n;")
    wait_until(lambda: "incomplete" in pulled(), seconds=60, what="the warning")
    server.run(f"RECOMPUTE {counts.format('WHERE tag IS NOT NULL')}")
    wait_for_switch(server, name)
    assert pulled().splitlines()[1:] == ['["x",1]']


def test_the_switch_waits_for_the_backlog_of_a_query_before_the_new_one(server: Server, name: str) -> None:
    def warnings() -> str:
        return str(
            [query["warnings"] for query in queries(server, name) if query.get("recomputation") == "CATCHING_UP"]
        )

    (created,) = server.run(f"CREATE STREAM {name}_a AS SELECT * FROM {name};")
    first = created["commandStatus"]["queryId"]
    server.run(
        f"PAUSE {first}; INSERT INTO {name} VALUES ('a', 'x', 1);"
        f"CREATE TABLE {name}_n AS SELECT k, COUNT(*) AS n FROM {name}_a GROUP BY k; RECOMPUTE TABLE {name}_n;"
    )
    wait_until(lambda: f"waits for {first}, which is paused" in warnings(), seconds=60, what="the status")
    server.run(f"RESUME {first};")
    wait_for_switch(server, name)
    assert server.rows(f"SELECT * FROM {name}_n;") == [["a", 1]]


@pytest.fixture(params=["one server", pytest.param("two servers", marks=pytest.mark.soak)])
def _further_servers(request: pytest.FixtureRequest, server: Server, tmp_path: Path) -> Iterator[None]:
    if request.param == "one server":
        yield
        return
    options = ("-c", f"ksql.streams.state.dir={tmp_path}", *FAST_FAILOVER)
    other = Server(server.bootstrap, None, tmp_path / "stderr", *options)
    yield
    other.stop()


@pytest.mark.usefixtures("_further_servers")
def test_a_window_that_waits_for_a_quiet_partition_is_switched(server: Server, name: str) -> None:
    start_ms = (int(time.time()) // 10 - 10) * 10_000
    with Producer(server.bootstrap) as producer:
        for partition, seconds in enumerate((30, 30, 10)):
            for second in range(seconds):
                at_ms = start_ms + second * 1000
                producer.send_soon(name, b'{"n":1}', key=keys_of_partition(partition, 3)[0], timestamp_ms=at_ms)
        producer.flush()
    window = "WINDOW TUMBLING (SIZE {} SECONDS, GRACE PERIOD 0 SECONDS)".format
    server.run(
        f"CREATE TABLE {name}_f AS SELECT k, SUM(n) AS n FROM {name} {window(1)} GROUP BY k EMIT FINAL;"
        f"CREATE TABLE {name}_x AS SELECT n, COUNT(*) AS seen FROM {name}_f {window(5)} GROUP BY n;"
    )
    # The third partition keeps its tenth second, which keeps these windows open but does not stop their updates.
    last = [1, start_ms + 25_000, start_ms + 30_000, 8]
    wait_until(lambda: last in server.rows(f"SELECT * FROM {name}_x;"), seconds=90, what="the old result")
    server.run(f"RECOMPUTE TABLE {name}_x;")
    wait_for_switch(server, name)
    assert topic_of(server, f"{name}_x") == f"{name}_X_v2"
    assert last in server.rows(f"SELECT * FROM {name}_x;")


def test_held_results_are_complete_at_the_switch(server: Server, name: str) -> None:
    """An outer join keeps its last records, so a sort buffer, a final window and a join behind it stay held."""
    start_ms = (int(time.time()) // 10 - 10) * 10_000
    with Producer(server.bootstrap) as producer:
        for second in range(30):
            for partition in range(3):
                key = keys_of_partition(partition, 3)[0]
                value = b'{"tag":"%s","n":%d}' % (key, second)
                producer.send_soon(name, value, key=key, timestamp_ms=start_ms + second * 1000)
        producer.flush()
    server.run(f"""
        CREATE STREAM {name}_j AS SELECT a.k AS k, a.tag AS tag, a.n AS n FROM {name} a
            LEFT JOIN {name} b WITHIN 2 SECONDS GRACE PERIOD 0 SECONDS ON a.k = b.tag + '?';
        CREATE TABLE {name}_l AS SELECT k, LATEST_BY_OFFSET(tag) AS tag, COUNT(*) AS seen FROM {name}_j GROUP BY k;
        CREATE TABLE {name}_c AS SELECT tag, COUNT(*) AS seen FROM {name}_j GROUP BY tag;
        CREATE TABLE {name}_k AS SELECT l.k AS k, c.seen AS seen FROM {name}_l l JOIN {name}_c c ON l.tag = c.tag;
        CREATE TABLE {name}_f AS SELECT tag, COUNT(*) AS seen FROM {name}_j
            WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY tag EMIT FINAL;
        CREATE TABLE {name}_t AS SELECT seen, COUNT(*) AS windows FROM {name}_f
            WINDOW TUMBLING (SIZE 10 SECONDS, RETENTION 1 DAY, GRACE PERIOD 0 SECONDS) GROUP BY seen;
        RECOMPUTE STREAM {name}_j;
    """)
    wait_for_switch(server, name)
    assert server.rows(f"SELECT seen, windows FROM {name}_t;") == [[10, 3]] * 2
    assert len(server.rows(f"SELECT * FROM {name}_k;")) == 3


def test_a_source_without_its_beginning_needs_partial(server: Server, name: str) -> None:
    server.run("".join(f"INSERT INTO {name} VALUES ('a', 'x', {n});" for n in (1, 2, 4)))
    server.run(f"CREATE TABLE {name}_n AS SELECT k, SUM(n) AS n FROM {name} GROUP BY k;")
    wait_until(lambda: server.rows(f"SELECT * FROM {name}_n;") == [["a", 7]], seconds=60, what="the sum")
    with Admin(server.bootstrap) as admin:
        (topic,) = admin.describe_topics([name])
        admin.delete_records(
            {TopicPartition(name, number): 1 for number, (_, end) in admin.offsets(topic).items() if end}
        )
    with pytest.raises(Refused, match=r"no longer has its oldest records.*write RECOMPUTE PARTIAL"):
        server.run(f"RECOMPUTE TABLE {name}_n;")
    (answer,) = server.run(f"RECOMPUTE PARTIAL TABLE {name}_n;")
    assert "the recomputed result is incomplete" in answer["warnings"][0]["message"]
    wait_for_switch(server, name)
    assert server.rows(f"SELECT * FROM {name}_n;") == [["a", 6]]


def test_a_replaced_table_is_rewritten_exactly_once_despite_a_kill(server: Server, name: str) -> None:
    def end_offsets() -> int:
        return sum(end for _, end in admin.offsets(result).values())

    def wait_for_dependant(numbers: Sequence[int]) -> None:
        expected = [[1, len(numbers), sum(numbers)]]
        wait_until(lambda: server.rows(f"SELECT * FROM {name}_d;") == expected, seconds=120, what="the dependant")

    count = 30_000
    with Producer(server.bootstrap) as producer:
        for n in range(count):
            producer.send_soon(name, b'{"n":%d}' % n, key=b"%d" % n)
    selection = f"CREATE OR REPLACE TABLE {name}_r AS SELECT k, n FROM {name}_t WHERE n % {{}} > 0;"
    server.run(
        f"CREATE TABLE {name}_t (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON');"
        + selection.format(2)
        + f"CREATE TABLE {name}_d AS SELECT COUNT(*) AS seen, SUM(n) AS n FROM {name}_r;"
    )
    old = [n for n in range(count) if n % 2]
    new = [n for n in range(count) if n % 3]
    wait_for_dependant(old)
    with Admin(server.bootstrap) as admin:
        (result,) = admin.describe_topics([f"{name}_R"])
        before = end_offsets()
        assert server.run(selection.format(3))[0]["warnings"] == []
        wait_until(lambda: end_offsets() > before + 100, seconds=90, what="the first rewritten rows", pause=0.01)
    server.kill()
    server.start()
    wait_for_dependant(new)
    written = Counter((int(key), value is not None) for key, value in records(server, result.name))
    assert written == Counter([(n, True) for n in {*old, *new}] + [(n, False) for n in {*old} - {*new}])
    assert server.rows(f"SELECT n FROM {name}_r WHERE k IN ('2', '3');") == [[2]]


def test_a_stream_that_is_created_again_on_its_topic_warns(server: Server, name: str) -> None:
    copy = f"CREATE STREAM {name}_copy AS SELECT * FROM {name};"
    server.run(f"INSERT INTO {name} VALUES ('a', 'x', 1); {copy}")
    server.rows(f"SELECT * FROM {name}_copy EMIT CHANGES LIMIT 1;")
    (warning,) = server.run(f"DROP STREAM {name}_copy; {copy}")[1]["warnings"]
    assert "has the results of an earlier query" in warning["message"]
    assert server.run(f"DROP STREAM {name}_copy DELETE TOPIC; {copy}")[1]["warnings"] == []
