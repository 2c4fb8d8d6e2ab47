"""Connect on Apache Kafka with SASL and an authorizer: each client has its own principal, and none may create the
connectors' topic."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.clusters import make_node
from harness.connect_workers import ConnectWorker
from harness.processes import free_port, wait_until
from ottla.client import Acl
from ottla.client.sync import Admin

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
USERS = ("worker", "source", "sink", "admin")
ACLS = (
    Acl("topic", "connect-", "User:worker", "all", pattern_type="prefixed"),
    Acl("group", "connect-cluster", "User:worker", "read"),
    Acl("topic", "lines", "User:source", "write"),
    Acl("topic", "connect-offsets", "User:source", "write"),
    Acl("transactional_id", "connect-cluster-in-0", "User:source", "write"),
    Acl("topic", "lines", "User:sink", "read"),
    Acl("group", "connect-out", "User:sink", "read"),
    Acl("topic", "lines", "User:admin", "describe"),
    Acl("group", "connect-out", "User:admin", "describe"),
)


@pytest.fixture
def secured_bootstrap(apache_kafka: Path, tmp_path: Path) -> Iterator[str]:
    port, sasl, controller = free_port(), free_port(), free_port()
    addresses = f"PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{sasl}"
    passwords = " ".join(f'user_{user}="{user}-password"' for user in USERS)
    config = {
        "controller.quorum.voters": f"1@127.0.0.1:{controller}",
        "listeners": f"{addresses},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": addresses,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{PLAIN} {passwords};",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "auto.create.topics.enable": "false",
    }
    node = make_node("apache", tmp_path / "data", port=port, config=config)
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            admin.create_topic("lines")
            assert set(admin.create_acls(ACLS).values()) == {None}
            wait_until(lambda: len(admin.describe_acls()) == len(ACLS), seconds=60, what="the ACLs to apply")
        yield f"127.0.0.1:{sasl}"
    finally:
        node.kill()


def login(user: str) -> str:
    return f'{PLAIN} username="{user}" password="{user}-password";'


def test_a_file_is_copied_through_a_topic_with_minimal_acls(secured_bootstrap: str, tmp_path: Path) -> None:
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": login("worker"),
        "producer.sasl.jaas.config": login("source"),
        "consumer.sasl.jaas.config": login("sink"),
        "admin.sasl.jaas.config": login("admin"),
        "value.converter": "StringConverter",
    }
    read, written = tmp_path / "in", tmp_path / "out"
    read.write_text("one\ntwo\n")
    source = {"connector.class": "FileStreamSource", "file": str(read), "topic": "lines"}
    sink = {"connector.class": "FileStreamSink", "file": str(written), "topics": "lines"}
    worker = ConnectWorker(secured_bootstrap, tmp_path, settings)
    try:
        worker.start()
        assert worker.ask("PUT", "/connectors/in/config", source | {"topic.creation.default.partitions": "1"})[0] == 201
        assert worker.ask("PUT", "/connectors/out/config", sink)[0] == 201
        wait_until(lambda: written.exists() and written.read_text() == "one\ntwo\n", seconds=60, what="the copy")
        assert len(worker.ask("GET", "/connectors/out/offsets")[1]["offsets"]) == 1
        # A worker without authentication also tries to make itself known to `ottla doctor`, which is optional.
        denials = [line for line in worker.log_text().splitlines() if "AUTHORIZATION" in line]
        assert [line for line in denials if "_ottla-open-connect" not in line] == []
    finally:
        worker.kill()
