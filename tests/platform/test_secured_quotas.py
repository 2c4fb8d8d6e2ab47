"""The quotas of users apply to the work that the services do for them, and no user can stall another.

Under the default quota, each record costs its user 100 s. So the tests assert which work waits, and never for how long.
"""

from __future__ import annotations

import asyncio
import json
import shlex
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from click.testing import CliRunner

from harness.clusters import make_node
from harness.credentials import Authority, jaas
from harness.http_stub import Reply as StubReply
from harness.http_stub import Request, http_stub
from harness.processes import free_port, wait_until
from harness.secured import SecuredNode
from harness.secured_services import SCHEMA, Reply, User, on_cluster, on_topics
from harness.services import serving
from harness.started import started
from ottla.cli.commands import quota
from ottla.client import Admin as AsyncAdmin
from ottla.client.sync import Admin, Producer
from ottla.config.local_security import client_settings
from ottla.operations.acls import create_acls
from ottla.runtime.http_client import basic_auth
from ottla.security.acls.model import Operation

USERS = ("selector", "copier", "printer", "inserter", "streamer", "puller", "sinker", "sourcer", "greedy", "other")
ACLS = [
    *(acl for name in USERS for acl in on_topics(name, "t-", Operation.READ, Operation.WRITE, Operation.CREATE)),
    *(on_cluster(name, Operation.ALTER) for name in ("sinker", "sourcer")),
]
ROWS = 20
NOTE = "x" * 20_000
RATES = {"consumer_byte_rate": 200, "producer_byte_rate": 200}
DEFAULT_USER = (("user", None),)
SETUP = """
    CREATE STREAM notes (note STRING) WITH (KAFKA_TOPIC='t-notes', VALUE_FORMAT='JSON', PARTITIONS=1);
    CREATE STREAM inserted (note STRING) WITH (KAFKA_TOPIC='t-inserted', VALUE_FORMAT='JSON', PARTITIONS=1);
    CREATE SOURCE TABLE latest (id INT PRIMARY KEY, note STRING)
        WITH (KAFKA_TOPIC='t-latest', VALUE_FORMAT='JSON', PARTITIONS=1);
"""
QUERY_LIMIT = "ksql.query.persistent.active.limit"
THREADS_MAX = 32
"""The size of asyncio's default executor on the largest machines."""
LOOKUP = "SELECT * FROM latest WHERE id = 1;"
INSERT = f"INSERT INTO inserted VALUES ('{NOTE}');"


class Platform(NamedTuple):
    """A user's password is its name. ``client`` has the settings of a super user."""

    urls: dict[str, str]
    ca_file: str
    client: dict[str, str]

    def ask(self, name: str, service: str, path: str, body: Any = None) -> Reply:
        return User.with_password(self.ca_file, name, name).ask(self.urls[service], path, body)

    def sql(self, name: str, text: str) -> Reply:
        return User.with_password(self.ca_file, name, name).sql(self.urls["sql"], text)

    def health(self, service: str) -> Any:
        login = basic_auth(self.client["sasl.username"], self.client["sasl.password"])
        return User(self.ca_file, login).ask(self.urls[service], "/ottla/health").json

    def set_quotas(self, entity: Any, values: dict[str, Any]) -> None:
        with Admin.from_config(self.client) as admin:
            assert not any(admin.alter_quotas({entity: values}).values())

    def prepare(self) -> None:
        """Create the streams and their records, each in a batch of its own."""
        wait_until(lambda: self.sql("other", SETUP).status == 200, seconds=60, what="the users", pause=0.2)
        value = json.dumps({"note": NOTE}).encode()
        with Producer.from_config(self.client) as producer:
            producer.send("t-latest", value, key=(1).to_bytes(4))
            for _ in range(ROWS):
                producer.send("t-notes", value)
                producer.flush()
        wait_until(lambda: NOTE in self.sql("other", LOOKUP).text, seconds=120, what="the table", pause=0.2)

    def count(self, topic: str) -> int:
        """Return the end offset of a topic, which includes transaction markers."""
        with Admin.from_config(self.client) as admin:
            found = [described for described in admin.list_topics() if described.name == topic]
            return sum(end for described in found for _, end in admin.offsets(described).values())


class SlowRegistry:
    """The schema registry of the SQL server. It has no subject, and responds for `t-slow-*` only when released."""

    def __init__(self) -> None:
        self.released = threading.Event()
        self.targets: list[str] = []

    def respond(self, request: Request) -> StubReply:
        self.targets.append(request.target)
        if "/t-slow-" in request.target:
            self.released.wait()
        return StubReply(404, {"error_code": 40401, "message": "Subject not found."})

    def wait_for(self, topic: str) -> None:
        def is_asked() -> bool:
            return any(f"/{topic}-value/" in target for target in self.targets)

        wait_until(is_asked, seconds=60, what=f"the request for the schema of {topic}")


@pytest.fixture(scope="module")
def slow_registry() -> SlowRegistry:
    return SlowRegistry()


@pytest.fixture(scope="module", params=["embedded", pytest.param("three", marks=pytest.mark.soak), "standalone"])
def platform(
    request: pytest.FixtureRequest, slow_registry: SlowRegistry, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Platform]:
    directory = tmp_path_factory.mktemp("quotas")
    with http_stub(slow_registry.respond) as stub, pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("XDG_CONFIG_HOME", str(directory / "config"))
        sql_options = [
            *("-c", f"ksql.schema.registry.url={stub.url}"),
            *("-c", "ksql.schema.registry.timeout=600"),
            *("-c", f"{QUERY_LIMIT}=6"),
        ]
        if request.param == "standalone":
            yield from _standalone(request.getfixturevalue("cluster_kind"), directory, sql_options)
        else:
            yield from _embedded(directory, [*sql_options, *(["--brokers", "3"] if request.param == "three" else [])])


def test_a_default_quota_slows_only_the_work_of_its_user(platform: Platform, tmp_path: Path) -> None:
    """Each user starts one kind of work, which waits for its quota, and ends exactly when the quota is removed."""
    platform.set_quotas(DEFAULT_USER, RATES)
    _check_explanation(platform)
    _check_pacing(platform, tmp_path / "sink.txt")


def test_a_team_that_waits_and_takes_its_whole_share_stalls_no_other(
    platform: Platform, slow_registry: SlowRegistry
) -> None:
    _take_share_of_queries(platform, "greedy")
    inferring = "CREATE STREAM inferred WITH (KAFKA_TOPIC='t-slow-in', VALUE_FORMAT='AVRO');"
    registering = "CREATE STREAM declared (v INT) WITH (KAFKA_TOPIC='t-slow-out', VALUE_FORMAT='AVRO', PARTITIONS=1);"
    slow_registry.released.clear()
    slow_registry.targets.clear()
    with ThreadPoolExecutor(THREADS_MAX + 1) as threads:
        try:
            declared = threads.submit(platform.sql, "greedy", registering)
            slow_registry.wait_for("t-slow-out")
            inferred = [threads.submit(platform.sql, "greedy", inferring) for _ in range(THREADS_MAX)]
            slow_registry.wait_for("t-slow-in")

            assert platform.sql("other", "CREATE STREAM own WITH (KAFKA_TOPIC='t-own') AS SELECT * FROM notes;").json
            assert NOTE in platform.sql("other", "SELECT * FROM own EMIT CHANGES LIMIT 1;").text
            assert NOTE in platform.sql("other", "SELECT * FROM TOPIC 't-notes' LIMIT 1;").text
            assert platform.ask("other", "registry", "/subjects/t-own-value/versions", SCHEMA).json["id"]
            assert platform.sql("other", "DROP STREAM own;").json
            assert not [future for future in (declared, *inferred) if future.done()]
        finally:
            slow_registry.released.set()
        assert declared.result().json
        assert all("the registry has no subject" in future.result().text for future in inferred)


def _take_share_of_queries(platform: Platform, name: str) -> None:
    """Start persistent queries until one is refused."""
    for number in range(4):
        reply = platform.sql(name, f"CREATE STREAM c{number} WITH (KAFKA_TOPIC='t-c{number}') AS SELECT * FROM notes;")
        if reply.status != 200:
            break
    assert f"the rest of the 6 that {QUERY_LIMIT} allows is kept for other users" in reply.text


def _embedded(directory: Path, options: list[str]) -> Iterator[Platform]:
    options += ["--secure", "--services", "registry,connect,sql", "-c", "group.initial.rebalance.delay.ms=0"]
    with started(directory, *options, lines=4) as (_, urls):
        ca_file, password = str(directory / "data/ca.pem"), (directory / "data/admin.password").read_text().strip()
        client = {"bootstrap.servers": urls["bootstrap"], **client_settings("admin", password, ca_file)}
        with Admin.from_config(client) as admin:
            assert not any(admin.alter_users({(name, "SCRAM-SHA-512"): name for name in USERS}).values())
        asyncio.run(_grant(client))
        platform = Platform(urls, ca_file, client)
        platform.prepare()
        yield platform


def _standalone(cluster_kind: str, directory: Path, sql_options: list[str]) -> Iterator[Platform]:
    config = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
    node = make_node(cluster_kind, directory / "data", config=config | {"group.initial.rebalance.delay.ms": "0"})
    secured = SecuredNode(node, ("service", *USERS), controller_port=free_port())
    node.config["super.users"] += ";User:service"
    bootstrap = f"127.0.0.1:{secured.ports['USERS']}"
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    own = {"sasl.jaas.config": jaas("PLAIN", username="service", password="service")}
    file = directory / "service.properties"
    settings = login | own | {"ottla.services.authentication": "basic"}
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    with ExitStack() as stack:
        node.start()
        stack.callback(node.stop)
        secured.grant(*ACLS)
        urls = {
            name: stack.enter_context(serving(name, bootstrap, directory, "--config", str(file), *options)).url
            for name, options in (("registry", []), ("connect", []), ("sql", sql_options))
        }
        client = {"bootstrap.servers": bootstrap, **login, "sasl.username": "service", "sasl.password": "service"}
        platform = Platform(urls, Authority(directory / "tls").file("ca.pem"), client)
        platform.prepare()
        _follow_quota_warning(platform)
        yield platform


def _follow_quota_warning(platform: Platform) -> None:
    """Standalone services name the quota that they need."""
    platform.set_quotas(DEFAULT_USER, dict.fromkeys(RATES, 10**9))
    for name in ("connect", "sql"):
        wait_until(lambda name=name: platform.health(name)["quota_warnings"], seconds=60, what="a warning", pause=0.2)
    (warning,) = platform.health("sql")["quota_warnings"]
    command = shlex.split(warning.split("`")[1])
    assert command[:5] == ["ottla", "quota", "set", "--user", "service"]
    remedy = {key: int(value) for key, value in (word.split("=") for word in command[5:])}
    platform.set_quotas((("user", "service"),), remedy)


async def _grant(client: dict[str, str]) -> None:
    async with AsyncAdmin.from_config(client) as admin:
        await create_acls(admin, ACLS)


def _check_explanation(platform: Platform) -> None:
    """`ottla quota explain` shows the defaults for every user but `node`, that of embedded services."""

    def explained(user: str) -> list[str]:
        settings = [f"-X{key}={value}" for key, value in platform.client.items()]
        result = CliRunner().invoke(quota.command, ["explain", user, "any", "-o", "json", *settings])
        return [row["key"] for row in json.loads(result.stdout)]

    wait_until(lambda: explained("other") == list(RATES), seconds=60, what="the quotas", pause=0.2)
    assert explained("node") == ([] if platform.client["sasl.username"] == "admin" else list(RATES))


def _check_pacing(platform: Platform, sink_file: Path) -> None:
    _check_requests(platform)
    with ThreadPoolExecutor() as threads:
        try:
            selected = threads.submit(platform.sql, "selector", "SELECT * FROM notes;")
            printed = threads.submit(platform.sql, "printer", f"PRINT 't-notes' FROM BEGINNING LIMIT {ROWS};")
            lines = [{"target": "inserted"}, *[{"note": NOTE}] * ROWS]
            body = "\n".join(map(json.dumps, lines)).encode()
            streamed = threads.submit(platform.ask, "streamer", "sql", "/inserts-stream", body)
            _start_jobs(platform, sink_file)
            _wait_for_statuses(platform)
            assert platform.ask("other", "registry", "/subjects/t-other-value/versions", SCHEMA).json["id"]
            assert platform.sql(
                "other", "CREATE STREAM again (note STRING) WITH (KAFKA_TOPIC='t-notes', VALUE_FORMAT='JSON');"
            ).json
            assert platform.health("sql")["quota_warnings"] == platform.health("connect")["quota_warnings"] == []
            assert not [future for future in (selected, printed, streamed) if future.done()]
            assert max(platform.count("t-copy"), platform.count("t-inserted"), _notes_in(sink_file)) < ROWS
        finally:
            platform.set_quotas(DEFAULT_USER, dict.fromkeys(RATES))
        assert selected.result().text.count(NOTE) == printed.result().text.count(NOTE) == ROWS
        assert streamed.result().text.count('"ok"') == ROWS
    wait_until(lambda: _notes_in(sink_file) == ROWS, seconds=120, what="the sink's records", pause=0.2)
    copies = platform.sql("other", f"SELECT * FROM copy EMIT CHANGES LIMIT {ROWS};")
    assert copies.text.count(NOTE) == ROWS


def _check_requests(platform: Platform) -> None:
    """A request that would wait for longer than its client is refused."""
    for name, text, key in (("puller", LOOKUP, "consumer_byte_rate"), ("inserter", INSERT, "producer_byte_rate")):

        def is_refused(name: str = name, text: str = text) -> bool:
            return platform.sql(name, text).status == 429

        wait_until(is_refused, seconds=60, what=f"the quota of {name}", pause=0.5)
        assert f"throttled by the {key} of user {name}, 200 bytes/s: retry in" in platform.sql(name, text).text


def _start_jobs(platform: Platform, sink_file: Path) -> None:
    assert platform.sql("copier", "CREATE STREAM copy WITH (KAFKA_TOPIC='t-copy') AS SELECT * FROM notes;").json
    converters = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
    connectors = {
        "sinker": {"connector.class": "FileStreamSink", "topics": "t-notes", "file": str(sink_file)},
        "sourcer": {
            "connector.class": "DatagenConnector",
            "kafka.topic": "t-users",
            "quickstart": "users",
            "max.interval": "5",
        },
    }
    for name, config in connectors.items():
        created = platform.ask(name, "connect", "/connectors", {"name": name, "config": config | converters})
        assert created.status == 201, created


def _wait_for_statuses(platform: Platform) -> None:
    def statuses() -> list[str]:
        queries = [platform.sql(name, "SHOW QUERIES;") for name in ("selector", "copier")]
        connectors = [platform.ask(name, "connect", f"/connectors/{name}/status") for name in ("sinker", "sourcer")]
        return [reply.text for reply in (*queries, *connectors)]

    def all_throttled() -> bool:
        names = ("selector", "copier", "sinker", "sourcer")
        return all(f"_byte_rate of user {name}, 200" in text for name, text in zip(names, statuses(), strict=True))

    wait_until(all_throttled, seconds=90, what="the quotas in the statuses", pause=0.5)


def _notes_in(file: Path) -> int:
    return file.read_text().count(NOTE) if file.exists() else 0
