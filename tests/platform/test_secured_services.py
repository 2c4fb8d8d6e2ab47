"""Standalone services with HTTPS, passwords and client certificates, on a cluster with SASL and ACLs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pytest

from harness.clusters import make_node
from harness.credentials import Authority, jaas
from harness.processes import free_port, wait_until
from harness.secured import SecuredNode
from harness.secured_services import SCHEMA, User, on_cluster, on_topics
from harness.services import Service, serving
from ottla.cli.launch.services_process import make_service, open_socket, url_of, write_error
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
        assert "Not resumed, because the author has lost a permission" in self.service.sql(self.sql, "RESUME ALL;").text
        assert self.resume(self.carol) == [403, 403]
        wait_until(lambda: self.are_revoked("carol", "carol"), seconds=60, what="both to stay paused", pause=0.05)
        assert self.resume(self.dave) == [200, 202]
        assert self.are_untouched("carol")

    def finish(self) -> None:
        wait_until(lambda: self.are_revoked("carol", "dave"), seconds=120, what="the second pause", pause=0.05)
        assert self.are_untouched("service")
        assert self.service.sql(self.sql, "DROP STREAM carol; DROP STREAM dave; DROP STREAM service;").json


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
