"""Standalone services with HTTPS, passwords and client certificates, on a cluster with SASL and ACLs."""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import msgspec
import pytest

from harness.clusters import make_node
from harness.command import Ottla
from harness.credentials import Authority, jaas
from harness.processes import free_port, wait_until
from harness.secured import SecuredNode
from harness.secured_services import SCHEMA, User, on_cluster, on_topics
from harness.services import Service, serving
from ottla.cli.launch.services_process import SERVICES, make_service, open_socket, url_of, write_error
from ottla.client import Admin
from ottla.operations.acls import create_acls, delete_acls, list_acls
from ottla.runtime.http_client import TransportError
from ottla.security.acls.model import Operation
from ottla.services.metrics import Neighbours
from ottla.services.pool.pool import WorkerPool
from ottla.services.security import authors
from ottla.services.server import ServiceServer, ServiceSocket
from ottla.streams.queries.scans import Forwarded, Scan

SINGLE_NODE = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}


class Setup(NamedTuple):
    bootstrap: str
    authority: Authority

    def serve(self, name: str, home: Path, prefix: str = "") -> AbstractContextManager[Service]:
        """Run a service with a file as Confluent's services have it. ``prefix`` is that of its Kafka clients."""
        home.mkdir()
        settings = {
            "listeners": "https://127.0.0.1:0",
            **self.authority.stores("service"),
            "ssl.client.authentication": "REQUESTED",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "ottla.services.authentication": "basic,certificate",
            f"{prefix}security.protocol": "SASL_PLAINTEXT",
            f"{prefix}sasl.mechanism": "PLAIN",
            f"{prefix}sasl.jaas.config": jaas("PLAIN", username="service", password="service"),
        }
        file = home / "service.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return serving(name, self.bootstrap, home, "--config", str(file))

    @property
    def client(self) -> dict[str, str]:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "service", "sasl.password": "service"}
        return {"bootstrap.servers": self.bootstrap, "security.protocol": "SASL_PLAINTEXT", **login}

    @asynccontextmanager
    async def in_this_process(self, *names: str) -> AsyncIterator[list[str]]:
        """Run services with basic authentication, and yield their URLs."""
        config = self.client | {"ottla.services.authentication": "basic"}
        async with asyncio.timeout(200), WorkerPool() as pool, asyncio.TaskGroup() as group:
            services = []
            for name in names:
                listening = open_socket("127.0.0.1", 0)
                make = partial(make_service, name, config, listening, pool, Neighbours())
                services.append(ServiceSocket(name, listening, make, partial(write_error, name)))
            server = ServiceServer(services)
            group.create_task(server.run())
            yield [url_of(service.socket) for service in services]
            server.stop()

    def user(self, name: str) -> User:
        return User.with_password(self.authority.file("ca.pem"), name, name)

    def certified(self, name: str) -> User:
        return User(self.authority.file("ca.pem"), store=self.authority.file(f"{name}.store.pem"))


@pytest.fixture(scope="module")
def setup(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Setup]:
    directory = tmp_path_factory.mktemp("secured")
    authority = Authority(directory / "tls")
    for name in ("service", "alice"):
        authority.issue(name)
    node = make_node(cluster_kind, directory / "data", config=SINGLE_NODE)
    secured = SecuredNode(node, ("service", "alice", "bob", "carol", "dave"), controller_port=free_port())
    secured.node.config["super.users"] += ";User:service"
    secured.node.start()
    try:
        # Apache Kafka hides its super users, so the certificate of the registry needs an ACL.
        secured.grant(
            *on_topics("alice", "shop", Operation.READ, Operation.WRITE, Operation.CREATE),
            *on_topics("service", "_schemas", Operation.WRITE),
        )
        yield Setup(f"127.0.0.1:{secured.ports['USERS']}", authority)
    finally:
        secured.node.stop()


def test_registries_forward_the_writes_of_authorized_users(setup: Setup, tmp_path: Path) -> None:
    with (
        setup.serve("registry", tmp_path / "first", "kafkastore.") as first,
        setup.serve("registry", tmp_path / "second", "kafkastore.") as second,
    ):

        def followers() -> list[str]:
            urls = (first.url, second.url)
            return [
                url for url in urls if "\nottla_registry_primary 0" in setup.user("service").ask(url, "/metrics").text
            ]

        wait_until(lambda: len(followers()) == 1, seconds=120, what="one leader", pause=0.2)
        for number, alice in enumerate((setup.user("alice"), setup.certified("alice"))):
            for instance, url in enumerate((first.url, second.url)):
                assert alice.ask(url, f"/subjects/shop-{number}-{instance}-value/versions", SCHEMA).json["id"] == 1
                assert alice.ask(url, "/subjects/payroll-value/versions", SCHEMA).status == 403
        assert setup.user("bob").ask(first.url, "/subjects").json == []
        assert setup.certified("client").ask(first.url, "/schemas/ids/1").status == 403
        assert User(setup.authority.file("ca.pem")).ask(first.url, "/subjects").status == 401
        stranger = User(setup.authority.file("ca.pem"), store=Authority(tmp_path / "other").issue("alice"))
        with pytest.raises(TransportError):
            stranger.ask(first.url, "/subjects")


def test_pull_queries_reach_the_partitions_of_another_server(setup: Setup, tmp_path: Path) -> None:
    statements = """
        CREATE STREAM s (id INT KEY, v INT) WITH (KAFKA_TOPIC='shop', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE t WITH (KAFKA_TOPIC='shop-sums') AS SELECT id, SUM(v) AS total FROM s GROUP BY id;
        INSERT INTO s VALUES (1, 4242);
    """
    alice, lookup = setup.certified("alice"), "SELECT * FROM t WHERE id = 1;"
    with setup.serve("sql", tmp_path / "first") as first, setup.serve("sql", tmp_path / "second") as second:
        assert alice.sql(first.url, statements).json

        def both_answer() -> bool:
            return all("[1,4242]" in alice.sql(server.url, lookup).text for server in (first, second))

        wait_until(both_answer, seconds=120, what="the row at both servers", pause=0.2)
        assert "unknown stream or table 'T'" in setup.user("bob").sql(second.url, lookup).text
        group = alice.sql(first.url, "SHOW QUERIES EXTENDED;").json[0]["queryDescriptions"][0]["consumerGroupId"]
        scan = msgspec.msgpack.encode(Forwarded(application=group, scan=Scan(store="any"), partitions=[0]))
        assert "the user may not describe it" in setup.user("bob").ask(first.url, "/internal/scan", scan).text


def audit_events(messages: list[str]) -> list[dict[str, str]]:
    """Parse lines of the audit log. The key ``event`` has the text before the first key."""
    return [
        {"event": message.partition(" principal=")[0]}
        | {key: json.loads(value) for key, value in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', message)}
        for message in messages
    ]


def test_the_audit_log_names_the_user_of_each_change_and_refusal(
    setup: Setup, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "ottla.audit")
    stream = "CREATE STREAM audited (v INT) WITH (KAFKA_TOPIC='shop-audited', VALUE_FORMAT='JSON', PARTITIONS=1);"
    connector = {"connector.class": "FileStreamSink", "topics": "shop-audited", "file": str(tmp_path / "out")}
    created = {"name": "audited", "config": connector, "initial_state": "STOPPED"}
    made, denied, failed = "change made", "access denied", "change failed"
    requests = [
        ("alice", "registry", "POST", "/subjects/shop-audited-value/versions", SCHEMA, made),
        ("alice", "registry", "POST", "/subjects/shop-audited-value/versions", {"schema": "{"}, failed),
        ("alice", "registry", "POST", "/subjects/shop-audited-value", SCHEMA, None),
        ("alice", "registry", "GET", "/subjects", None, None),
        ("alice", "registry", "DELETE", "/subjects/shop-audited-value", None, denied),
        ("service", "registry", "DELETE", "/subjects/shop-audited-value", None, made),
        ("alice", "sql", "POST", "/ksql", {"ksql": f"SHOW STREAMS; {stream}"}, made),
        ("alice", "sql", "POST", "/ksql", {"ksql": "INSERT INTO audited VALUES (987654);"}, made),
        ("bob", "sql", "POST", "/ksql", {"ksql": "INSERT INTO audited VALUES (987654);"}, denied),
        ("bob", "sql", "POST", "/query", {"ksql": "SELECT * FROM audited;"}, denied),
        ("bob", "sql", "POST", "/inserts-stream", b'{"target": "audited"}\n{"v": 987654}\n', denied),
        ("alice", "sql", "POST", "/ksql", {"ksql": "TERMINATE ALL;"}, denied),
        ("alice", "sql", "POST", "/ksql", {"ksql": "DROP STREAM audited;"}, made),
        ("alice", "connect", "POST", "/connectors", created, denied),
        ("service", "connect", "POST", "/connectors", created | {"name": 'a"\u2028forged'}, failed),
        ("service", "connect", "POST", "/connectors", created, made),
        ("service", "connect", "DELETE", "/connectors/audited", None, made),
        ("bob", "console", "DELETE", "/api/v1/topics/shop-audited", None, denied),
        ("bob", "console", "GET", "/api/v1/topics/shop-audited/records", None, denied),
        ("service", "console", "DELETE", "/api/v1/topics/shop-audited", None, made),
    ]

    def events_of(user: User, url: str, method: str, path: str, body: Any) -> list[dict[str, str]]:
        caplog.clear()
        user.ask(url, path, body, method=method)
        messages = [record.getMessage() for record in caplog.records if record.name == "ottla.audit"]
        assert not [message for message in messages if "987654" in message or len(message.splitlines()) > 1]
        return audit_events(messages)

    def check(urls: dict[str, str]) -> None:
        for name, service, method, path, body, expected in requests:
            events = events_of(setup.user(name), urls[service], method, path, body)
            seen = [(event["event"], event["principal"], event["service"]) for event in events]
            assert seen == ([] if expected is None else [(expected, f"User:{name}", service)]), (method, path, body)
        guesser = User.with_password(setup.authority.file("ca.pem"), "alice", "987654")
        (event,) = events_of(guesser, urls["sql"], "GET", "/info", None)
        assert (event["event"], event["principal"]) == ("authentication failed", "User:alice")

    async def scenario() -> None:
        async with setup.in_this_process(*SERVICES) as urls:
            await asyncio.to_thread(check, dict(zip(SERVICES, urls, strict=True)))

    asyncio.run(scenario())


def test_a_service_that_lends_its_login_is_reported(setup: Setup, tmp_path: Path) -> None:
    ottla = Ottla(setup.bootstrap, tmp_path)

    def login(user: str) -> list[str]:
        settings = setup.client | {"sasl.username": user, "sasl.password": user}
        return [f"-X{key}={value}" for key, value in settings.items()]

    def findings(*options: str) -> list[str]:
        report = json.loads(ottla.run("doctor", "-o", "json", *login("service"), *options).stdout)
        return [row["finding"] for row in report["checks"] if row["check"] == "open services"]

    # bob may not join the group of open services, so his console is found only at its URL.
    with (
        serving("registry", setup.bootstrap, tmp_path, *login("service")) as registry,
        serving("console", setup.bootstrap, tmp_path, *login("bob")) as console,
    ):
        for service in (registry, console):
            assert "acts with their Kafka login" in service.log.read_text()
        wait_until(lambda: bool(findings()), seconds=120, what="the registry in its group")
        by_group, by_url = findings(f"-Xschema.registry.url={registry.url}", f"-Xottla.metrics.url={console.url}")
        assert re.match(f"the registry service at .*, port {urlsplit(registry.url).port} has no auth", by_group)
        assert by_url.startswith(f"the console service at {console.url} has no authentication")
    with setup.serve("registry", tmp_path / "secured", "kafkastore.") as registry:
        assert "acts with their Kafka login" not in registry.log.read_text()
        assert findings(f"-Xschema.registry.url={registry.url}") == []


class Jobs:
    """A query and a connector of each of carol, dave and service, a super user. They have their authors' names."""

    def __init__(self, setup: Setup, sql: str, connect: str) -> None:
        self.sql, self.connect = sql, connect
        self.carol, self.dave, self.service = map(setup.user, ("carol", "dave", "service"))

    def create(self, file: Path) -> None:
        columns = "(v INT) WITH (KAFKA_TOPIC='salaries', VALUE_FORMAT='JSON', PARTITIONS=1)"
        connector = {"connector.class": "FileStreamSink", "topics": "salaries", "file": str(file)}
        assert self.service.sql(self.sql, f"CREATE STREAM salaries {columns};").json
        for name, user in (("service", self.service), ("dave", self.dave), ("carol", self.carol)):
            copy = f"CREATE STREAM {name} WITH (KAFKA_TOPIC='copy-{name}') AS SELECT * FROM salaries;"
            assert user.sql(self.sql, copy).json
            body = {"name": name, "config": connector, "initial_state": "PAUSED"}
            assert user.ask(self.connect, "/connectors", body).status == 201
        # Maintenance does not change an author.
        assert self.service.sql(self.sql, "PAUSE ALL; RESUME ALL;").json
        assert self.service.ask(self.connect, "/connectors/carol/resume", method="PUT").status == 202

    def of(self, name: str) -> tuple[Any, Any]:
        listed = self.service.sql(self.sql, "SHOW QUERIES;").json[0]["queries"]
        (query,) = [query for query in listed if query["sinks"] == [name.upper()]]
        return query, self.service.ask(self.connect, f"/connectors/{name}/status").json["connector"]

    def are_revoked(self, name: str, author: str) -> bool:
        query, connector = self.of(name)
        return (
            query["state"] == connector["state"] == "PAUSED"
            and f"User:{author} no longer has Read on Topic:salaries" in str(query["failure"])
            and f"User:{author} no longer has Alter on Cluster" in connector.get("trace", "")
        )

    def are_untouched(self, name: str) -> bool:
        query, connector = self.of(name)
        return query["state"] != "PAUSED" and "author" not in f"{query['failure']} {connector.get('trace')}"

    def resume(self, user: User) -> list[int]:
        query = user.sql(self.sql, f"RESUME {self.of('carol')[0]['id']};")
        return [query.status, user.ask(self.connect, "/connectors/carol/resume", method="PUT").status]

    def pass_to_dave(self) -> None:
        wait_until(lambda: self.are_revoked("carol", "carol"), seconds=120, what="the pause", pause=0.05)
        assert self.are_untouched("dave")
        (own,) = self.carol.sql(self.sql, "SHOW QUERIES;").json[0]["queries"]
        explained = self.carol.sql(self.sql, f"EXPLAIN {own['id']};").json[0]["queryDescription"]
        assert own["state"] == explained["state"] == "PAUSED"
        for reason in (own["failure"], explained["queryErrors"][0]["errorMessage"]):
            assert "User:carol no longer has Read on Topic:salaries" in reason
        assert "Not resumed, because the author has lost a permission" in self.service.sql(self.sql, "RESUME ALL;").text
        assert self.resume(self.carol) == [403, 403]
        wait_until(lambda: self.are_revoked("carol", "carol"), seconds=60, what="both to stay paused", pause=0.05)
        assert self.resume(self.dave) == [200, 202]
        assert self.are_untouched("carol")

    def finish(self) -> None:
        wait_until(lambda: self.are_revoked("carol", "dave"), seconds=120, what="the second pause", pause=0.05)
        assert self.are_untouched("service")
        assert self.dave.sql(self.sql, "DROP STREAM dave;").json
        assert self.service.sql(self.sql, "DROP STREAM carol; DROP STREAM service;").json


def test_jobs_are_paused_when_their_author_loses_a_permission(
    setup: Setup, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(authors, "RECHECK_SECONDS", 0.1)
    carols, daves = (
        [*on_topics(name, "salaries", Operation.READ), on_cluster(name, Operation.ALTER)] for name in ("carol", "dave")
    )
    acls = [*carols, *daves, *on_topics("carol", "copy", Operation.ALL), *on_topics("dave", "copy", Operation.ALL)]

    async def scenario() -> None:
        async with Admin.from_config(setup.client) as admin, setup.in_this_process("sql", "connect") as urls:
            await create_acls(admin, acls)
            while not set(acls) <= set(await list_acls(admin)):
                await asyncio.sleep(0.01)
            jobs = Jobs(setup, *urls)
            await asyncio.to_thread(jobs.create, tmp_path / "out")
            await delete_acls(admin, carols)
            await asyncio.to_thread(jobs.pass_to_dave)
            await delete_acls(admin, daves)
            await asyncio.to_thread(jobs.finish)

    asyncio.run(scenario())
