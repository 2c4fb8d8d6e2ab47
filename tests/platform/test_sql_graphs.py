"""Graphs of queries on a server give the result of DuckDB, whichever query is paused, killed or created later.

Covers: sql/execution, sql/metastore/lineage, streams/event_time, streams/runtime/watermarks.
`OTTLA_GRAPH_CASES` sets the number of generated graphs, and `OTTLA_GRAPH_BROKERS` that of the brokers.
`OTTLA_GRAPH_SHAPE` is one of `harness.graphs.generator.SHAPES`.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from typing import Any

import pytest

from harness import seeds
from harness.clusters import ApacheNode, OttlaNode, make_node
from harness.event_time.brokers import HOUR_MS, is_drained, read_all, recent_hour_ms
from harness.event_time.inputs import Event
from harness.processes import wait_until
from harness.several import OttlaCluster
from harness.sql_server import Server
from harness.streams import SECONDS, run
from ottla.client import Admin
from ottla.client.sync import Admin as SyncAdmin

confluent_kafka = pytest.importorskip("confluent_kafka")
pytest.importorskip("duckdb")
pytestmark = pytest.mark.timeout(300)

CASES = int(os.environ.get("OTTLA_GRAPH_CASES", "10"))
BROKERS = int(os.environ.get("OTTLA_GRAPH_BROKERS", "1"))
SHAPE = os.environ.get("OTTLA_GRAPH_SHAPE", "chains")
WARNED_SHARE = 0.7 if SHAPE == "delayed-tables" else 0.2
"""Of how many graphs CREATE may warn. Most of its warnings are about joins with delayed tables."""
CONCURRENT_CASES = 16
CASE_SECONDS = 30 if SHAPE == "delayed-tables" else 5
"""What each graph adds to the time limit of the test. One with delayed tables takes about 12 s of CPU time."""


@pytest.fixture(scope="module")
def nodes(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[OttlaNode | ApacheNode]]:
    """A cluster of its own, because the servers of a cluster share their queries."""
    data = tmp_path_factory.mktemp("graphs") / "data"
    if BROKERS == 1:
        node = make_node(cluster_kind, data)
        node.start()
        yield [node]
        node.kill()
    else:
        assert cluster_kind == "ottla", "several brokers are Ottla's"
        cluster = OttlaCluster(data, count=BROKERS, config={"default.replication.factor": str(BROKERS)})
        cluster.start()
        cluster.wait_for_brokers()
        yield list(cluster.nodes.values())
        cluster.kill()


@pytest.fixture(scope="module")
def shared_server(nodes: list[OttlaNode | ApacheNode], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    running = Server(",".join(node.bootstrap for node in nodes), None, tmp_path_factory.mktemp("sql") / "log")
    yield running
    running.stop()


@pytest.fixture
def server(shared_server: Server) -> Iterator[Server]:
    yield shared_server
    shared_server.run("TERMINATE ALL;")


def write(server: Server, events: Sequence[Event], partitioners: dict[str, Any]) -> None:
    """Write with confluent-kafka, whose default partitioner places the records of the topics that are not murmur2's."""
    producer = confluent_kafka.Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
    for event in events:
        partition = -1 if partitioners[event.topic] == "crc32" else event.partition
        producer.produce(event.topic, event.value, event.key, partition=partition, timestamp=event.time)
    assert producer.flush(SECONDS) == 0


def descriptions(server: Server) -> list[Any]:
    return list(server.run("SHOW QUERIES EXTENDED;")[0]["queryDescriptions"])


def wait_drained(server: Server, query_ids: Sequence[str]) -> None:
    """Wait until these queries, one after the other, have committed all their input."""
    queries = {query["id"]: query for query in descriptions(server)}

    async def main() -> None:
        async with Admin(server.bootstrap) as admin:
            for query in map(queries.__getitem__, query_ids):
                lines = [line.split(": ")[1] for line in query["topology"].splitlines() if "Source: " in line]
                topics = {topic for line in lines for topic in line.split(", ")}
                while not await is_drained(admin, query["consumerGroupId"], topics):
                    await asyncio.sleep(0.05)

    run(main())


def create(server: Server, statement: str) -> list[str]:
    """Run a statement that must not warn. Return the id of its query, if it has one."""
    (entity,) = server.run(statement)
    assert entity["warnings"] == [], statement
    return list(filter(None, [entity["commandStatus"]["queryId"]]))


def warnings_of(server: Server, name: str, count_min: int) -> list[str]:
    """Wait for the warnings of a query. SHOW QUERIES has the previous status of a worker that is busy."""
    messages: list[str] = []

    def has_enough() -> bool:
        messages[:] = [warning["message"] for warning in server.query(name)["warnings"]]
        return len(messages) >= count_min

    wait_until(has_enough, seconds=SECONDS, what=f"the warnings of {name}", pause=0.2)
    return messages


def records_of(server: Server, topic: str) -> list[Any]:
    records: list[Any] = []

    async def main() -> None:
        records.extend(await read_all(server.bootstrap, topic))

    run(main())
    return records


@pytest.mark.timeout(300 + CASE_SECONDS * CASES)
def test_generated_graphs_give_the_results_of_duckdb(server: Server, nodes: list[OttlaNode | ApacheNode]) -> None:
    from harness.graphs.served import WARNED, SharedServer, run_case

    failures = []
    with SyncAdmin(server.bootstrap) as admin, ThreadPoolExecutor(CONCURRENT_CASES) as pool:
        shared = SharedServer(server, admin, nodes if BROKERS > 1 else [])
        for case in as_completed([pool.submit(run_case, shared, seed, SHAPE) for seed in seeds.several(CASES)]):
            if failure := case.result():
                print(failure, flush=True)
                failures.append(failure.partition("\n")[0])
    print(f"{CASES} graphs, {len(failures)} failed:", dict(sorted(shared.counts.items())))
    repeat = f"OTTLA_SEED=SEED OTTLA_GRAPH_CASES=1 OTTLA_GRAPH_SHAPE={SHAPE} OTTLA_GRAPH_BROKERS={BROKERS}"
    assert not failures, f"the output has the graphs; {repeat} repeats one"
    assert shared.counts[WARNED] <= 5 + CASES * WARNED_SHARE, "CREATE warns of results that used to be exact"


def test_a_query_without_state_by_key_soon_reads_an_added_partition(server: Server) -> None:
    server.run("CREATE STREAM few (k STRING KEY, id INT) WITH (KAFKA_TOPIC='few', VALUE_FORMAT='JSON', PARTITIONS=1);")
    first = Event(topic="few", partition=0, id=0, owner="tea", zone="", time=recent_hour_ms(), written_at=0)
    write(server, [first], {"few": "murmur2"})
    wait_drained(server, create(server, "CREATE STREAM copied AS SELECT * FROM few;"))
    with SyncAdmin(server.bootstrap) as admin:
        assert admin.create_partitions({"few": 2}) == {"few": None}
        wait_until(
            lambda: len(admin.describe_topics(["few"])[0].partitions) == 2, seconds=SECONDS, what="the partition"
        )
    write(server, [replace(first, partition=1)], {"few": "murmur2"})
    wait_until(lambda: len(records_of(server, "COPIED")) == 2, seconds=SECONDS, what="both records", pause=0.3)


def test_a_join_names_the_paused_query_that_it_waits_for_until_that_is_terminated(server: Server) -> None:
    server.run("""
        CREATE STREAM orders (k STRING KEY, v INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE prices (k STRING PRIMARY KEY, v INT)
            WITH (KAFKA_TOPIC='prices', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE STREAM valid AS SELECT * FROM orders WHERE v > 0;
        CREATE STREAM priced AS SELECT o.k, o.v AS amount, p.v AS price FROM valid o JOIN prices p ON o.k = p.k;""")
    valid = server.query("valid")["id"]
    server.run(f"""
        PAUSE {valid};
        INSERT INTO orders (k, v) VALUES ('tea', 1);
        INSERT INTO prices (k, v) VALUES ('tea', 10);
        INSERT INTO valid (k, v) VALUES ('tea', 2);""")
    (warning,) = warnings_of(server, "priced", 1)
    assert f"results wait for query {valid}," in warning
    assert records_of(server, "PRICED") == []

    server.run(f"TERMINATE {valid};")
    wait_until(lambda: bool(records_of(server, "PRICED")), seconds=SECONDS, what="the joined row")
    assert [json.loads(record.value) for record in records_of(server, "PRICED")] == [{"AMOUNT": 2, "PRICE": 10}]
    wait_until(lambda: not server.query("priced")["warnings"], seconds=SECONDS, what="no warning", pause=0.2)


def test_a_join_with_the_history_of_an_aggregation_warns_and_its_subquery_does_not(server: Server) -> None:
    server.run("""
        CREATE STREAM views (k STRING KEY, id INT) WITH (KAFKA_TOPIC='views', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE STREAM sales (k STRING KEY, id INT) WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=1);""")
    start_ms = recent_hour_ms()
    events = [
        Event(
            topic=topic, partition=0, id=number, owner="tea", zone="", time=start_ms + 2 * number + delay, written_at=0
        )
        for number in range(1, 1000)
        for delay, topic in enumerate(("views", "sales"))
    ]
    write(server, events, {"views": "murmur2", "sales": "murmur2"})
    count = "SELECT k, COUNT(*) AS n FROM views GROUP BY k"
    create(server, f"CREATE TABLE viewed AS {count};")

    (entity,) = server.run("CREATE STREAM rough AS SELECT s.k, id, n FROM sales s JOIN viewed v ON s.k = v.k;")
    assert "RECOMPUTE TABLE VIEWED now, or compute it in a subquery" in entity["warnings"][0]["message"]
    wait_drained(
        server, create(server, f"CREATE STREAM exact AS SELECT s.k, id, n FROM sales s JOIN ({count}) v ON s.k = v.k;")
    )
    rows = [json.loads(record.value) for record in records_of(server, "EXACT")]
    assert rows == [{"ID": number, "N": number} for number in range(1, 1000)]


def test_the_history_of_a_terminated_query_is_read_by_time_unless_it_lacks_versions(server: Server) -> None:
    server.run(
        "CREATE STREAM taps (k STRING KEY, id INT) WITH (KAFKA_TOPIC='taps', VALUE_FORMAT='JSON', PARTITIONS=1);"
    )
    start_ms = recent_hour_ms()
    # As two tasks interleave them during a backlog.
    seconds = [*range(30, 60), *range(30), 100]
    events = [
        Event(topic="taps", partition=0, id=second, owner="tea", zone="", time=start_ms + 1000 * second, written_at=0)
        for second in seconds
    ]
    write(server, events, {"taps": "murmur2"})
    wait_drained(server, create(server, "CREATE STREAM tapped AS SELECT * FROM taps;"))
    server.run(f"TERMINATE {server.query('tapped')['id']};")

    window = "WINDOW TUMBLING (SIZE 10 SECONDS, RETENTION 30 DAYS, GRACE PERIOD 0 SECONDS)"
    create(server, f"CREATE TABLE tap_counts AS SELECT k, COUNT(*) AS n FROM tapped {window} GROUP BY k EMIT FINAL;")
    wait_until(lambda: len(records_of(server, "TAP_COUNTS")) >= 6, seconds=SECONDS, what="the final counts")
    assert [json.loads(record.value) for record in records_of(server, "TAP_COUNTS")] == 6 * [{"N": 10}]

    first = "SELECT k, EARLIEST_BY_OFFSET(id) AS id FROM tapped GROUP BY k"
    wait_drained(server, create(server, f"CREATE TABLE first_taps AS {first};"))
    assert json.loads(records_of(server, "FIRST_TAPS")[-1].value) == {"ID": 0}

    join = "SELECT t.k, t.id AS id, n FROM tapped t JOIN {} c ON t.k = c.k"
    count = "SELECT k, COUNT(*) AS n FROM tapped GROUP BY k"
    wait_drained(server, create(server, f"CREATE TABLE all_taps AS {count};"))
    (entity,) = server.run(f"CREATE STREAM rough_taps AS {join.format('all_taps')};")
    assert "RECOMPUTE TABLE ALL_TAPS now" in entity["warnings"][0]["message"]
    (entity,) = server.run("RECOMPUTE TABLE all_taps;")
    assert "lacks versions" not in str(entity["warnings"])
    numbered = [{"ID": second, "N": number} for number, second in enumerate(sorted(seconds), 1)]

    def is_numbered(name: str) -> bool:
        topic = server.run(f"DESCRIBE {name};")[0]["sourceDescription"]["topic"]
        return [json.loads(record.value) for record in records_of(server, topic)] == numbered

    wait_until(lambda: is_numbered("rough_taps"), seconds=SECONDS, what="the recomputed taps", pause=0.3)
    server.run(f"TERMINATE {server.query('first_taps')['id']};")
    (entity,) = server.run("CREATE STREAM old_taps AS SELECT t.k, f.id FROM tapped t JOIN first_taps f ON t.k = f.k;")
    assert "is terminated" in entity["warnings"][0]["message"]
    create(server, f"CREATE STREAM numbered_taps AS {join.format(f'({count})')};")
    wait_until(lambda: is_numbered("numbered_taps"), seconds=SECONDS, what="the joined taps", pause=0.3)


def test_a_join_warns_of_the_disorder_that_only_a_terminated_query_has_seen(server: Server) -> None:
    server.run(
        "CREATE STREAM bids (k STRING KEY, id INT) WITH (KAFKA_TOPIC='bids', VALUE_FORMAT='JSON', PARTITIONS=1);"
    )
    newer = Event(topic="bids", partition=0, id=1, owner="tea", zone="", time=recent_hour_ms() + 10, written_at=0)
    write(server, [newer, replace(newer, id=2, time=newer.time - 5)], {"bids": "murmur2"})
    last = "SELECT k, LATEST_BY_OFFSET(id) AS id FROM bids GROUP BY k"
    wait_drained(server, create(server, f"CREATE TABLE last_bids AS {last};"))
    server.run(f"TERMINATE {server.query('last_bids')['id']};")

    join = "SELECT b.k, l.id FROM bids b JOIN {} l ON b.k = l.k"
    (entity,) = server.run(f"CREATE STREAM old_bids AS {join.format('last_bids')};")
    assert "a terminated query has computed a table of this join" in str(entity["warnings"])
    create(server, f"CREATE STREAM checked_bids AS {join.format(f'({last})')};")

    def has_warned() -> bool:
        return "after newer rows with their key" in str(server.query("checked_bids")["warnings"])

    wait_until(has_warned, seconds=SECONDS, what="the warning of the subquery", pause=0.2)


def test_estimates_cut_lists_and_expiring_results_are_announced_unless_the_advice_is_taken(server: Server) -> None:
    server.run("""
        CREATE STREAM old (k STRING KEY, id INT)
            WITH (KAFKA_TOPIC='old', VALUE_FORMAT='JSON', PARTITIONS=1, RETENTION_MS=-1);""")
    time_ms = recent_hour_ms() - 30 * 24 * HOUR_MS
    events = [
        Event(topic="old", partition=0, id=number, owner="tea", zone="", time=time_ms, written_at=0)
        for number in range(1200)
    ]
    write(server, events, {"old": "murmur2"})
    results = {
        "TABLE estimated AS SELECT k, COUNT_DISTINCT(id) AS n FROM old GROUP BY k": ["COUNT_DISTINCT is an estimate"],
        "TABLE counted AS SELECT k, COUNT(DISTINCT id) AS n FROM old GROUP BY k": [],
        "TABLE cut AS SELECT k, COLLECT_LIST(id) AS ids FROM old GROUP BY k": ["COLLECT_LIST has reached its limit"],
        "TABLE whole AS SELECT k, COLLECT_LIST(id, 2000) AS ids FROM old GROUP BY k": [],
        "STREAM expiring WITH (RETENTION_MS=86400000) AS SELECT * FROM old": ["results are older than the retention"],
        "STREAM kept WITH (RETENTION_MS=-1) AS SELECT * FROM old": [],
    }
    wait_drained(server, [query_id for result in results for query_id in create(server, f"CREATE {result};")])
    for result, beginnings in results.items():
        warnings = warnings_of(server, result.split()[1], len(beginnings))
        assert len(warnings) == len(beginnings), (result, warnings)
        assert all(map(str.startswith, warnings, beginnings)), (result, warnings)


def test_old_events_get_the_current_rows_of_a_newer_table_wherever_it_comes_from(server: Server) -> None:
    server.run("""
        CREATE STREAM visits (k STRING KEY, id INT) WITH (KAFKA_TOPIC='visits', VALUE_FORMAT='JSON', PARTITIONS=3);
        CREATE STREAM edits (k STRING KEY, id INT) WITH (KAFKA_TOPIC='edits', VALUE_FORMAT='JSON', PARTITIONS=3);
        CREATE TABLE people (k STRING PRIMARY KEY, id INT)
            WITH (KAFKA_TOPIC='people', VALUE_FORMAT='JSON', PARTITIONS=3);""")
    maximum = "SELECT k, MAX(id) AS id FROM edits GROUP BY k"
    (computing,) = create(server, f"CREATE TABLE edited AS {maximum};")
    server.run(f"PAUSE {computing};")

    def load(topic: str, ids: range, time_ms: int) -> None:
        events = [
            Event(topic=topic, partition=0, id=number, owner=f"p{number % 50}", zone="", time=time_ms, written_at=0)
            for number in ids
        ]
        write(server, events, {topic: "crc32"})

    def rows(name: str) -> list[tuple[int, int]]:
        values = [json.loads(record.value) for record in records_of(server, name.upper())]
        return sorted((value["VISIT"], value["VERSION"]) for value in values)

    def select(table: str, clause: str = "FOR SYSTEM_TIME AS OF PROCTIME()") -> str:
        return f"SELECT v.k, v.id AS visit, p.id AS version FROM visits v JOIN {table} {clause} p ON v.k = p.k"

    today_ms = recent_hour_ms() - HOUR_MS
    yesterday_ms = today_ms - 24 * HOUR_MS
    load("visits", range(1000), yesterday_ms)
    load("people", range(2000), today_ms)
    load("edits", range(2000), today_ms)
    tables = {"of_source": "people", "of_subquery": f"({maximum})", "of_query": "edited"}
    joins = [create(server, f"CREATE STREAM {name} AS {select(table)};")[0] for name, table in tables.items()]
    wait_drained(server, create(server, f"CREATE STREAM as_of AS {select(f'({maximum})', '')};"))
    assert "write FOR SYSTEM_TIME AS OF PROCTIME() after the table" in str(warnings_of(server, "as_of", 1))
    server.run(f"RESUME {computing};")
    wait_drained(server, [computing, *joins])
    expected = [(number, 1950 + number % 50) for number in range(1000)]
    assert {name: rows(name) for name in tables} == dict.fromkeys(tables, expected)

    server.run("PAUSE ALL;")
    load("visits", range(1000, 1100), yesterday_ms)
    load("people", range(2000, 4000), today_ms)
    load("edits", range(2000, 4000), today_ms)
    for query_id in (*joins, computing):
        server.run(f"RESUME {query_id};")
    wait_drained(server, [computing, *joins])
    expected += [(number, 3950 + number % 50) for number in range(1000, 1100)]
    assert {name: rows(name) for name in tables} == dict.fromkeys(tables, expected)
    pushed = server.rows(f"{select('people')} EMIT CHANGES LIMIT 1100;")
    assert sorted((visit, version) for _, visit, version in pushed) == [(n, 3950 + n % 50) for n in range(1100)]


def test_one_row_with_many_matches_is_joined_and_retracted(server: Server) -> None:
    server.run("""
        CREATE TABLE staff (k STRING PRIMARY KEY, zone STRING)
            WITH (KAFKA_TOPIC='staff', VALUE_FORMAT='JSON', PARTITIONS=3);
        CREATE TABLE offices (k STRING PRIMARY KEY, zone STRING, floor INT)
            WITH (KAFKA_TOPIC='offices', VALUE_FORMAT='JSON', PARTITIONS=2);""")
    time_ms = recent_hour_ms() - HOUR_MS
    count = 12_000
    events = [
        Event(topic="staff", partition=0, id=number, owner=f"p{number}", zone="north", time=time_ms, written_at=0)
        for number in range(count)
    ]
    write(server, events, {"staff": "crc32"})
    query_ids = create(
        server,
        """CREATE TABLE seats WITH (KEY_FORMAT='JSON') AS
        SELECT s.k AS person, o.k AS office, floor FROM staff s JOIN offices o ON s.zone = o.zone;""",
    )

    def has_rows(expected: int) -> bool:
        latest = {record.key: record.value for record in records_of(server, "SEATS")}
        return sum(value is not None for value in latest.values()) == expected

    server.run("INSERT INTO offices VALUES ('tower', 'north', 3);")
    wait_until(lambda: has_rows(count), seconds=SECONDS, what="all pairs", pause=0.3)
    wait_drained(server, query_ids)
    lookup = "SELECT floor FROM seats WHERE person = 'p7' AND office = 'tower';"
    wait_until(lambda: server.rows(lookup) == [[3]], seconds=SECONDS, what="the row in the store")
    server.run("INSERT INTO offices VALUES ('tower', 'south', 3);")
    wait_until(lambda: has_rows(0), seconds=SECONDS, what="all tombstones", pause=0.3)
