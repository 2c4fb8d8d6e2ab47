"""TLS and SASL against a broker that asks for them, with certificates made for the occasion."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import make_node
from harness.credentials import MODULE, UNSECURED_TOKENS, Authority
from harness.credentials import unsigned_token as token
from harness.processes import free_port
from harness.work_queues import WorkQueue
from ottla.client import (
    Admin,
    AuthenticationError,
    ClusterUnreachable,
    ConfigError,
    KafkaError,
    OAuthBearer,
    Plain,
    Producer,
    ScramSha256,
    ScramSha512,
    Tls,
)

Run = Callable[[Awaitable[Any]], Any]


class Secured:
    """A broker with a listener of each kind."""

    def __init__(self, node: Any, ports: dict[str, int], certificates: Path) -> None:
        self.node = node
        self.ports = ports
        self.certificates = certificates

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"

    def file(self, name: str) -> str:
        return str(self.certificates / name)


@pytest.fixture(scope="module")
def secured(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    """One node for all tests of the module."""
    partition = tmp_path_factory.mktemp("secured")
    Authority(partition / "certificates")
    ports = {name: free_port() for name in ("PLAIN", "SSL", "MUTUAL", "SASL", "SASLSSL", "SHORT")}
    config = server_config(ports, partition / "certificates") | UNSECURED_TOKENS
    if cluster_kind == "apache":
        # Its settings go through a properties file.
        config = {key: value.replace("\\", "\\\\") for key, value in config.items()}
    node = make_node(cluster_kind, partition / "data", port=ports["PLAIN"], config=config)
    node.start()
    try:
        yield Secured(node, ports, partition / "certificates")
    finally:
        node.stop()


def server_config(ports: dict[str, int], certificates: Path) -> dict[str, str]:
    controller = free_port()
    kinds = {
        "PLAIN": "PLAINTEXT",
        "SSL": "SSL",
        "MUTUAL": "SSL",
        "SASL": "SASL_PLAINTEXT",
        "SASLSSL": "SASL_SSL",
        "SHORT": "SASL_PLAINTEXT",
    }
    addresses = ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())
    config = {
        "controller.quorum.voters": f"1@127.0.0.1:{controller}",
        "listeners": f"{addresses},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": addresses,
        "inter.broker.listener.name": "PLAIN",
        "listener.security.protocol.map": ",".join(f"{name}:{kind}" for name, kind in kinds.items())
        + ",CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(certificates / "broker.store.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(certificates / "ca.pem"),
        "listener.name.mutual.ssl.client.auth": "required",
    }
    for listener in ("sasl", "saslssl", "short"):
        start = f"listener.name.{listener}"
        config |= {
            f"{start}.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            f"{start}.plain.sasl.jaas.config": f'{MODULE}.plain.PlainLoginModule required user_alice="se\\"cret";',
            f"{start}.scram-sha-256.sasl.jaas.config": f"{MODULE}.scram.ScramLoginModule required;",
            f"{start}.scram-sha-512.sasl.jaas.config": f"{MODULE}.scram.ScramLoginModule required;",
            f"{start}.oauthbearer.sasl.jaas.config": f"{MODULE}.oauthbearer.OAuthBearerLoginModule required "
            'unsecuredLoginStringClaim_sub="broker";',
        }
    config["listener.name.short.connections.max.reauth.ms"] = "2000"
    return config


async def round_trip(address: str, **options: Any) -> None:
    async with Admin(address, **options) as admin:
        brokers = (await admin.describe_cluster()).brokers
        assert [f"{one.host}:{one.port}" for one in brokers] == [address]
    async with Producer(address, **options) as producer:
        assert (await producer.send("secured", b"x" * 100_000)).offset >= 0


async def users(secured: Secured) -> None:
    """The users exist once the broker has heard of them."""
    async with Admin(secured.address("PLAIN")) as admin:
        await admin.alter_users({("alice", "SCRAM-SHA-256"): "secret"})
        await admin.alter_users({("a,b=c", "SCRAM-SHA-512"): "pässword"})
        for _ in range(100):
            if len(await admin.describe_users()) == 2:
                return
            await asyncio.sleep(0.1)


def test_tls(secured: Secured, run: Run) -> None:
    address = secured.address("SSL")
    run(round_trip(address, tls=Tls(ca_file=secured.file("ca.pem"))))
    run(round_trip(address, tls=Tls(verify=False)))

    async def refused() -> None:
        with pytest.raises(ClusterUnreachable, match=r"CERTIFICATE_VERIFY_FAILED|certificate verify failed"):
            await round_trip(address, tls=True)

    run(refused())


def test_tls_with_a_certificate_of_the_client(secured: Secured, run: Run) -> None:
    address = secured.address("MUTUAL")
    ca, cert, key = (secured.file(name) for name in ("ca.pem", "client.pem", "client.key"))
    run(round_trip(address, tls=Tls(ca_file=ca, cert_file=cert, key_file=key)))
    pem = Path(secured.file("client.store.pem")).read_text()
    run(round_trip(address, tls=Tls(ca_file=ca, cert_chain_and_key=pem)))

    async def refused() -> None:
        with pytest.raises(ClusterUnreachable):
            await round_trip(address, tls=Tls(ca_file=ca))

    run(refused())


def test_plain(secured: Secured, run: Run) -> None:
    run(round_trip(secured.address("SASL"), sasl=Plain("alice", 'se"cret')))
    encrypted = {"tls": Tls(ca_file=secured.file("ca.pem"))}
    run(round_trip(secured.address("SASLSSL"), sasl=Plain("alice", 'se"cret'), **encrypted))

    async def refused() -> None:
        with pytest.raises(AuthenticationError, match="SASL_AUTHENTICATION_FAILED") as failure:
            await round_trip(secured.address("SASL"), sasl=Plain("alice", "wrong"))
        assert failure.value.fatal

    run(refused())


def test_scram(secured: Secured, run: Run) -> None:
    run(users(secured))
    run(round_trip(secured.address("SASL"), sasl=ScramSha256("alice", "secret")))
    run(round_trip(secured.address("SASL"), sasl=ScramSha512("a,b=c", "pässword")))

    async def refused() -> None:
        for wrong in (ScramSha256("alice", "wrong"), ScramSha512("alice", "secret")):
            with pytest.raises(AuthenticationError):
                await round_trip(secured.address("SASL"), sasl=wrong)

    run(refused())


def test_bearer_tokens(secured: Secured, run: Run) -> None:
    async def later() -> str:
        return token()

    run(round_trip(secured.address("SASL"), sasl=OAuthBearer(token)))
    run(round_trip(secured.address("SASL"), sasl=OAuthBearer(later)))
    run(round_trip(secured.address("SASL"), sasl=OAuthBearer(lambda: (token(), {"logicalCluster": "lkc-1"}))))

    async def refused() -> None:
        with pytest.raises(KafkaError):
            await round_trip(secured.address("SASL"), sasl=OAuthBearer(lambda: token(exp=time.time() - 60)))

    run(refused())


def test_an_authentication_is_renewed_before_it_runs_out(secured: Secured, run: Run) -> None:
    async def main() -> None:
        address = secured.address("SHORT")
        async with Producer(address, sasl=Plain("alice", 'se"cret'), linger_ms=0) as producer:
            ends_at = time.monotonic() + 6.0
            while time.monotonic() < ends_at:
                await producer.send("secured", b"x")
                await asyncio.sleep(0.05)

    run(main())


def test_kafkas_own_names(secured: Secured, run: Run) -> None:
    java = {
        "bootstrap.servers": secured.address("SASLSSL"),
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{MODULE}.plain.PlainLoginModule required username="alice" password="se\\"cret";',
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": secured.file("ca.pem"),
    }
    native = {
        "bootstrap.servers": secured.address("MUTUAL"),
        "security.protocol": "ssl",
        "ssl.ca.location": secured.file("ca.pem"),
        "ssl.certificate.location": secured.file("client.pem"),
        "ssl.key.location": secured.file("client.key"),
    }

    async def main() -> None:
        for config in (java, native):
            async with Producer.from_config({**config, "linger.ms": "1"}) as producer:
                assert (await producer.send("secured", b"x")).offset >= 0
            async with Admin.from_config(config) as admin:
                await admin.list_topics()
        with pytest.raises(ConfigError, match=r"did you mean linger\.ms"):
            Producer.from_config({**native, "linger.msec": 1})

    run(main())


def test_a_share_consumer_keeps_its_records_when_its_login_expires(secured: Secured) -> None:
    queue = WorkQueue(secured.address("PLAIN"), [0])
    queue.bootstrap = secured.address("SHORT")
    with queue.blocking_consumer(sasl=Plain("alice", 'se"cret')) as consumer:
        consumer.get_many(seconds=60)
        time.sleep(2.1)
        assert list(consumer.commit().values()) == [[0]]
