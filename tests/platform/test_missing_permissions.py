"""A user without an ACL on a topic is told so, and never that the topic is missing.

Brokers leave such a topic out of their lists, and refuse a request for its name. `ann` may use the names that start
with `a.`; the topics that start with `b.` exist, but are another team's.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.connect_workers import ConnectWorker, connect_cluster
from harness.credentials import jaas
from harness.processes import wait_until
from harness.secured import BROKER_COUNTS, SecuredCluster
from harness.sql_server import Refused, Server
from harness.streams import run, until
from ottla.cli.main import run as run_command
from ottla.client import Acl, AclFilter, AuthorizationError
from ottla.client.sync import Admin, Consumer, Producer
from ottla.streams import App, TopologyError

pytestmark = [pytest.mark.apache, pytest.mark.timeout(240)]

LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.jaas.config": jaas("PLAIN", username="ann", password="ann"),
}
HIDDEN = "b.pay"
ACLS = [
    *(Acl(kind, "a.", "User:ann", "all", pattern_type="prefixed") for kind in ("topic", "group", "transactional_id")),
    *(
        Acl(kind, "_confluent-ksql-", "User:ann", "all", pattern_type="prefixed")
        for kind in ("topic", "group", "transactional_id")
    ),
    Acl("topic", "default_ksql_processing_log", "User:ann", "all"),
    Acl("topic", "b.described", "User:ann", "describe"),
    Acl("cluster", "kafka-cluster", "User:ann", "describe"),
]


class Teams:
    """The cluster, as its administrator sees it."""

    def __init__(self, admin: Admin, cluster: SecuredCluster) -> None:
        self.admin = admin
        self.cluster = cluster
        self.bootstrap = cluster.bootstrap
        self.for_users = cluster.for_users
        self.ann = {"bootstrap.servers": self.for_users, **LOGIN}

    def create(self, *topics: str) -> None:
        """Create topics with one record each."""
        with Producer(self.bootstrap) as producer:
            for topic in topics:
                self.admin.create_topic(topic, partitions=1)
                producer.send(topic, b'{"v": 1}', key=b"k")

    def grant(self, *acls: Acl) -> None:
        assert set(self.admin.create_acls(acls).values()) == {None}
        wait_until(lambda: set(acls) <= set(self.admin.describe_acls()), seconds=60, what="the new ACLs")
        self.cluster.wait_for_acls()

    @contextmanager
    def lending(self, topic: str) -> Iterator[None]:
        """Create a topic, which `ann` may use until the end of the block."""
        self.create(topic)
        self.grant(Acl("topic", topic, "User:ann", "all"))
        yield
        self.admin.delete_acls([AclFilter("topic", topic)])


@pytest.fixture(scope="module", params=BROKER_COUNTS)
def teams(
    request: pytest.FixtureRequest, cluster_kind: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Teams]:
    cluster = SecuredCluster(cluster_kind, tmp_path_factory.mktemp("teams"), ["ann"], request.param)
    with cluster.running(), Admin(cluster.bootstrap) as admin:
        teams = Teams(admin, cluster)
        teams.grant(*ACLS)
        teams.create("a.own", HIDDEN, "b.described")
        yield teams


def assert_denial(message: str, topic: str = HIDDEN) -> None:
    assert "authoriz" in message.lower(), message
    assert topic in message


# The client


def test_the_admin_client_tells_a_missing_topic_from_a_denied_one(teams: Teams) -> None:
    with Admin.from_config(teams.ann) as admin:
        assert HIDDEN not in [topic.name for topic in admin.list_topics()]
        assert list(admin.find_topics(["a.missing", "a.own", "a.no such name"])) == ["a.own"]
        assert admin.find_topics([]) == {}
        with pytest.raises(AuthorizationError, match=HIDDEN):
            admin.find_topics(["a.missing", "a.own", HIDDEN])


@pytest.mark.parametrize("protocol", [None, "classic", "consumer"])
def test_a_consumer_does_not_wait_for_a_denied_topic(teams: Teams, protocol: str | None) -> None:
    group = {"group.id": f"a.{protocol}", "group.protocol": protocol} if protocol else {}

    def consume() -> None:
        with Consumer.from_config(teams.ann | group, topics=[HIDDEN]) as consumer:
            consumer.poll(60)

    with pytest.raises(AuthorizationError):
        consume()


# Commands


@pytest.mark.parametrize(
    "line",
    [
        f"topic describe {HIDDEN}",
        f"offsets {HIDDEN}",
        f"partition list --topic {HIDDEN}",
        f"partition list --topic {HIDDEN}:0",
        f"partition elect --topic {HIDDEN} --dry-run",
        f"partition balance --topic {HIDDEN} --dry-run",
        f"partition move --topic {HIDDEN} --to 1 --dry-run",
        f"streams reset a.app --input-topic {HIDDEN} --dry-run",
        f"streams reset a.app --internal-topic {HIDDEN} --dry-run",
    ],
)
def test_a_command_reports_the_permission(teams: Teams, line: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command([*line.split(), *(f"-X{key}={value}" for key, value in teams.ann.items())]) == 1
    assert_denial(capsys.readouterr().err)


# Connectors


@pytest.fixture(scope="module")
def worker(teams: Teams, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConnectWorker]:
    settings = {f"{client}.{key}": value for client in ("consumer", "admin") for key, value in teams.ann.items()}
    settings |= {"key.converter": "StringConverter", "value.converter": "StringConverter"}
    with connect_cluster(teams.bootstrap, tmp_path_factory.mktemp("connect"), "workers", settings) as start:
        yield start()


def create_sink(worker: ConnectWorker, file: Path, settings: dict[str, str]) -> str:
    name = file.parent.name
    config = {"connector.class": "FileStreamSink", "file": str(file), "consumer.override.group.id": f"a.{name}"}
    status, body = worker.ask("PUT", f"/connectors/{name}/config", config | settings)
    assert status == 201, body
    return name


def reported(worker: ConnectWorker, name: str) -> tuple[str, str]:
    """Wait until the task of a connector reports something. Return its state and the report."""

    def tasks() -> list[Any]:
        return [task for task in worker.ask("GET", f"/connectors/{name}/status")[1].get("tasks", ()) if "trace" in task]

    wait_until(tasks, seconds=60, what="a report of the task")
    task = tasks()[0]
    worker.ask("DELETE", f"/connectors/{name}")
    return task["state"], task["trace"]


@pytest.mark.parametrize(
    ("settings", "denied"),
    [
        ({"topics": HIDDEN}, HIDDEN),
        ({"topics": f"a.own,a.missing,{HIDDEN}"}, HIDDEN),
        ({"topics": "b.described"}, "b.described"),
        ({"topics": "a.own", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": HIDDEN}, HIDDEN),
    ],
    ids=["only", "among others", "without Read", "dead letters"],
)
def test_a_sink_fails(worker: ConnectWorker, tmp_path: Path, settings: dict[str, str], denied: str) -> None:
    state, trace = reported(worker, create_sink(worker, tmp_path / "out", settings))
    assert_denial(trace, denied)
    assert state == "FAILED"


def test_a_sink_waits_for_a_missing_topic_that_it_may_read(worker: ConnectWorker, tmp_path: Path) -> None:
    state, trace = reported(worker, create_sink(worker, tmp_path / "out", {"topics": "a.missing"}))
    assert state == "RUNNING"
    assert "no topic exists for a.missing" in trace


def test_a_sink_with_a_pattern_says_which_topics_can_match(worker: ConnectWorker, tmp_path: Path) -> None:
    state, trace = reported(worker, create_sink(worker, tmp_path / "out", {"topics.regex": r"b\.p.*"}))
    assert state == "RUNNING"
    assert "only topics that the user may describe" in trace


def test_a_sink_with_a_pattern_fails_when_it_loses_a_topic(teams: Teams, worker: ConnectWorker, tmp_path: Path) -> None:
    file = tmp_path / "out"
    with teams.lending("b.sunk"):
        name = create_sink(worker, file, {"topics.regex": r"b\.sun."})
        wait_until(lambda: file.exists() and file.read_text(), seconds=60, what="the record")
    state, trace = reported(worker, name)
    assert_denial(trace, "b.sunk")
    assert state == "FAILED"


@pytest.mark.parametrize(
    ("name", "topics", "expected"),
    [
        ("named", r"a.own,b\.pay", f"topic {HIDDEN!r}: not authorized"),
        ("matched", "b.p.*", "only topics that the user may describe"),
    ],
)
def test_a_mirror_reports_the_permission(
    teams: Teams, worker: ConnectWorker, name: str, topics: str, expected: str
) -> None:
    config = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.alias": f"a.{name}",
        "topics": topics,
        "emit.offset-syncs.enabled": "false",
        "sync.topic.acls.enabled": "false",
        **{f"source.cluster.{key}": value for key, value in teams.ann.items()},
    }
    assert worker.ask("PUT", f"/connectors/{name}/config", config)[0] == 201
    state, trace = reported(worker, name)
    assert expected in trace
    assert state == "RUNNING"


def test_a_mirror_of_offsets_fails_without_its_syncs(teams: Teams, worker: ConnectWorker) -> None:
    config = {
        "connector.class": "MirrorCheckpointConnector",
        "source.cluster.alias": "a.offsets",
        **{f"source.cluster.{key}": value for key, value in teams.ann.items()},
    }
    assert worker.ask("PUT", "/connectors/offsets/config", config)[0] == 201
    state, trace = reported(worker, "offsets")
    assert_denial(trace, "mm2-offset-syncs")
    assert state == "FAILED"


def test_a_dry_run_of_a_sink_fails(teams: Teams, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config = {"name": "dry", "connector.class": "FileStreamSink", "file": str(tmp_path / "out"), "topics": HIDDEN}
    (file := tmp_path / "sink.json").write_text(json.dumps(config))
    options = [f"-X{key}={value}" for key, value in teams.ann.items()]
    assert run_command(["connect", "run", str(file), "--dry-run", *options]) == 1
    assert_denial(capsys.readouterr().err)


# Streams applications


def application(teams: Teams, name: str, **options: Any) -> App:
    config = {**LOGIN, "metadata.max.age.ms": 200, "heartbeat.interval.ms": 200}
    return App(name, teams.for_users, config=config, **options)


def run_to_its_end(app: App) -> None:
    async def main() -> None:
        async with app.running() as instance:
            await instance.wait()

    run(main())


@pytest.mark.parametrize(
    "build",
    [
        lambda app: app.stream(HIDDEN).to("a.out"),
        lambda app: (app.stream("a.missing").to("a.out"), app.table(HIDDEN, name="pay")),
        lambda app: (app.stream("a.own").to("a.out"), app.global_table(HIDDEN, name="pay")),
        lambda app: app.stream("a.own").to(HIDDEN),
    ],
    ids=["stream", "table", "global table", "output"],
)
def test_an_application_ends(teams: Teams, build: Callable[[App], object]) -> None:
    app = application(teams, "a.denied")
    build(app)
    with pytest.raises(AuthorizationError, match=HIDDEN):
        run_to_its_end(app)


def test_an_application_with_a_pattern_says_which_topics_can_match(teams: Teams) -> None:
    app = application(teams, "a.pattern")
    app.stream(pattern=r"b\.p.*").to("a.out")
    with pytest.raises(TopologyError, match="only topics that the user may describe"):
        run_to_its_end(app)


@pytest.mark.parametrize("kind", ["name", "pattern"])
def test_an_application_ends_when_it_loses_a_topic(teams: Teams, kind: str) -> None:
    topic, seen = f"b.by-{kind}", []
    app = application(teams, f"a.by-{kind}")
    (app.stream(topic) if kind == "name" else app.stream(pattern=f"a.own|{topic}")).peek(seen.append).to("a.out")

    async def main() -> None:
        with teams.lending(topic):
            running = asyncio.ensure_future(until_the_end())
            await until(lambda: len(seen) == (1 if kind == "name" else 2))
        await running

    async def until_the_end() -> None:
        async with app.running() as instance:
            await instance.wait()

    with pytest.raises(AuthorizationError):
        run(main())


# SQL, on a server whose own user is `ann`


@pytest.fixture(scope="module")
def sql(teams: Teams, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    options = [f"-X{key}={value}" for key, value in LOGIN.items()]
    server = Server(teams.for_users, None, tmp_path_factory.mktemp("sql") / "log", *options)
    try:
        with teams.lending("b.lent"):
            server.run("CREATE STREAM lent (v INT) WITH (KAFKA_TOPIC='b.lent', VALUE_FORMAT='JSON');")
            server.run("CREATE STREAM copied WITH (KAFKA_TOPIC='a.copied') AS SELECT * FROM lent;")
        wait_until(lambda: server.query("copied")["state"] == "ERROR", seconds=60, what="the query to fail")
        yield server
    finally:
        server.kill()


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE STREAM again (v INT) WITH (KAFKA_TOPIC='b.lent', VALUE_FORMAT='JSON');",
        "CREATE STREAM more WITH (KAFKA_TOPIC='a.more') AS SELECT * FROM lent;",
        "INSERT INTO lent VALUES (2);",
        "ASSERT TOPIC 'b.lent';",
        "ASSERT NOT EXISTS TOPIC 'b.lent';",
        "SELECT * FROM lent EMIT CHANGES;",
        "SELECT * FROM lent;",
        "SELECT * FROM TOPIC 'b.lent';",
        "PRINT 'b.lent';",
    ],
)
def test_a_statement_reports_the_permission(sql: Server, statement: str) -> None:
    path = "/query" if statement.startswith(("SELECT", "PRINT")) else "/ksql"
    with pytest.raises(Refused) as refusal:
        sql.ask(path, {"ksql": statement})
    assert_denial(str(refusal.value), "b.lent")


def test_a_persistent_query_reports_the_permission_after_a_restart(sql: Server) -> None:
    sql.stop()
    sql.start()

    def errors() -> list[Any]:
        (explained,) = sql.run(f"EXPLAIN {sql.query('copied')['id']};")
        return list(explained["queryDescription"]["queryErrors"])

    wait_until(errors, seconds=60, what="the query to fail")
    assert_denial(errors()[0]["errorMessage"], "b.lent")
