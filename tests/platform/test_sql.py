"""The SQL server as a process: statements, queries that outlive it, and clients that go away.

Servers of one cluster share their queries, so a test that starts a second one stops it again.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import clusters
from harness.processes import end, wait_until
from harness.released_shop import empty_changelogs
from harness.sql_server import Refused, Server, start_service
from ottla.client.sync import Admin, Producer

pytestmark = pytest.mark.timeout(240)


@pytest.fixture(scope="module")
def server(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    talk = tmp_path_factory.mktemp("sql") / "stderr"
    registry, address = start_service("registry", talk, "-b", cluster.bootstrap)
    running = Server(cluster.bootstrap, address, talk)
    yield running
    assert running.stop() == 0
    end(registry)


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    """A name that is one in SQL too."""
    return unique("s").replace("-", "_").upper()


@pytest.fixture
def stream(server: Server, name: str) -> str:
    """A stream of orders over a new topic."""
    server.run(
        f"CREATE STREAM {name} (id INT KEY, user STRING, amount INT) "
        f"WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', PARTITIONS=2);"
    )
    return name


def topics(server: Server) -> set[str]:
    with Admin(server.bootstrap) as admin:
        return {topic.name for topic in admin.list_topics()}


def test_rows_are_summed_up_and_found_by_key(server: Server, stream: str) -> None:
    server.run(
        f"CREATE TABLE {stream}_T AS SELECT user, COUNT(*) AS n, SUM(amount) AS total FROM {stream} GROUP BY user;"
        + "".join(f"INSERT INTO {stream} VALUES ({at}, '{'ann' if at % 2 else 'ben'}', {at});" for at in range(6))
    )
    wanted = [["ann", 3, 9]]
    look_up = f"SELECT * FROM {stream}_T WHERE user = 'ann';"
    wait_until(lambda: server.rows(look_up) == wanted, seconds=60, what="the sum")
    assert sorted(server.rows(f"SELECT user, total FROM {stream}_T;")) == [["ann", 9], ["ben", 6]]
    assert server.rows(f"SELECT * FROM {stream}_T WHERE user = 'cid';") == []
    assert sorted(server.rows(f"SELECT id FROM {stream} WHERE amount > 3 EMIT CHANGES LIMIT 2;")) == [[4], [5]]


def test_a_dropped_table_leaves_nothing_behind(server: Server, stream: str) -> None:
    server.run(f"CREATE TABLE {stream}_T AS SELECT user, COUNT(*) AS n FROM {stream} GROUP BY user;")
    server.run(f"DROP TABLE {stream}_T DELETE TOPIC; DROP STREAM {stream} DELETE TOPIC;")
    wait_until(
        lambda: not [topic for topic in topics(server) if stream in topic], seconds=30, what="the topics to be gone"
    )


def test_a_request_waits_for_the_command_that_it_names(server: Server, stream: str) -> None:
    (made,) = server.run(f"CREATE STREAM {stream}_C AS SELECT * FROM {stream};")
    number = made["commandSequenceNumber"]
    assert json.loads(server.ask("/ksql", {"ksql": "SHOW STREAMS;", "commandSequenceNumber": number}))
    with pytest.raises(Refused, match=f"503: unknown command {number + 1}"):
        server.ask("/ksql", {"ksql": "SHOW STREAMS;", "commandSequenceNumber": number + 1})


def test_queries_outlive_a_killed_server(server: Server, stream: str) -> None:
    server.run(
        f"CREATE TABLE {stream}_T AS SELECT user, MAX(amount) AS most FROM {stream} GROUP BY user;"
        f"INSERT INTO {stream} VALUES (1, 'ann', 5);"
    )
    look_up = f"SELECT most FROM {stream}_T WHERE user = 'ann';"
    wait_until(lambda: server.rows(look_up) == [[5]], seconds=60, what="the first row")
    server.kill()
    server.start()
    # The state is read back first: no answer may lack what was there.
    assert server.rows(look_up) == [[5]]
    server.run(f"INSERT INTO {stream} VALUES (2, 'ann', 7);")
    wait_until(lambda: server.rows(look_up) == [[7]], seconds=60, what="the row after the start")


def test_a_record_that_cannot_be_read_is_counted(server: Server, stream: str) -> None:
    server.run(f"CREATE STREAM {stream}_C AS SELECT * FROM {stream};")
    with Producer(server.bootstrap) as producer:
        producer.send(stream, b"no json", key=b"\0\0\0\1")
        producer.send(stream, b'{"USER": "ann"}', key=b"\0\0\0\1")
    assert server.rows(f"SELECT * FROM {stream}_C EMIT CHANGES LIMIT 1;") == [[1, "ann", None]]
    wait_until(lambda: server.query(f"{stream}_C")["recordsSkipped"], seconds=60, what="the committed count")
    query = server.query(f"{stream}_C")
    assert (query["state"], query["recordsSkipped"]) == ("RUNNING", 1)


def test_a_query_that_fails_says_why_and_starts_again(server: Server, stream: str) -> None:
    server.run(f"CREATE STREAM {stream}_C AS SELECT * FROM {stream};")
    server.kill()
    with Admin(server.bootstrap) as admin:
        admin.delete_topics([stream])
        server.start()
        wait_until(lambda: server.query(f"{stream}_C")["state"] == "ERROR", seconds=60, what="the failure")
        assert stream in server.query(f"{stream}_C")["failure"]
    server.create_topic(stream, partitions=2)
    server.run(f"INSERT INTO {stream} VALUES (1, 'ann', 1);")
    assert server.rows(f"SELECT id FROM {stream}_C EMIT CHANGES LIMIT 1;") == [[1]]


def test_a_query_whose_topic_is_deleted_says_so_and_goes_on_with_a_new_one(server: Server, stream: str) -> None:
    server.run(
        f"CREATE STREAM {stream}_C AS SELECT * FROM {stream}; INSERT INTO {stream} VALUES (1, 'ann', 1);",
    )
    assert server.rows(f"SELECT id FROM {stream}_C EMIT CHANGES LIMIT 1;") == [[1]]
    with Admin(server.bootstrap) as admin:
        admin.delete_topics([stream])
        wait_until(lambda: server.query(f"{stream}_C")["state"] == "ERROR", seconds=30, what="the failure")
        assert f"topic '{stream}' does not exist" in server.query(f"{stream}_C")["failure"]
    server.create_topic(stream, partitions=2)
    server.run(f"INSERT INTO {stream} VALUES (2, 'ann', 1);")
    assert sorted(server.rows(f"SELECT id FROM {stream}_C EMIT CHANGES LIMIT 2;")) == [[1], [2]]


def test_a_query_whose_changelog_is_lost_fails_instead_of_restarting_its_totals(server: Server, stream: str) -> None:
    create = f"CREATE TABLE {stream}_T AS SELECT user, SUM(amount) AS total FROM {stream} GROUP BY user;"
    look_up = f"SELECT total FROM {stream}_T WHERE user = 'ann';"
    server.run(f"{create} INSERT INTO {stream} VALUES (1, 'ann', 100);")
    assert server.rows(f"SELECT total FROM {stream}_T EMIT CHANGES LIMIT 1;") == [[100]]
    with Admin(server.bootstrap) as admin:
        admin.delete_topics([topic for topic in topics(server) if stream in topic and topic.endswith("-changelog")])
    server.run(f"INSERT INTO {stream} VALUES (2, 'ann', 1);")
    wait_until(lambda: server.query(f"{stream}_T")["state"] == "ERROR", seconds=90, what="the failure")
    recovery = f"RECOMPUTE TABLE {stream}_T"
    assert recovery in server.query(f"{stream}_T")["failure"]
    with pytest.raises(Refused, match=r"503: query .* failed: changelog .* lost data"):
        server.rows(look_up)
    server.run(f"{recovery};")
    wait_until(lambda: "CATCHING_UP" not in str(server.run("SHOW QUERIES;")), seconds=60, what="the switch")
    wait_until(lambda: server.rows(look_up) == [[101]], seconds=60, what="the total, computed again")


def test_a_query_ends_with_its_client(server: Server, stream: str) -> None:
    def pushes() -> list[str]:
        return [one["id"] for one in server.run("SHOW QUERIES;")[0]["queries"] if one["queryType"] == "PUSH"]

    follow = {"sql": f"SELECT * FROM {stream} EMIT CHANGES;"}
    with server.open("/query-stream", follow) as response:
        query_id = json.loads(response.readline())["queryId"]
        assert pushes() == [query_id]
        # What is written after the header is seen.
        server.run(f"INSERT INTO {stream} VALUES (1, 'ann', 1);")
        assert json.loads(next(line for line in response if line.strip())) == [1, "ann", 1]
    wait_until(lambda: not pushes(), seconds=30, what="the query to end")

    with server.open("/query-stream", follow) as response:
        server.ask("/close-query", {"queryId": json.loads(response.readline())["queryId"]})
        assert [line for line in response if line.strip()] == []


@pytest.mark.parametrize("value_format", ["AVRO", "JSON_SR", "PROTOBUF"])
def test_rows_have_schemas_of_the_registry(server: Server, stream: str, value_format: str) -> None:
    server.run(
        f"CREATE STREAM {stream}_A WITH (VALUE_FORMAT='{value_format}') AS SELECT id, user FROM {stream};"
        f"CREATE TABLE {stream}_T WITH (VALUE_FORMAT='JSON') AS "
        f"SELECT user, COUNT(*) AS n FROM {stream}_A GROUP BY user;"
        f"INSERT INTO {stream} VALUES (1, 'ann', 1); INSERT INTO {stream}_A VALUES (2, 'ann');"
    )
    assert sorted(server.rows(f"SELECT * FROM {stream}_A EMIT CHANGES LIMIT 2;")) == [[1, "ann"], [2, "ann"]]
    look_up = f"SELECT n FROM {stream}_T WHERE user = 'ann';"
    wait_until(lambda: server.rows(look_up) == [[2]], seconds=60, what="both rows")


def test_a_join_finds_its_rows_in_a_backlog_of_several_fetches(server: Server, stream: str) -> None:
    server.run(
        f"CREATE TABLE {stream}_U (id INT PRIMARY KEY, name STRING) "
        f"WITH (KAFKA_TOPIC='{stream}_U', VALUE_FORMAT='JSON', PARTITIONS=2);"
    )
    keys, now_ms = [number.to_bytes(4, "big") for number in range(3_000)], time.time_ns() // 1_000_000
    with Producer(server.bootstrap) as producer:
        rows = [json.dumps({"name": "x" * 1_000}).encode()] * len(keys)
        producer.send_columns(f"{stream}_U", keys, rows, [now_ms] * len(keys), partition=0)
        # Of the same time: the table goes first.
        producer.send_columns(stream, keys[::100], [b"{}"] * 30, [now_ms] * 30, partition=0)
    server.run(
        f"CREATE STREAM {stream}_J AS SELECT s.id, LEN(name) AS length "
        f"FROM {stream} s LEFT JOIN {stream}_U u ON s.id = u.id;"
    )
    assert server.rows(f"SELECT length FROM {stream}_J EMIT CHANGES LIMIT 30;") == [[1_000]] * 30


def test_a_join_takes_topics_with_other_partition_counts(server: Server, stream: str) -> None:
    server.run(
        f"CREATE TABLE {stream}_U (id INT PRIMARY KEY, name STRING) "
        f"WITH (KAFKA_TOPIC='{stream}_U', VALUE_FORMAT='JSON', PARTITIONS=1);"
    )
    # A stream that is written anew for the join gets as many partitions as the table has.
    server.run(
        f"CREATE STREAM {stream}_J AS SELECT u.id, name FROM {stream} s JOIN {stream}_U u ON s.amount = u.id;"
        + "".join(f"INSERT INTO {stream}_U VALUES ({at}, 'n{at}');" for at in range(9))
    )
    # The join sees the table as it was at the time of each row.
    time.sleep(0.01)
    server.run("".join(f"INSERT INTO {stream} VALUES (1, 'x', {at});" for at in range(9)))
    found = server.rows(f"SELECT * FROM {stream}_J EMIT CHANGES LIMIT 9;")
    assert sorted(found) == [[at, f"n{at}"] for at in range(9)]


def test_a_push_query_over_history_joins_each_record_with_the_table_as_it_was(server: Server, stream: str) -> None:
    start_ms = time.time_ns() // 1_000_000 - 60_000  # Within the retention of the topics.
    server.run(
        f"CREATE TABLE {stream}_U (id INT PRIMARY KEY, v INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=3);"
        + "".join(f"INSERT INTO {stream}_U (ROWTIME, id, v) VALUES ({start_ms + at}, 1, {at});" for at in (1000, 3000))
        + "".join(
            f"INSERT INTO {stream} (ROWTIME, id, amount) VALUES ({start_ms + at}, 1, {at});" for at in (500, 2000, 3000)
        )
    )
    join = f"SELECT amount, v FROM {stream} s LEFT JOIN {stream}_U u ON s.id = u.id EMIT CHANGES"
    assert server.rows(f"{join} LIMIT 3;") == [[500, None], [2000, 1000], [3000, 3000]]
    with server.open("/query-stream", {"sql": f"{join} LIMIT 1;"}) as response:
        response.readline()
        server.run(f"INSERT INTO {stream} (id, amount) VALUES (1, 7);")
        assert [json.loads(line) for line in response if line.strip()] == [[7, 3000]]
    assert server.rows(f"SELECT amount FROM {stream} WHERE amount < 1000;") == [[500], [7]]


def test_a_query_starts_at_the_end_is_paused_and_resumes_in_its_replacement(server: Server, stream: str) -> None:
    def insert(amount: int) -> None:
        server.run(f"INSERT INTO {stream} VALUES (1, 'ann', {amount});")

    table = f"TABLE {stream}_T AS SELECT user, SUM(amount) AS total{{}} FROM {stream} GROUP BY user;"
    look_up = f"SELECT * FROM {stream}_T WHERE user = 'ann';"
    insert(100)
    server.run(f"SET 'auto.offset.reset' = 'latest'; CREATE {table.format('')}")
    insert(1)
    wait_until(lambda: server.rows(look_up), seconds=60, what="the first row")
    query_id = server.query(f"{stream}_T")["id"]
    server.run(f"PAUSE {query_id};")
    insert(2)
    assert server.rows(f"SELECT amount FROM {stream};") == [[100], [1], [2]]
    assert (server.rows(look_up), server.query(f"{stream}_T")["state"]) == ([["ann", 1]], "PAUSED")
    server.run(f"CREATE OR REPLACE {table.format(', -SUM(amount) AS debt')} RESUME {query_id};")
    wait_until(lambda: server.rows(look_up) == [["ann", 3, -3]], seconds=60, what="the row of the replacement")


def test_bad_records_and_failed_expressions_go_to_the_processing_log(server: Server, stream: str) -> None:
    server.run(f"CREATE STREAM {stream}_C AS SELECT id, 1 / amount AS share FROM {stream};")
    with Producer(server.bootstrap) as producer:
        producer.send(stream, b"no json", key=b"\0\0\0\1")
        producer.send(stream, b'{"AMOUNT": 0}', key=b"\0\0\0\1")
    skipped, failed = server.rows(
        "SELECT message->deserializationError->`topic`, message->recordProcessingError->errorMessage "
        f"FROM ksql_processing_log WHERE logger LIKE '%CSAS_{stream}_C%' EMIT CHANGES LIMIT 2;"
    )
    assert (skipped, failed[0]) == ([stream, None], None)
    assert "zero" in failed[1]


def test_a_restart_finds_the_state_without_the_changelog(server: Server, stream: str) -> None:
    server.run(
        f"TERMINATE ALL; CREATE TABLE {stream}_T AS SELECT user, SUM(amount) AS total FROM {stream} GROUP BY user;"
        f"INSERT INTO {stream} VALUES (1, 'ann', 3);"
    )
    scan = f"SELECT * FROM {stream}_T;"
    wait_until(lambda: server.rows(scan) == [["ann", 3]], seconds=60, what="the sum")
    assert server.stop() == 0
    try:
        empty_changelogs(server.bootstrap, containing=stream)
    finally:
        server.start()
    server.run(f"INSERT INTO {stream} VALUES (1, 'ann', 4);")
    wait_until(lambda: server.rows(scan) == [["ann", 7]], seconds=60, what="the sum to continue")


def test_each_server_answers_for_all_partitions_and_one_takes_over(server: Server, stream: str, tmp_path: Path) -> None:
    server.run(
        f"TERMINATE ALL; CREATE SOURCE TABLE {stream}_T (id INT PRIMARY KEY, amount INT) "
        f"WITH (KAFKA_TOPIC='{stream}', VALUE_FORMAT='JSON');"
        + "".join(f"INSERT INTO {stream} VALUES ({at}, 'ann', {at});" for at in range(8))
    )
    scan, rows, state = f"SELECT * FROM {stream}_T;", [[at, at] for at in range(8)], tmp_path / "state"
    own = f"*_{stream}_T_*"  # TERMINATE ALL leaves the source tables of earlier tests running.
    second = Server(server.bootstrap, server.registry, tmp_path / "stderr", "-c", f"ksql.streams.state.dir={state}")
    try:
        wait_until(lambda: list(state.glob(f"{own}/*/Source/*/data.mdb")), seconds=60, what="a partition to move")
        wait_until(lambda: sorted(second.rows(scan)) == rows, seconds=60, what="all rows")
        for asked in (server, second):
            assert [asked.rows(f"SELECT * FROM {stream}_T WHERE id = {at};")[0] for at in range(8)] == rows
        assert server.stop() == 0
        assert sorted(second.rows(scan)) == rows
        wait_until(lambda: list(state.glob(f"{own}/*/Source/lease")), seconds=60, what="the lease on all partitions")
        second.run(f"INSERT INTO {stream} VALUES (7, 'ann', 70);")
        lookup, rows[7] = f"SELECT * FROM {stream}_T WHERE id = {{}};", [7, 70]
        wait_until(lambda: second.rows(lookup.format(7)) == [rows[7]], seconds=60, what="the update")
        assert [second.rows(lookup.format(at)) for at in range(9)] == [*([row] for row in rows), []]
        second.run(f"DROP TABLE {stream}_T;")
        assert not list(state.glob(own))
    finally:
        second.stop()
        server.stop()
        server.start()
