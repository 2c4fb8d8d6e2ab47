"""`ottla start --brokers N`: a cluster on this machine, with a process of its own for each node.

Each process is an ordinary `ottla start` with its own node id, port and data directory. This process starts the nodes,
starts those again that end, prints their log with the node's number in front, and stops them all after one Ctrl-C. The
nodes also end if this process is killed.

The first three nodes are the voters of the metadata quorum. Of two nodes only the first one is: two voters would not
survive the loss of either.
"""

import asyncio
import errno
import secrets
import socket
import sys
from base64 import urlsafe_b64encode
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from ottla.cli.launch.node_directories import node_directory, prepare_directories, stored_cluster_id
from ottla.cli.output.printing import say
from ottla.config.addresses import authority, metrics_url
from ottla.runtime.children import module_command, send_settings
from ottla.services.launcher import ServicesProcess, restart_seconds

LOCAL: Final = "127.0.0.1"
"""The address of the metadata quorum, which only the nodes themselves use."""
PORTS: Final = range(12_000, 32_000)
READY: Final = "ready bootstrap="
DECOMMISSIONED: Final = "decommissioned node="
STOP_SECONDS: Final = 30.0


class NodePlan(Struct, frozen=True, kw_only=True):
    """One node: its number, its address for clients, and its data directory."""

    node_id: int
    host: str
    port: int
    directory: Path
    settings: tuple[str, ...]
    """Assignments KEY=VALUE."""

    @property
    def bootstrap(self) -> str:
        return authority(self.host, self.port)


class ClusterPlan(Struct, frozen=True, kw_only=True):
    nodes: tuple[NodePlan, ...]
    metrics_urls: tuple[str, ...] = ()

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self.nodes)


def plan_cluster(
    count: int, reservations: ExitStack, *, host: str, port: int, data: Path, metrics: tuple[str, int] | None = None
) -> ClusterPlan:
    """Choose ports and prepare the directories. With ``port`` 0 all ports are free ones, else clients use the next
    ``count`` ports; the same holds for the address ``metrics``. Raises ``WrongBrokers``. Blocking."""
    cluster_id = stored_cluster_id(data, count) or new_cluster_id()
    voters = prepare_directories(data, count)
    ports = node_ports(host, port, count, reservations)
    quorum_ports = free_ports(LOCAL, voters, reservations, taken=ports)
    taken = ports + quorum_ports
    listeners = (
        [] if metrics is None else [(metrics[0], free) for free in node_ports(*metrics, count, reservations, taken)]
    )
    directories = [node_directory(data, number) for number in range(1, count + 1)]
    listed = [f"{number}@{LOCAL}:{free}" for number, free in enumerate(quorum_ports, 1)]
    shared = (f"controller.quorum.voters={','.join(listed)}", f"ottla.cluster.id={cluster_id}")
    return ClusterPlan(
        nodes=tuple(
            NodePlan(
                node_id=number,
                host=host,
                port=port,
                directory=directory,
                settings=(
                    *shared,
                    f"node.id={number}",
                    *(() if number <= voters else ("process.roles=broker",)),
                    *([f"ottla.metrics.listener={authority(*listeners[number - 1])}"] if listeners else ()),
                ),
            )
            for number, (port, directory) in enumerate(zip(ports, directories, strict=True), 1)
        ),
        metrics_urls=tuple(metrics_url(*listener) for listener in listeners),
    )


def new_cluster_id() -> str:
    return urlsafe_b64encode(secrets.token_bytes(16)).decode().rstrip("=").replace("-", "A", 1)


def node_ports(host: str, first: int, count: int, reservations: ExitStack, taken: Sequence[int] = ()) -> list[int]:
    """Return consecutive ports from ``first`` on, or free ones if it is 0."""
    return free_ports(host, count, reservations, taken) if first == 0 else list(range(first, first + count))


def free_ports(host: str, count: int, reservations: ExitStack, taken: Sequence[int] = ()) -> list[int]:
    """Return different free ports that systems do not use for outgoing connections, so that a node that starts again
    gets its port again. No other cluster chooses them until ``reservations`` is closed."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    found: list[int] = []
    while len(found) < count:
        port = PORTS.start + secrets.randbelow(len(PORTS))
        if port in (*found, *taken) or not _reserve(port, reservations):
            continue
        try:
            socket.create_server((host, port), family=family).close()
        except OSError as error:
            if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                raise
        else:
            found.append(port)
    return found


def _reserve(port: int, reservations: ExitStack) -> bool:
    """Bind the UDP port of the same number, which leaves the TCP port to the node. Return False if it is in use.

    The TCP port itself looks free while its node starts or is down. Where UDP is forbidden, nothing is reserved.
    """
    try:
        reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((LOCAL, port))
    except OSError as error:
        return error.errno != errno.EADDRINUSE
    return True


class SharedOptions(Struct, frozen=True, kw_only=True):
    """What all nodes get from this command."""

    arguments: tuple[str, ...]
    settings: tuple[str, ...]
    """Assignments KEY=VALUE. They may hold passwords, so they are not arguments."""


class NodeProcess:
    """Runs one node, and starts it again when it ends, unless it was decommissioned."""

    def __init__(self, plan: NodePlan, shared: SharedOptions, on_ready: Callable[[int], None]) -> None:
        """``on_ready`` gets the node's number whenever the node has started and accepts connections."""
        self.plan = plan
        self._shared = shared
        self._on_ready = on_ready
        self._process: asyncio.subprocess.Process | None = None
        self._was_ready = False
        self._is_decommissioned = False
        self._stopping = asyncio.Event()

    async def run(self, stop_cluster: asyncio.Event) -> bool:
        """Run the node until ``stop`` is called. If its first start fails, set ``stop_cluster`` and return False."""
        loop, wait = asyncio.get_running_loop(), 0.0
        while not self._stopping.is_set():
            started = loop.time()
            status = await self._run_once()
            if self._stopping.is_set():
                break
            if self._is_decommissioned:
                say(f"broker {self.plan.node_id} was decommissioned, and stays stopped")
                # The other nodes do not wait for it.
                self._on_ready(self.plan.node_id)
                break
            if not self._was_ready:
                say(f"error: broker {self.plan.node_id} failed to start and exited with status {status}")
                stop_cluster.set()
                return False
            wait = restart_seconds(wait, loop.time() - started)
            say(f"broker {self.plan.node_id} exited with status {status}; restarting in {wait:g} s")
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), wait)
        return True

    async def stop(self) -> None:
        """Stop the node together with all others. If that takes too long, kill it."""
        self._stopping.set()
        process = self._process
        if process is None or process.returncode is not None:
            return
        assert process.stdin is not None
        process.stdin.close()
        try:
            async with asyncio.timeout(STOP_SECONDS):
                await process.wait()
        except TimeoutError:
            say(f"broker {self.plan.node_id} did not stop within {STOP_SECONDS:g} s and was killed")
            process.kill()
            await process.wait()

    async def _run_once(self) -> int:
        # A session of its own: Ctrl-C in the terminal reaches this process only, which stops the nodes in order.
        self._process = process = await asyncio.create_subprocess_exec(
            *node_command(self.plan, self._shared.arguments),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,
        )
        send_settings(process, self._shared.settings)
        assert process.stdout is not None
        assert process.stderr is not None
        await asyncio.gather(self._read_stdout(process.stdout), self._pass_on(process.stderr))
        return await process.wait()

    async def _read_stdout(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            if line.startswith(READY.encode()):
                self._was_ready = True
                self._on_ready(self.plan.node_id)
            elif line.startswith(DECOMMISSIONED.encode()):
                self._is_decommissioned = True

    async def _pass_on(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            sys.stderr.write(f"[{self.plan.node_id}] {line.decode(errors='replace')}")
            sys.stderr.flush()


def node_command(plan: NodePlan, shared: Sequence[str]) -> list[str]:
    """Return the command line of one node. ``shared``: the options that all nodes get from this command."""
    command = module_command("ottla", "start", *shared, "--ends-with-stdin", "--settings-from-stdin")
    command += ["--host", plan.host, "--port", str(plan.port), "--data", str(plan.directory), "--services", "none"]
    return [*command, *(part for setting in plan.settings for part in ("-c", setting))]


async def run_cluster(
    cluster: ClusterPlan,
    shared: SharedOptions,
    stop: asyncio.Event,
    on_cluster_ready: Callable[[str], ServicesProcess | None],
) -> int:
    """Run all nodes until ``stop`` is set. Return the exit status.

    When all of them accept connections, call ``on_cluster_ready`` with their addresses. It starts the services.
    """
    starting = {plan.node_id for plan in cluster.nodes}
    services: list[ServicesProcess] = []

    def on_ready(node_id: int) -> None:
        if node_id not in starting:
            return
        starting.remove(node_id)
        if not starting:
            process = on_cluster_ready(cluster.bootstrap)
            services.extend(() if process is None else (process,))

    nodes = [NodeProcess(plan, shared, on_ready) for plan in cluster.nodes]
    async with asyncio.TaskGroup() as group:
        runs = [group.create_task(node.run(stop), name=f"broker {node.plan.node_id}") for node in nodes]
        await stop.wait()
        for process in services:
            await process.stop()
        await asyncio.gather(*(node.stop() for node in nodes))
    return 0 if all(run.result() for run in runs) else 1
