"""Three nodes of Ottla as child processes: one cluster whose nodes can be killed, paused and started one by one."""

from __future__ import annotations

import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness.clusters import OttlaNode
from harness.processes import free_port, wait_until
from ottla.client import UnknownTopicError
from ottla.client.sync import Admin, Consumer

# A node that hangs is missed within seconds instead of the nine of the default.
QUICK = {
    "broker.session.timeout.ms": "2000",
    "broker.heartbeat.interval.ms": "400",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
}
SECONDS = 30.0
"""How long a test waits for what a cluster does by itself."""


class OttlaCluster:
    """Nodes 1 to `count`. All of them are voters of the metadata quorum."""

    def __init__(self, data: Path, *, count: int = 3, config: Mapping[str, str] | None = None) -> None:
        numbers = range(1, count + 1)
        voters = ",".join(f"{number}@127.0.0.1:{free_port()}" for number in numbers)
        data.mkdir(parents=True, exist_ok=True)
        self.nodes = {
            number: OttlaNode(
                data / f"node-{number}",
                config={**QUICK, **(config or {}), "node.id": str(number), "controller.quorum.voters": voters},
            )
            for number in numbers
        }

    @property
    def bootstrap(self) -> str:
        """The addresses of all nodes."""
        return ",".join(node.bootstrap for node in self.nodes.values())

    def start(self) -> None:
        """Start all nodes at once, because a new cluster needs all its voters."""
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            for started in [pool.submit(node.start) for node in self.nodes.values()]:
                started.result()

    def stop(self) -> dict[int, int]:
        """Stop all nodes at once with SIGTERM. Return their exit statuses."""
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            running = {number: node for number, node in self.nodes.items() if node.running()}
            return dict(zip(running, pool.map(OttlaNode.stop, running.values()), strict=True))

    def kill(self) -> None:
        """Kill all nodes."""
        for node in self.nodes.values():
            node.kill()

    def wait_for_brokers(self) -> None:
        """Wait until each running node lists the running nodes as the active brokers."""
        running = {number: node for number, node in self.nodes.items() if node.running()}

        def lists_them(node: OttlaNode) -> bool:
            with Admin(node.bootstrap) as admin:
                return {broker.node_id for broker in admin.describe_cluster().brokers} == set(running)

        wait_until(lambda: all(map(lists_them, running.values())), seconds=SECONDS, what="the list of brokers")

    def log_text(self) -> str:
        """Return what all nodes wrote to stderr."""
        return "\n".join(f"--- node {number}\n{node.log_text()}" for number, node in self.nodes.items())


def wait_in_sync(admin: Admin, topic: str, count: int = 3) -> None:
    """Wait until so many replicas of each partition are in sync."""

    def in_sync() -> bool:
        try:
            (described,) = admin.describe_topics([topic])
        except UnknownTopicError:
            return False  # this broker has not applied the creation yet
        return all(len(one.isr) == count for one in described.partitions.values())

    wait_until(in_sync, seconds=SECONDS, what=f"{count} replicas of {topic} in sync")


def read_all(bootstrap: str, topic: str, count: int) -> list[bytes]:
    """Read the committed values of `count` records from the start, and of those that follow at once."""
    found: list[bytes] = []
    options: dict[str, Any] = {"auto_offset_reset": "earliest", "isolation_level": "read_committed"}
    with Consumer(bootstrap, topics=[topic], **options) as consumer:
        deadline = time.monotonic() + SECONDS
        while len(found) < count and time.monotonic() < deadline:
            found += [record.value or b"" for record in consumer.get_many()]
        found += [record.value or b"" for record in consumer.get_many(seconds=0.5)]
    return found
