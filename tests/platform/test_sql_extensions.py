"""The SQL that ksqlDB lacks, on several partitions of a real cluster, and across a kill of the server."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import combinations
from typing import Any

import pytest

from harness import clusters
from harness.event_time.brokers import recent_hour_ms
from harness.processes import wait_until
from harness.sql_server import Refused, Server
from ottla.client import murmur2
from ottla.client.sync import Producer
from ottla.formats.detection.detector import Sampled
from ottla.sql.execution import sampling
from ottla.sql.execution.cluster import cluster_of

pytestmark = pytest.mark.timeout(240)

SHORT_DAY = 1_774_738_800_000
"""The start of 29 March 2026 in Berlin, a day of 23 hours."""
HOUR = 3_600_000


@pytest.fixture(scope="module")
def server(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    running = Server(cluster.bootstrap, None, tmp_path_factory.mktemp("sql") / "stderr")
    yield running
    assert running.stop() == 0


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    return unique("x").replace("-", "_").upper()


def produce(server: Server, topic: str, records: list[tuple[Any, Any]]) -> None:
    with Producer(server.bootstrap) as producer:
        for key, value in records:
            producer.send_soon(topic, json.dumps(value).encode(), key=json.dumps(key).encode())


def shell(server: Server, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [*clusters.ottla_command(), "sql", "--server", server.url, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_a_topic_is_aggregated_and_sorted_without_ddl(server: Server, name: str) -> None:
    server.create_topic(name, partitions=3)
    assert server.rows(f"SELECT COUNT(*) FROM TOPIC '{name}';") == [[0]]
    # Only the sample of the latest records has the field `late`.
    produce(
        server, name, [(n, {"n": n, "tag": f"t{n % 7}"} | ({"late": True} if n > 2_990 else {})) for n in range(3_000)]
    )
    counts = Counter(f"t{n % 7}" for n in range(3_000))
    grouped = f"SELECT tag, COUNT(*) FROM TOPIC '{name}' GROUP BY tag ORDER BY tag;"
    assert server.rows(grouped) == sorted(map(list, counts.items()))
    assert server.rows(f"SELECT n FROM TOPIC '{name}' ORDER BY n DESC;") == [[n] for n in reversed(range(3_000))]
    assert server.rows(f"SELECT COUNT(late) FROM TOPIC '{name}';") == [[9]]
    assert server.rows(f"SELECT ROWKEY FROM TOPIC '{name}' WHERE n = 7 EMIT CHANGES LIMIT 1;") == [["7"]]
    with pytest.raises(Refused, match=f"line 1:15: topic '{name.lower()}' does not exist; did you mean {name}"):
        server.rows(f"SELECT * FROM TOPIC '{name.lower()}';")


def send(server: Server, topic: str, values: list[str]) -> None:
    nothing = [None] * len(values)
    with Producer(server.bootstrap) as producer:
        producer.send_columns(topic, nothing, [value.encode() for value in values], [1] * len(values), partition=0)


def test_fields_that_the_sample_lacks_are_found_in_the_whole_topic(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    usual = {"coupon": None, "buyer": {"id": 1}, "lines": [{"n": 1}], "note": "refund"}
    rare = {600: {"refund": 2, "coupon": 7}, 601: {"Refund": 2.5, "buyer": {"vip": True}, "lines": [{"gift": "yes"}]}}
    produce(server, name, [(n, {"n": n} | usual | rare.get(n, {})) for n in range(1_200)])
    assert server.rows(f"SELECT n, refund FROM TOPIC '{name}' WHERE refund > 1;") == [[600, 2.0], [601, 2.5]]
    nested = f"SELECT n, buyer->id FROM TOPIC '{name}' WHERE coupon > 5 OR (buyer->vip AND lines[1]->gift = 'yes');"
    assert server.rows(nested) == [[600, 1], [601, None]]
    with pytest.raises(Refused, match="REFUNDS"):
        server.rows(f"SELECT refunds FROM TOPIC '{name}';")


def test_the_columns_of_a_topic_hold_its_unusual_records(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    unusual = {600: {"price": 2.5}, 601: {"code": "n/a"}, 602: {"late": True}, 603: {"mass": float("nan")}}
    rows = [json.dumps({"n": n, "price": 1, "code": 1, "mass": 1} | unusual.get(n, {})) for n in range(1_200)]
    send(server, name, [*rows, "", " "])
    assert server.rows(f"SELECT COUNT(*), SUM(price) FROM TOPIC '{name}';") == [[1_200, 1_201.5]]
    assert server.rows(f"SELECT n FROM TOPIC '{name}' WHERE code = 'n/a' OR CAST(mass AS STRING) = 'NaN';") == [
        [601],
        [603],
    ]
    assert True in server.rows(f"SELECT * FROM TOPIC '{name}' WHERE n = 602;")[0]


def test_a_query_that_shows_the_first_or_future_records_does_not_read_the_others(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    late = {700: {"early": 1}, 50_000: {"late": 1}}
    send(server, name, [json.dumps({"n": n} | late.get(n, {})) for n in range(51_000)])

    def columns(clauses: str) -> set[str]:
        with server.open("/query-stream", {"sql": f"SELECT * FROM TOPIC '{name}' {clauses};"}) as response:
            return set(json.loads(response.readline())["columnNames"]) - {"ROWKEY", "N"}

    assert columns("WHERE n > 49999 LIMIT 1") == columns("ORDER BY n LIMIT 1") == {"EARLY", "LATE"}
    assert columns("LIMIT 800") == {"EARLY"}
    assert columns("EMIT CHANGES") == set()


def test_a_result_warns_if_it_may_lack_fields(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    send(server, name, [json.dumps({"n": n, "s": {f"f{n}" if 600 <= n < 750 else "f": 1}}) for n in range(1_400)])
    warning = f"may lack rare fields of the topic {name}, because the search for them ended after 100 records"
    for items, warns in (("*", True), ("s", True), ("n", False)):
        shown = shell(server, "-e", f"SELECT {items} FROM TOPIC '{name}' WHERE n = 749;")
        assert (shown.returncode, warning in shown.stderr) == (0, warns)
    assert server.rows(f"SELECT s->f749 FROM TOPIC '{name}' WHERE n = 749;") == [[1]]


@pytest.mark.parametrize(
    ("limit", "shortfall"), [("SCAN_SECONDS_MAX", "after 0 s"), ("LOOK_AHEAD_RECORDS", "too large")]
)
async def test_a_look_ahead_says_why_it_has_not_seen_all_records(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch, limit: str, shortfall: str
) -> None:
    await asyncio.to_thread(server.create_topic, name, partitions=1)
    await asyncio.to_thread(send, server, name, ['{"n": 1}'] * 10)
    monkeypatch.setattr(sampling, limit, 0)
    cluster = cluster_of({"bootstrap.servers": server.bootstrap})
    async with cluster.admin:
        found = await sampling.TopicScan(cluster).look_ahead(name, [Sampled(b'{"n": 1}')], None)
    assert shortfall in str(found.shortfall)


def test_an_envelope_may_have_nan_or_be_blank(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    schema = {"type": "struct", "fields": [{"field": "mass", "type": "double", "optional": True}]}
    send(server, name, [*(json.dumps({"schema": schema, "payload": {"mass": x}}) for x in (float("nan"), 1.5)), " "])
    assert server.rows(f"SELECT CAST(mass AS STRING) FROM TOPIC '{name}';") == [["NaN"], ["1.5"]]


def test_objects_that_are_read_as_one_map_may_have_nan(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    send(server, name, ['{"": 0, "mass": NaN}', '{"": 1, "mass": 1.5}'])
    assert server.rows(f"SELECT CAST(ROWVAL['mass'] AS STRING) FROM TOPIC '{name}';") == [["NaN"], ["1.5"]]


def test_the_client_is_told_of_the_records_that_do_not_fit_the_columns(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    unusual = {600: "2.0", 601: "n/a", 602: "[", 603: "2.75"}
    send(server, name, [f'{{"n": {n}, "price": {unusual.get(n, 1)}}}' for n in range(1_200)])
    total = f"SELECT SUM(price) AS total FROM TOPIC '{name}' ORDER BY 1 LIMIT 1;"
    row, error = json.loads(server.ask("/query", {"ksql": total}))[1:]
    assert (row["row"]["columns"], error["errorMessage"]["error_code"]) == ([1_200.75], 42200)
    shown = shell(server, "-o", "json", "-e", total)
    assert (shown.returncode, json.loads(shown.stdout)) == (1, [{"TOTAL": 1_200.75}])
    assert f"2 records were skipped, the last at {name}-0, offset 602" in shown.stderr
    server.run(f"CREATE STREAM {name} (price BIGINT) WITH (VALUE_FORMAT='JSON');")
    # A declared column takes 2.75 as 2, but not what is not JSON.
    assert server.rows(f"SELECT COUNT(price) FROM {name};") == [[1_198]]
    warnings = shell(server, "-e", f"SELECT COUNT(price) FROM {name};").stderr
    assert "2 records were skipped" in warnings
    assert "column PRICE: numbers lose their fractions in a BIGINT" in warnings


def test_a_debezium_table_needs_no_store_and_the_shell_shows_its_deletions(server: Server, name: str) -> None:
    server.create_topic(name, partitions=1)
    created = [({"id": n}, {"op": "c", "after": {"id": n, "score": 10 * n}}) for n in (1, 2)]
    produce(server, name, [*created, ({"id": 1}, {"op": "d", "after": None})])
    server.run(f"CREATE TABLE {name} WITH (ENVELOPE='DEBEZIUM');")
    assert server.rows(f"SELECT * FROM {name};") == [[2, 20]]
    shown = shell(server, "-e", f"SET 'auto.offset.reset' = 'earliest'; SELECT * FROM {name} EMIT CHANGES LIMIT 3;")
    assert [line.split() for line in shown.stdout.splitlines()[1:]] == [
        ["1", "10"],
        ["2", "20"],
        ["1", "-", "(deleted)"],
    ]


def test_the_state_of_each_extension_survives_a_kill(server: Server, name: str) -> None:
    def change(user: int, score: int | None) -> tuple[Any, Any]:
        row = {"id": user, "team": "a", "score": score}
        return {"id": user}, {"op": "d", "after": None} if score is None else {"op": "u", "after": row}

    def insert(n: int, hours: int) -> None:
        server.run(f"INSERT INTO {name}_S (ROWTIME, k, n) VALUES ({SHORT_DAY + hours * HOUR}, 'k', {n});")

    def expect(**tables: list[list[Any]]) -> None:
        for table, rows in tables.items():
            text = f"SELECT * FROM {name}_{table};"
            wait_until(lambda: sorted(server.rows(text)) == rows, seconds=90, what=f"{rows} in {table}")  # noqa: B023

    server.create_topic(name, partitions=2)
    produce(server, name, [change(1, 10), change(2, 20), change(3, 30)])
    # With the default retention, the broker would delete records and windows of that day.
    server.run(
        f"""CREATE TABLE {name} WITH (ENVELOPE='DEBEZIUM');
        CREATE TABLE {name}_TOP AS SELECT team, place, id FROM
          (SELECT *, ROW_NUMBER() OVER (PARTITION BY team ORDER BY score DESC) AS place FROM {name}) WHERE place <= 2;
        CREATE STREAM {name}_S (k STRING KEY, n INT) WITH (FORMAT='JSON', PARTITIONS=2, RETENTION_MS=-1);
        CREATE TABLE {name}_LAGS AS
          WITH steps AS (SELECT k, n - LAG(n, 1, 0) OVER (PARTITION BY k) AS step FROM {name}_S)
          SELECT k, COLLECT_LIST(step)
          FROM (SELECT * FROM steps UNION ALL SELECT k, 0 FROM {name}_S WHERE n < 0) GROUP BY k;
        CREATE TABLE {name}_TTL WITH (TTL='10 HOURS') AS SELECT k, SUM(n) FROM {name}_S GROUP BY k;
        CREATE TABLE {name}_DAYS AS SELECT k, SUM(n) FROM {name}_S
          WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Europe/Berlin', RETENTION 36500 DAYS) GROUP BY k;"""
    )
    insert(1, 0)
    day = ["k", SHORT_DAY, SHORT_DAY + 23 * HOUR]
    expect(TOP=[["a", 1, 3], ["a", 2, 2]], LAGS=[["k", [1]]], TTL=[["k", 1]], DAYS=[[*day, 1]])
    server.kill()
    server.start()
    produce(server, name, [change(3, None)])
    insert(5, 22)
    expect(TOP=[["a", 1, 2], ["a", 2, 1]], LAGS=[["k", [1, 4]]], TTL=[["k", 5]], DAYS=[[*day, 6]])
    assert server.rows(f"SELECT MAX(score), COUNT(*) FROM {name};") == [[20, 2]]
    server.run("".join(f"DROP TABLE {name}_{table};" for table in ("TOP", "LAGS", "TTL", "DAYS")))


FIRST_WINDOW = "SELECT k, SUM(n) AS n FROM {name} WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL"
DELAYING = {
    "subquery": ("", f"({FIRST_WINDOW})"),
    "chain": (f"CREATE TABLE {{name}}_FIRST AS {FIRST_WINDOW};", "{name}_FIRST"),
    "over": ("", "(SELECT MAX(n) OVER (PARTITION BY k ORDER BY ROWTIME RANGE 1 PRECEDING) AS n FROM {name})"),
}


@pytest.mark.parametrize("form", DELAYING)
def test_a_window_waits_for_the_rows_that_a_quiet_partition_holds(server: Server, name: str, form: str) -> None:
    start_ms = recent_hour_ms()
    # These are in different partitions as plain strings, in JSON, and as the MessagePack array of an OVER partition.
    forms = (b"%s", b'"%s"', b"\x91\xa1%s")
    busy, quiet = next(
        (first.decode(), second.decode())
        for first, second in combinations([bytes([letter]) for letter in b"abcdefghijklmnop"], 2)
        if all((murmur2(layout % first) ^ murmur2(layout % second)) & 1 for layout in forms)
    )

    def insert(key: str, n: int, *seconds: int) -> None:
        for second in seconds:
            server.run(f"INSERT INTO {name} (ROWTIME, k, n) VALUES ({start_ms + 1000 * second}, '{key}', {n});")

    def is_held_back() -> bool:
        query_id = server.query(f"{name}_SECOND")["id"]
        tasks = server.run(f"EXPLAIN {query_id};")[0]["queryDescription"]["tasksMetadata"]
        return any(task["heldBackBy"] and (task["watermark"] or 0) >= start_ms + 20_000 for task in tasks)

    statement, source = (text.format(name=name) for text in DELAYING[form])
    server.run(f"CREATE STREAM {name} (k STRING KEY, n INT) WITH (FORMAT='JSON', PARTITIONS=2); {statement}")
    server.run(
        f"""CREATE TABLE {name}_SECOND AS SELECT SUM(n) AS total FROM {source}
        WINDOW TUMBLING (SIZE 10 SECONDS, RETENTION 30 DAYS, GRACE PERIOD 0 SECONDS);"""
    )
    insert(quiet, 1, 0)
    insert(busy, 10, 0, 10, 20, 30)
    wait_until(is_held_back, seconds=90, what="the second window to wait")
    insert(quiet, 1, 30)
    text = f"SELECT total FROM {name}_SECOND;"
    wait_until(lambda: server.rows(text) == [[11], [10], [10]], seconds=90, what="all rows in their windows")
    server.run(f"DROP TABLE {name}_SECOND; DROP TABLE IF EXISTS {name}_FIRST;")
