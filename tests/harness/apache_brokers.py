"""Several nodes of Apache Kafka as one cluster: each is a broker and a voter. Nodes of Ottla can join them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.clusters import SERVER_FLAGS, ApacheNode, OttlaNode, java
from harness.processes import wait_until

REASSIGN = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"


def make_brokers(
    directory: Path, count: int = 3, *, config: Mapping[str, str] | None = None, flags: Sequence[str] = SERVER_FLAGS
) -> list[ApacheNode]:
    """Return the nodes, not started, with the ids from 1 on."""
    nodes = [ApacheNode(directory / f"broker-{number + 1}", flags=flags) for number in range(count)]
    voters = ",".join(f"{number}@127.0.0.1:{node.controller_port}" for number, node in enumerate(nodes, 1))
    for number, node in enumerate(nodes, 1):
        node.cluster_id = nodes[0].cluster_id
        node.config = {"node.id": str(number), "controller.quorum.voters": voters, **(config or {})}
    return nodes


def make_ottla_broker(directory: Path, beside: ApacheNode, *, node_id: int, config: Mapping[str, str]) -> OttlaNode:
    """Return a broker of Ottla, not started, that registers with the controllers of ``beside``."""
    settings = {
        "node.id": str(node_id),
        "process.roles": "broker",
        "controller.quorum.voters": beside.config["controller.quorum.voters"],
        "ottla.cluster.id": beside.cluster_id,
    }
    return OttlaNode(directory / f"ottla-{node_id}", config={**config, **settings})


def start_all(nodes: Sequence[ApacheNode]) -> None:
    """Start the nodes at the same time: none serves before a majority runs."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        for started in [pool.submit(node.start) for node in nodes]:
            started.result()


def bootstrap(nodes: Sequence[ApacheNode | OttlaNode]) -> str:
    """Return the addresses of all nodes for clients."""
    return ",".join(node.bootstrap for node in nodes)


def move_topics(node: ApacheNode | OttlaNode, replicas: Mapping[str, Sequence[Sequence[int]]], file: Path) -> None:
    """Give each partition the replicas that ``replicas`` lists for its topic, and wait for the end. This is done with
    Apache Kafka's tool, which reads ``file``."""
    partitions = [
        {"topic": topic, "partition": index, "replicas": list(brokers)}
        for topic, lists in replicas.items()
        for index, brokers in enumerate(lists)
    ]
    file.write_text(json.dumps({"version": 1, "partitions": partitions}))
    arguments = ["--bootstrap-server", node.bootstrap, "--reassignment-json-file", str(file)]
    begun = java(REASSIGN, *arguments, "--execute")
    assert "Successfully started" in begun.stdout, begun.stdout + begun.stderr

    def is_done() -> bool:
        checked = java(REASSIGN, *arguments, "--verify", "--preserve-throttles").stdout
        assert checked.count("Reassignment of partition") == len(partitions), checked
        return "still in progress" not in checked

    wait_until(is_done, seconds=120, what="the reassignment")
