"""Three nodes in one process, with TLS and SASL between them: Raft, forwarding, replication and transactions."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.credentials import Authority, jaas
from harness.processes import free_port
from harness.secured_nodes import SECRET, until
from ottla.broker.node import Node
from ottla.cli.calls.decommission import Decommissioning, Options
from ottla.client import Acl, Admin, ConfigResource, Producer, ScramSha512, Tls
from ottla.config.broker import BrokerConfig
from ottla.operations.membership.members import read_membership

SCRAM = "SCRAM-SHA-512"


def configs(directory: Path, authority: Authority, between_brokers: str, *passwords: str) -> list[BrokerConfig]:
    """Return a node for each password. They find each other through controller.quorum.bootstrap.servers."""
    ports = [free_port() for _ in passwords]
    shared = authority.stores() | {
        "controller.quorum.bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in ports),
        "controller.quorum.auto.join.enable": "true",
        "listener.security.protocol.map": f"CLIENTS:SASL_SSL,BROKERS:{between_brokers},CONTROLLER:SASL_SSL",
        "inter.broker.listener.name": "BROKERS",
        "listener.name.brokers.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": SCRAM,
        "sasl.mechanism.controller.protocol": SCRAM,
        "sasl.mechanism.inter.broker.protocol": SCRAM,
        "ottla.bootstrap.scram.credentials": f"{SCRAM}=[name=node,password={SECRET}]",
        "transaction.state.log.num.partitions": "1",
        "ottla.flush": "never",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "super.users": "User:node",
    }
    return [
        BrokerConfig.parse(
            shared
            | {
                "node.id": str(node_id),
                "log.dirs": str(directory / str(node_id)),
                "listeners": f"CLIENTS://127.0.0.1:0,BROKERS://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}",
                "sasl.jaas.config": jaas(SCRAM, username="node", password=password),
            }
        )
        for node_id, (port, password) in enumerate(zip(ports, passwords, strict=True), 1)
    ]


@asynccontextmanager
async def starting(configs: list[BrokerConfig]) -> AsyncIterator[list[Node]]:
    nodes = [Node(config) for config in configs]
    async with asyncio.TaskGroup() as group:
        starts = [group.create_task(node.start()) for node in nodes]
        try:
            yield nodes
        finally:
            for start in starts:
                start.cancel()
            await asyncio.wait(starts)
            await asyncio.gather(*(node.stop(with_all_others=True) for node in nodes))


@pytest.mark.parametrize("between_brokers", ["SASL_SSL", pytest.param("SSL", marks=pytest.mark.soak)])
def test_a_new_cluster_forms_and_replicates(tmp_path: Path, between_brokers: str) -> None:
    authority = Authority(tmp_path / "authority")
    login = {"tls": Tls(ca_file=authority.file("ca.pem")), "sasl": ScramSha512("node", SECRET)}

    async def scenario() -> None:
        async with starting(configs(tmp_path, authority, between_brokers, SECRET, SECRET, SECRET)) as nodes:
            await until(lambda: all(node.bootstrap for node in nodes))
            await until(lambda: all(len(list(node.partitions.image.active_brokers())) == 3 for node in nodes))
            async with Admin(nodes[2].bootstrap, **login) as admin:
                await admin.create_topic("t", partitions=3, replication_factor=3, config={"min.insync.replicas": "3"})
                assert await admin.alter_users({("alice", SCRAM): "password"}) == {"alice": None}
            await until(lambda: all(("alice", 2) in node.partitions.image.scram_credentials for node in nodes))
            as_alice = login | {"sasl": ScramSha512("alice", "password")}
            async with (
                Producer(nodes[1].bootstrap, transactional_id="x", **as_alice) as producer,
                producer.transaction(),
            ):
                for index in range(3):
                    await producer.send("t", bytes(300_000), partition=index)
            leaders = {node.config.node_id: node for node in nodes}
            for index, partition in enumerate(nodes[0].partitions.image.topics["t"].partitions):
                led = leaders[partition.leader].partitions.get("t", index)
                await until(lambda led=led: led.high_watermark == 2)  # The record and its commit marker.
            async with Admin(nodes[0].bootstrap, **login) as admin:
                await admin.alter_configs({ConfigResource("broker", ""): {"confluent.balancer.enable": "true"}})
                # That takes a report of each broker.
                while (status := await admin.describe_balancer()) is None or status.state != "balanced":
                    await asyncio.sleep(0.1)
                assert [load.size > 900_000 for load in status.brokers] == [True] * 3
                await admin.create_acls([Acl("topic", "t", "User:alice", "all", "deny")])
            await until(lambda: all(node.partitions.image.acls for node in nodes))
            async with Admin(nodes[0].bootstrap, **as_alice) as admin:
                leaving = await Decommissioning(admin, 3, Options(throttle=1)).assess(await read_membership(admin))
                assert any("may not describe t," in row.finding for row in leaving.failures)

    asyncio.run(asyncio.wait_for(scenario(), 100))


def test_a_node_with_a_wrong_password_says_so(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with starting(configs(tmp_path, Authority(tmp_path / "authority"), "SSL", SECRET, f"{SECRET}-other")):
            await until(lambda: "invalid credentials with SASL mechanism SCRAM-SHA-512" in caplog.text)

    asyncio.run(scenario())
    assert "login to another node failed" in caplog.text
    assert SECRET not in caplog.text
