"""Java, librdkafka and aiokafka with each mechanism over TLS; Apache Kafka's tools; users that survive a takeover."""

from __future__ import annotations

import asyncio
import base64
import json
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import ApacheNode, OttlaNode, java, make_node
from harness.credentials import MODULE, Authority, jaas, openssl
from harness.processes import free_port, wait_until
from harness.signed_tokens import signed_token
from ottla.client import AuthenticationError, Plain, ScramSha256, ScramSha512, Tls
from ottla.client.sync import Admin, Producer

jwt = pytest.importorskip("jwt")
ec = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ec")

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "client certificate")
PASSWORD = "alice-secret"
ISSUER = "https://issuer.example"


@dataclass
class Secured:
    """A node with the listeners SASL_SSL and SSL. ``token`` is one of alice, and is also in the file ``token``."""

    authority: Authority
    ports: dict[str, int]
    token: str

    def address(self, mechanism: str = "PLAIN") -> str:
        return f"127.0.0.1:{self.ports['SSL' if mechanism == 'client certificate' else 'SASL_SSL']}"

    def tool(self, main_class: str, *arguments: str, login: dict[str, str], text: str | None = None) -> str:
        """Run one of Apache Kafka's tools with the client settings ``login``, and return its output."""
        settings = {"security.protocol": "SASL_SSL", **self.authority.stores("client"), **login}
        file = self.authority.directory / "client.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        address = self.address(login.get("sasl.mechanism", "client certificate"))
        done = java(main_class, "--bootstrap-server", address, "--command-config", str(file), *arguments, text=text)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def node_config(authority: Authority, ports: dict[str, int], mechanisms: str) -> dict[str, str]:
    """Return the settings of a node whose first listener is for the harness, and whose stores are PKCS12."""
    addresses = [f"{name}://127.0.0.1:{port}" for name, port in ports.items()]
    store = authority.file("broker.p12")
    openssl(
        "pkcs12", "-export", "-in", authority.file("broker.store.pem"), "-passout", "pass:store-secret", "-out", store
    )
    own = "listener.name.sasl_ssl"
    return authority.stores() | {
        "controller.quorum.voters": f"1@127.0.0.1:{ports['CONTROLLER']}",
        "listeners": ",".join(addresses),
        "advertised.listeners": ",".join(addresses[:-1]),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PKCS12",
        "ssl.keystore.location": store,
        "ssl.keystore.password": "store-secret",
        "listener.name.ssl.ssl.client.auth": "required",
        "delegation.token.secret.key": "token-secret",
        "offsets.topic.num.partitions": "1",
        "sasl.enabled.mechanisms": mechanisms,
        f"{own}.plain.sasl.jaas.config": jaas("PLAIN", user_alice=PASSWORD),
        f"{own}.scram-sha-256.sasl.jaas.config": jaas("SCRAM-SHA-256"),
        f"{own}.scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512"),
    }


def new_ports() -> dict[str, int]:
    return {name: free_port() for name in ("PLAINTEXT", "SASL_SSL", "SSL", "CONTROLLER")}


def with_password(mechanism: str, name: str = "alice", password: str = PASSWORD, **options: str) -> dict[str, str]:
    return {
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": jaas(mechanism, username=name, password=password, **options),
    }


@pytest.fixture(scope="module")
def secured(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    if cluster_kind == "apache":
        pytest.skip("Apache Kafka needs JVM options for a key set, and has no setting for its first users")
    authority, ports = Authority(tmp_path_factory.mktemp("secured")), new_ports()
    key = ec.generate_private_key(ec.SECP256R1())
    published = jwt.algorithms.ECAlgorithm.to_jwk(key.public_key(), as_dict=True) | {"kid": "first"}
    (authority.directory / "keys.json").write_text(json.dumps({"keys": [published]}))
    now = int(time.time())
    claims = {"sub": "alice", "iss": ISSUER, "aud": "kafka", "iat": now, "exp": now + 3600}
    token = signed_token(claims, key, "ES256", {"kid": "first"})
    (authority.directory / "token").write_text(token)
    config = node_config(authority, ports, ",".join(MECHANISMS[:-1])) | {
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{authority.file('keys.json')}",
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": "kafka",
        "ottla.bootstrap.scram.credentials": ",".join(
            f"{mechanism}=[name=alice,password={PASSWORD}]" for mechanism in MECHANISMS[1:3]
        ),
    }
    node = make_node(cluster_kind, authority.directory / "data", port=ports["PLAINTEXT"], config=config)
    node.start()
    try:
        yield Secured(authority, ports, token)
    finally:
        node.stop()
    assert not [secret for secret in ("-secret", token) if secret in node.log_text()]


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_librdkafka(secured: Secured, mechanism: str, topic: str) -> None:
    kafka, file = pytest.importorskip("confluent_kafka"), secured.authority.file
    config: dict[str, Any] = {"bootstrap.servers": secured.address(mechanism), "ssl.ca.location": file("ca.pem")}
    if mechanism == "client certificate":
        config |= {
            "security.protocol": "SSL",
            "ssl.certificate.location": file("client.pem"),
            "ssl.key.location": file("client.key"),
        }
    elif mechanism == "OAUTHBEARER":
        config |= {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": mechanism,
            "oauth_cb": lambda _: (secured.token, time.time() + 600),
        }
    else:
        config |= {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": mechanism,
            "sasl.username": "alice",
            "sasl.password": PASSWORD,
        }
    create_topic(secured, topic)
    producer = kafka.Producer(config)
    producer.produce(topic, b"x" * 500_000)
    assert producer.flush(60) == 0
    consumer = kafka.Consumer(config | {"group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    try:
        consumer.assign([kafka.TopicPartition(topic, 0, 0)])
        assert consumer.poll(60).value() == b"x" * 500_000
    finally:
        consumer.close()


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_aiokafka(secured: Secured, mechanism: str, topic: str) -> None:
    aiokafka, file = pytest.importorskip("aiokafka"), secured.authority.file

    class Tokens(aiokafka.abc.AbstractTokenProvider):
        async def token(self) -> str:
            return secured.token

    options: dict[str, Any] = {
        "bootstrap_servers": secured.address(mechanism),
        "ssl_context": Tls(ca_file=file("ca.pem"), cert_file=file("client.store.pem")).context(),
        "security_protocol": "SSL",
    }
    if mechanism != "client certificate":
        options |= {"security_protocol": "SASL_SSL", "sasl_mechanism": mechanism, "sasl_oauth_token_provider": Tokens()}
        options |= {"sasl_plain_username": "alice", "sasl_plain_password": PASSWORD}

    async def round_trip() -> bytes:
        async with aiokafka.AIOKafkaProducer(**options) as producer:
            await producer.send_and_wait(topic, b"x" * 500_000)
        async with aiokafka.AIOKafkaConsumer(topic, auto_offset_reset="earliest", **options) as consumer:
            return bytes((await consumer.getone()).value)

    create_topic(secured, topic)
    assert asyncio.run(asyncio.wait_for(round_trip(), 60)) == b"x" * 500_000


def create_topic(secured: Secured, topic: str) -> None:
    with Admin(f"127.0.0.1:{secured.ports['PLAINTEXT']}") as admin:
        admin.create_topic(topic, partitions=1)


def test_java_tools_with_each_mechanism(secured: Secured, topic: str, monkeypatch: pytest.MonkeyPatch) -> None:
    tools, user = "org.apache.kafka.tools", ("--entity-type", "users", "--entity-name", "bob")
    create_topic(secured, topic)
    credential = "SCRAM-SHA-256=[iterations=8192,password=bob-secret]"
    secured.tool(f"{tools}.ConfigCommand", "--alter", *user, "--add-config", credential, login=with_password("PLAIN"))

    as_bob = with_password("SCRAM-SHA-256", "bob", "bob-secret")
    created = secured.tool(
        f"{tools}.DelegationTokenCommand",
        "--create",
        "--max-life-time-period",
        "-1",
        "--renewer-principal",
        "User:CN=client",
        login=as_bob,
    )
    row = re.search(r"^(\S+) +(\S{88}) +User:bob +User:bob +\[User:CN=client\]", created, re.MULTILINE)
    assert row is not None, created
    token_id, hmac = row.groups()
    assert len(base64.b64decode(hmac)) == 64
    renewed = secured.tool(
        f"{tools}.DelegationTokenCommand",
        "--renew",
        "--renew-time-period",
        "-1",
        "--hmac",
        hmac,
        login={"security.protocol": "SSL"},
    )
    assert "Completed renew operation" in renewed

    with_token = with_password("SCRAM-SHA-512", token_id, hmac, tokenauth="true")
    secured.tool(f"{tools}.ConsoleProducer", "--topic", topic, login=with_token, text="x" * 500_000 + "\n")
    url = f"file:{secured.authority.file('token')}"
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}")
    as_bearer = {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.jaas.config": jaas("OAUTHBEARER"),
        "sasl.oauthbearer.token.endpoint.url": url,
        "sasl.login.callback.handler.class": f"{MODULE}.oauthbearer.OAuthBearerLoginCallbackHandler",
    }
    position = ("--partition", "0", "--offset", "0", "--max-messages", "1")
    consumed = secured.tool(f"{tools}.consumer.ConsoleConsumer", "--topic", topic, *position, login=as_bearer)
    assert consumed == "x" * 500_000 + "\n"

    as_alice = with_password("SCRAM-SHA-512")
    described = secured.tool(
        f"{tools}.DelegationTokenCommand", "--describe", "--owner-principal", "User:bob", login=as_alice
    )
    assert re.search(rf"^{token_id} +{re.escape(hmac)} +User:bob ", described, re.MULTILINE), described
    expiry = ("--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    assert "Completed expire operation" in secured.tool(f"{tools}.DelegationTokenCommand", *expiry, login=as_bob)


def test_users_survive_a_takeover_in_both_directions(tmp_path: Path) -> None:
    authority, ports = Authority(tmp_path / "authority"), new_ports()
    options = {"port": ports["PLAINTEXT"], "config": node_config(authority, ports, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")}
    apache, ottla = ApacheNode(tmp_path / "data", **options), OttlaNode(tmp_path / "data", **options)

    def users_seen_by(sasl: Plain | ScramSha256 | ScramSha512) -> list[str]:
        with Admin(f"127.0.0.1:{ports['SASL_SSL']}", tls=Tls(ca_file=authority.file("ca.pem")), sasl=sasl) as admin:
            return sorted(admin.describe_users())

    try:
        apache.start(*(f"--add-scram=SCRAM-SHA-256=[name={name},password={name}-secret]" for name in ("kept", "gone")))
        apache.stop()
        ottla.start()
        assert users_seen_by(ScramSha256("gone", "gone-secret")) == ["gone", "kept"]
        with Admin(ottla.bootstrap) as admin:
            changes = {("new", "SCRAM-SHA-512"): "new-secret", ("gone", "SCRAM-SHA-256"): None}
            assert admin.alter_users(changes) == {"new": None, "gone": None}
        assert ottla.stop() == 0
        apache.start()
        assert users_seen_by(ScramSha512("new", "new-secret")) == ["kept", "new"]
        assert users_seen_by(ScramSha256("kept", "kept-secret")) == ["kept", "new"]
        with pytest.raises(AuthenticationError):
            users_seen_by(ScramSha256("gone", "gone-secret"))
    finally:
        apache.kill()
        ottla.kill()


@pytest.mark.soak
def test_an_ottla_broker_joins_a_secured_apache_cluster(tmp_path: Path) -> None:
    authority, ports, own_ports = Authority(tmp_path / "authority"), new_ports(), new_ports()
    shared = node_config(authority, ports, "PLAIN,SCRAM-SHA-512") | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:SASL_SSL",
        "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": jaas("PLAIN", username="n", password="p", user_n="p"),
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512", username="n", password="p"),
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "inter.broker.listener.name": "SASL_SSL",
    }
    listeners = ",".join(f"{name}://127.0.0.1:{own_ports[name]}" for name in ("PLAINTEXT", "SASL_SSL"))
    own = {"node.id": "2", "process.roles": "broker", "listeners": listeners, "advertised.listeners": listeners}
    apache = ApacheNode(tmp_path / "apache", port=ports["PLAINTEXT"], config=shared)
    ottla = OttlaNode(tmp_path / "ottla", port=own_ports["PLAINTEXT"], config=shared | own)
    login = {"tls": Tls(ca_file=authority.file("ca.pem")), "sasl": ScramSha512("n", "p")}
    try:
        apache.start("--add-scram=SCRAM-SHA-512=[name=n,password=p]")
        ottla.start()
        address = f"127.0.0.1:{own_ports['SASL_SSL']}"
        with Admin(address, **login) as admin:
            wait_until(lambda: len(admin.describe_cluster().brokers) == 2, seconds=60, what="both brokers")
            admin.create_topic("t", partitions=2, replication_factor=2, config={"min.insync.replicas": "2"})
        with Producer(address, **login) as producer:
            # Each broker leads one partition, and the acknowledgement needs the other one's fetch.
            sent = [producer.send("t", bytes(300_000), partition=index) for index in range(2)]
            assert [metadata.offset for metadata in sent] == [0, 0]
    finally:
        ottla.kill()
        apache.kill()
