"""SQL servers with an extension directory and a registry: user-defined functions, subjects, and the loss of a server.

They have a cluster of their own, because a server without the functions could not replay their statements.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any
from urllib.error import HTTPError

import pytest

from harness import clusters
from harness.processes import end, wait_until
from harness.sql_server import Refused, Server, start_service
from harness.started import ask
from ottla.client import KafkaError
from ottla.client.sync import Admin, Producer

pytestmark = pytest.mark.timeout(240)

FUNCTIONS = """
from collections.abc import Iterator
from ottla.sql.udf import udaf, udf, udtf

@udf
def shout(word: str) -> str:
    return word.upper() + "!"

@udtf
def words(text: str) -> Iterator[str]:
    yield from text.split()

@udaf
class Longest:
    def initial(self) -> str:
        return ""

    def add(self, state: str, word: str) -> str:
        return max(state, word, key=len)

    def merge(self, earlier: str, later: str) -> str:
        return max(earlier, later, key=len)
"""
Start = Callable[[], Server]


@pytest.fixture(scope="module")
def start(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Start]:
    """A function that starts one more server."""
    home = tmp_path_factory.mktemp("sql")
    (home / "ext").mkdir()
    (home / "ext" / "functions.py").write_text(FUNCTIONS)
    node = clusters.make_node(cluster_kind, home / "data")
    node.start()
    registry, url = start_service("registry", home / "registry.log", "-b", node.bootstrap)
    servers: list[Server] = []

    def start_server() -> Server:
        state = home / f"server-{len(servers)}"
        options = ["-c", f"ksql.extension.dir={home / 'ext'}", "-c", f"ksql.streams.state.dir={state}"]
        options += ["-X", "session.timeout.ms=6000", "-X", "heartbeat.interval.ms=300"]
        servers.append(Server(node.bootstrap, url, state.with_suffix(".log"), *options))
        return servers[-1]

    yield start_server
    for server in servers:
        server.stop()
    end(registry)
    node.stop()


@pytest.fixture(scope="module")
def server(start: Start) -> Server:
    return start()


def test_user_defined_functions_run_in_each_kind_of_statement(server: Server) -> None:
    server.run(
        "CREATE STREAM lines (id INT KEY, text STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);"
        "INSERT INTO lines VALUES (1, 'a longer ' + SHOUT('one'));"
        "CREATE STREAM split AS SELECT id, WORDS(text) AS word FROM lines;"
        "CREATE TABLE longest AS SELECT id, LONGEST(word) AS word FROM split GROUP BY id;"
    )
    assert server.rows("SELECT SHOUT(word) FROM split EMIT CHANGES LIMIT 3;") == [["A!"], ["LONGER!"], ["ONE!!"]]
    pull = "SELECT SHOUT(word) FROM longest WHERE id = 1;"
    wait_until(lambda: server.rows(pull) == [["LONGER!"]], seconds=60, what="the aggregate")
    server.run("TERMINATE ALL;")


def test_a_subject_is_deleted_with_its_topic_and_registered_again(server: Server) -> None:
    create = "CREATE STREAM typed (id INT KEY, v INT) WITH (FORMAT='AVRO', PARTITIONS=1);"
    server.run(f"{create} INSERT INTO typed VALUES (1, 1); DROP STREAM typed;")
    assert ask(f"{server.registry}/subjects") == ["TYPED-key", "TYPED-value"]
    server.run(f"{create} DROP STREAM typed DELETE TOPIC;")
    assert ask(f"{server.registry}/subjects") == []
    deleted_id = ask(f"{server.registry}/subjects/TYPED-value/versions/1?deleted=true")["id"]
    ask(f"{server.registry}/subjects/TYPED-value?permanent=true", method="DELETE")
    with pytest.raises(HTTPError, match="404") as missing:
        ask(f"{server.registry}/schemas/ids/{deleted_id}")
    missing.value.close()
    server.run(f"{create} INSERT INTO typed VALUES (2, 2);")
    assert server.rows("SELECT * FROM typed;") == [[2, 2]]


def test_names_that_avro_cannot_hold_are_rejected_before_a_schema_is_registered(server: Server) -> None:
    with pytest.raises(Refused, match="AVRO cannot hold the columns of SPACED"):
        server.run("CREATE STREAM spaced (`a b` INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1);")


def test_a_timestamp_in_microseconds_ends_no_query(server: Server) -> None:
    server.run("CREATE SOURCE TABLE far (k STRING PRIMARY KEY, ts TIMESTAMP) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);")
    with Producer(server.bootstrap) as producer:
        producer.send("FAR", b'{"ts": 1700000000000000}', key=b"k")
    rows = [["k", "+55840-11-08T22:13:20.000"]]
    assert server.rows("SELECT * FROM far EMIT CHANGES LIMIT 1;") == rows
    wait_until(lambda: server.rows("SELECT * FROM far;") == rows, seconds=60, what="the row")
    server.run("DROP TABLE far;")


def test_a_terminated_query_leaves_nothing_although_a_killed_server_is_in_its_group(
    server: Server, start: Start
) -> None:
    other = start()
    server.run(
        "CREATE STREAM visits (id INT KEY, page STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);"
        "CREATE TABLE views AS SELECT page, COUNT(*) FROM visits GROUP BY page;"
    )
    query_id = server.query("views")["id"]
    group = f"_confluent-ksql-default_query_{query_id}"
    with Admin(server.bootstrap) as admin:

        def leftovers() -> list[str]:
            names = [topic.name for topic in admin.list_topics()] + [found.group_id for found in admin.list_groups()]
            return [name for name in names if name.startswith(group)]

        wait_until(lambda: _owners(admin, group) == 2, seconds=60, what="each server to own a partition")
        other.kill()  # It stays a member until its session ends, so the group cannot be deleted yet.
        server.run(f"TERMINATE {query_id};")
        wait_until(lambda: not leftovers(), seconds=60, what="the deletion of the group and the topics")


def test_a_standby_answers_for_a_killed_server_until_it_takes_over(server: Server, start: Start) -> None:
    def scan(*, standby_reads: bool) -> list[list[Any]] | None:
        try:
            properties = {"ksql.query.pull.enable.standby.reads": str(standby_reads)}
            return sorted(server.rows("SELECT * FROM totals;", properties))
        except Refused as refusal:
            if refusal.body["error_code"] != 50302:
                raise
            return None

    other = start()
    server.run(
        "CREATE STREAM amounts (id INT KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);"
        "CREATE TABLE totals AS SELECT id, SUM(n) FROM amounts GROUP BY id;"
        + "".join(f"INSERT INTO amounts VALUES ({number}, {number});" for number in range(8)),
        {"num.standby.replicas": "1"},
    )
    rows = [[number, number] for number in range(8)]
    with Admin(server.bootstrap) as admin:
        group = f"_confluent-ksql-default_query_{server.query('totals')['id']}"
        wait_until(lambda: _owners(admin, group) == 2, seconds=60, what="each server to own a partition")
        wait_until(lambda: scan(standby_reads=False) == rows, seconds=60, what="all rows")
        other.kill()
        wait_until(lambda: scan(standby_reads=True) == rows, seconds=60, what="the standby's rows")
        assert _owners(admin, group) == 2, "the killed server must still own its partition"
    server.run("".join(f"INSERT INTO amounts VALUES ({number}, {-number});" for number in range(8)))
    zeros = [[number, 0] for number in range(8)]
    wait_until(lambda: scan(standby_reads=False) == zeros, seconds=60, what="the takeover")


def _owners(admin: Admin, group: str) -> int:
    described = admin.describe_groups([group])[group]
    return 0 if isinstance(described, KafkaError) else sum(bool(member.assignment) for member in described.members)
