"""TLS, authentication and permissions of an application's listener. Covers: streams/queries/{listener,permissions}."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from harness.credentials import Authority, jaas
from harness.secured_nodes import SASL, running, until
from harness.secured_services import Reply, User, on_cluster, on_topics
from ottla.client import Admin, ConfigError, Producer
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.operations.acls import create_acls, list_acls
from ottla.runtime.http_client import basic_auth
from ottla.security.acls.model import Operation
from ottla.streams import App, Instance
from ottla.streams.queries.listener import Listener
from ottla.streams.queries.permissions import input_topics
from ottla.streams.queries.scans import Forwarded, Scan

KEYS = [f"key-{number}" for number in range(8)]
READS = {"owner": ("shop-",), "source": ("orders", "rates"), "partial": ("orders",), "monitor": ()}
"""The prefixes of the topics that each user may read."""
STORES = {"owner": ["counts", "rows"], "source": ["counts", "rates", "rows"], "partial": ["rows"], "monitor": []}
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "app",
    "sasl.password": "app",
}


def shop(bootstrap: str = "unused", **options: Any) -> App:
    app = App("shop", bootstrap, commit_interval_ms=10, **options)
    rates = app.global_table("rates", key=str, value=str, name="rates")
    app.table("orders", key=str, value=str, name="rows")
    returns = app.stream("orders-returned", key=str, value=str).left_join(rates, lambda order, _: order, value=str)
    returns.group_by(str, key=str, name="all").count(name="counts")
    return app


def test_a_store_is_computed_from_the_inputs_of_earlier_sub_topologies() -> None:
    app = shop()
    people, cities = (app.table(name, key=str, value=str, name=name) for name in ("people", "cities"))
    people.join(cities, lambda person, _: person, foreign_key=str, name="homes")
    app.table("other", name="other")
    inputs = {name: input_topics(app.topology, name) for name in ("counts", "rates", "people", "other")}
    assert inputs == {
        "counts": {"orders-returned", "rates"},
        "rates": {"rates"},
        "people": {"people", "cities"},
        "other": {"other"},
    }


@pytest.mark.parametrize(
    ("http", "config", "message"),
    [
        (None, {"ottla.services.authentication": "basic"}, "pass http= to App"),
        (0, {"ottla.services.authentication": "basic"}, "Kafka's protocol is PLAINTEXT"),
        (0, {"ottla.services.authentication": "certificate"}, "needs HTTPS with a trust store"),
        (0, {"ottla.services.ssl.keystore.location": "missing.pem"}, "missing.pem: No such file"),
    ],
)
def test_a_setting_that_cannot_be_honoured_stops_the_start(
    http: int | None, config: dict[str, str], message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        shop(http=http, config=config).run()


@asynccontextmanager
async def two_instances(directory: Path, authority: Authority, methods: str) -> AsyncIterator[list[Instance]]:
    """Yield two instances, so at least one has to forward. Their Kafka user and certificate are named app."""
    users = {f"user_{name}": name for name in ("app", *READS)}
    settings = SASL | {
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", **users),
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:app",
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1",
    }
    https = authority.stores("app") | {
        "ssl.client.auth": "requested",
        "ssl.principal.mapping.rules": "RULE:CN=(.*)/$1/",
    }
    config = LOGIN | {f"ottla.services.{key}": value for key, value in (https | {"authentication": methods}).items()}
    config |= {"heartbeat.interval.ms": "50", "max.task.idle.ms": "-1"}
    acls = [acl for user, names in READS.items() for name in names for acl in on_topics(user, name, Operation.READ)]
    acls += [on_cluster("monitor", Operation.DESCRIBE), *on_topics("monitor", "orders", Operation.DESCRIBE)]
    async with asyncio.timeout(120), running(directory, settings) as node:
        client = LOGIN | {"bootstrap.servers": node.bootstrap}
        async with Admin.from_config(client) as admin, Producer.from_config(client, dialect="java") as producer:
            await create_acls(admin, acls)
            for name in ("orders", "orders-returned", "rates"):
                await admin.create_topic(name, partitions=2)
            await (await producer.send_many("orders", [(key.encode(), b"classified") for key in KEYS]))
            assert set(await list_acls(admin)) == set(acls)
        first, second = (shop(node.bootstrap, http=0, config=config) for _ in range(2))
        async with first.running() as one, second.running() as other:
            await until(lambda: one.is_ready and other.is_ready)
            yield [one, other]


@pytest.mark.slow
@pytest.mark.parametrize("method", ["basic", "certificate"])
def test_a_store_is_served_to_the_readers_of_its_topics(tmp_path: Path, method: str) -> None:
    authority = Authority(tmp_path / "tls")
    ca_file = authority.file("ca.pem")
    authority.issue("app")
    users = {
        name: User.with_password(ca_file, name, name)
        if method == "basic"
        else User(ca_file, store=authority.issue(name))
        for name in READS
    }
    scan = msgspec.msgpack.encode(Forwarded(application="shop", scan=Scan(store="rows"), partitions=[0, 1]))

    async def ask(user: User, instance: Instance, path: str, body: bytes | None = None) -> Reply:
        # Until all tasks have moved, a partition may be unavailable.
        while (reply := await asyncio.to_thread(user.ask, str(instance.url), path, body)).status == 503:
            assert "answers 40" not in reply.text
            await asyncio.sleep(0.02)
        return reply

    async def scenario() -> None:
        async with two_instances(tmp_path / "data", authority, method) as instances:
            for instance in instances:
                assert str(instance.url).startswith("https://")
                while len((await ask(users["partial"], instance, "/stores/rows/entries")).json["entries"]) < len(KEYS):
                    await asyncio.sleep(0.02)
            for path in ("/stores", "/stores/rows/keys/key-0", "/tasks", "/topology", "/metrics", "/livez", "/readyz"):
                assert (await ask(User(ca_file), instance, path)).status == (200 if path.endswith("z") else 401), path
            assert (await ask(User(ca_file), instance, "/internal/scan", scan)).status == 401
            for name, user in users.items():
                assert [store["name"] for store in (await ask(user, instance, "/stores")).json] == STORES[name]
                for store in ("counts", "rates", "rows"):
                    for path in (f"/stores/{store}", f"/stores/{store}/entries", f"/stores/{store}/keys/key-0"):
                        assert ((await ask(user, instance, path)).status != 403) == (store in STORES[name]), (
                            name,
                            path,
                        )
                assert (await ask(user, instance, "/internal/scan", scan)).status == (403 if name == "monitor" else 200)
                for path in ("/tasks", "/topology", "/metrics"):
                    assert (await ask(user, instance, path)).status == (200 if name == "monitor" else 403)
            unknown = await ask(users["monitor"], instance, "/stores/unknown")
            assert (unknown.status, "rows" in unknown.text) == (404, False)

    asyncio.run(scenario())


def test_the_admin_clients_user_replaces_the_common_one_for_forwarding() -> None:
    own = {"admin.sasl.jaas.config": jaas("PLAIN", username="operator", password="secret")}
    config = {"bootstrap.servers": "127.0.0.1:1", "ottla.services.authentication": "basic", **LOGIN, **own}
    with closing(Listener("shop", 0, config)) as listener:
        assert listener.peers.authorization() == basic_auth("operator", "secret")
