"""The machines of a cluster: a disk that outlives the processes, and a process that runs a node."""

from __future__ import annotations

import errno
import os
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from ottla.broker.node import Node
from ottla.config.broker import BrokerConfig
from simulation.disk import SimulatedDisk, Storage
from simulation.world import Process, SimulatedClock, World

if TYPE_CHECKING:
    from simulation.network import Network

CLIENT_PORT, CONTROLLER_PORT = 9092, 9093
CLUSTER_ID = "c2ltdWxhdGVkLWNsdXN0ZQ"
CONFIG = {
    "log.cleaner.enable": "false",  # It is another process.
    "num.recovery.threads.per.data.dir": "1",
    "log.index.size.max.bytes": "8192",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    # More changes of leaders in the same time.
    "broker.session.timeout.ms": "2000",
    "broker.heartbeat.interval.ms": "400",
    "replica.lag.time.max.ms": "3000",
    "leader.imbalance.check.interval.seconds": "5",
}


def host_of(node_id: int) -> str:
    """Return the address of a node's machine. No packet ever goes there."""
    return f"127.0.1.{node_id}"


class Machine:
    """One machine with its node."""

    def __init__(self, world: World, network: Network, node_id: int, *, voters: int, config: dict[str, str]) -> None:
        self.world = world
        self.network = network
        self.node_id = node_id
        self.host = host_of(node_id)
        self.storage = Storage(world)
        self.process: Process | None = None
        self.node: Node | None = None
        self.serves = False
        """True if the start of the node is complete."""
        self.starts = 0
        self._config = {**self._addresses(voters), **CONFIG, **config}

    def _addresses(self, voters: int) -> dict[str, str]:
        config = {
            "node.id": str(self.node_id),
            "listeners": f"PLAINTEXT://{self.host}:{CLIENT_PORT}",
            "log.dirs": "/data",
            "ottla.cluster.id": CLUSTER_ID,
        }
        if voters > 1:
            config["controller.quorum.voters"] = ",".join(
                f"{voter}@{host_of(voter)}:{CONTROLLER_PORT}" for voter in range(1, voters + 1)
            )
        return config

    @property
    def name(self) -> str:
        return f"node-{self.node_id}"

    def start(self) -> None:
        """Start the node in a new process."""
        assert self.process is None, "it runs already"
        self.starts += 1
        world = self.world
        process = self.process = Process(world, self.name, self.host)
        process.disk = SimulatedDisk(self.storage, process, kernel_syncs=world.rng.random() < 0.7)
        process.start(self._serve)

    async def _serve(self) -> None:
        world, process = self.world, self.process
        assert process is not None
        node = self.node = Node(
            BrokerConfig.parse(self._config),
            disk=process.disk,
            clock=SimulatedClock(world),
            rng=Random(world.rng.random()),
        )
        try:
            await node.start()
            self.serves = True
            await node.wait_stopped()
        except Exception as error:
            if self.storage.full or os.strerror(errno.ENOSPC) in str(error):
                # As in Apache Kafka, a node ends that cannot write the metadata.
                world.after(0, self._end_without_room, process)
                return
            if process.alive:
                world.fail(f"{self.name} failed: {error!r}")
            raise

    def _end_without_room(self, process: Process) -> None:
        """End the process, and start another one if the disk has room again by now."""
        if self.process is process:
            self.kill()
            if not self.storage.full:
                self.start()

    def stop(self) -> None:
        """Stop the node in order. Its process ends when that is done."""
        process, node = self.process, self.node
        self.serves = False
        if process is not None and node is not None:
            process.start(partial(self._stop, process, node))

    async def _stop(self, process: Process, node: Node) -> None:
        await node.stop()
        if self.process is process:
            self.world.after(0, self.kill)

    def kill(self) -> None:
        """End the process, as ``kill -9`` does."""
        self._end(silently=False)

    def cut_power(self) -> None:
        """Stop the machine at once. It forgets what was not synced, and its connections learn nothing."""
        self.network.power_off(self.host)
        self._end(silently=True)
        self.storage.cut_power(self.world.rng)

    def _end(self, *, silently: bool) -> None:
        process = self.process
        if process is None:
            return
        self.process, self.node, self.serves = None, None, False
        process.alive = False
        self.network.close_all(process, silently=silently)
        assert process.disk is not None
        process.disk.end()
        process.kill()
