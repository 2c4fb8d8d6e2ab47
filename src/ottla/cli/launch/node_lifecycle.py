"""The node of `ottla start`: its start, the signals that stop it, and the messages when it cannot start."""

import asyncio
import errno
import os
import signal
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from ottla.broker.cluster.departure import Decommissioned
from ottla.broker.metrics.endpoint import MetricsAddressError
from ottla.broker.server.listeners import AddressError, ControllerAddressError
from ottla.cli.launch.start_settings import DEFAULT_PORT
from ottla.cli.output.printing import say
from ottla.runtime.supervisor import Supervisor

if TYPE_CHECKING:
    from ottla.broker.controller_node import ControllerNode
    from ottla.broker.node import Node
    from ottla.config.broker import BrokerConfig


async def start_node(node: "Node | ControllerNode", stop: asyncio.Event) -> int | None:
    """Start the node. Return the exit status if it was stopped before it serves, or cannot use an address or a
    directory."""
    try:
        return None if await _start_unless_stopped(node, stop) else 0
    except Decommissioned:
        node_id = node.config.node_id
        say(f"error: node {node_id} was decommissioned")
        say(f"fix: use another node.id and an empty directory, or run `ottla cluster recommission {node_id}` first.")
        _announce_departure(node.config)
        return 1
    except MetricsAddressError as error:
        say(f"error: cannot serve metrics on {error.strerror}")
        say("fix: set ottla.metrics.listener to a local address with a free port.")
        return 1
    except AddressError as error:
        return _explain_address(node.config, error)
    except OSError as error:
        if error.filename is None:
            raise
        return _explain_directory(error)


async def watch_node(node: "Node | ControllerNode", stop: asyncio.Event) -> None:
    """Wait for ``stop``, or until the node is decommissioned. Raises the failure that stops the node."""

    async def stop_when_decommissioned() -> None:
        await node.wait_decommissioned()
        _announce_departure(node.config)
        stop.set()

    async with asyncio.TaskGroup() as group:
        watch = group.create_task(node.wait_stopped(), name="watch the node")
        departure = group.create_task(stop_when_decommissioned(), name="stop when decommissioned")
        await stop.wait()
        watch.cancel()
        departure.cancel()


def _announce_departure(config: "BrokerConfig") -> None:
    """Tell the process that runs this one not to restart it. It may have closed the pipe after the ready line."""
    with suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), f"decommissioned node={config.node_id}\n".encode())


async def _start_unless_stopped(node: "Node | ControllerNode", stop: asyncio.Event) -> bool:
    """Start the node. Return False if ``stop`` is set before it serves: a node waits for the others of its cluster."""

    async def end_start(limit: asyncio.Timeout) -> None:
        await stop.wait()
        limit.reschedule(0)

    watcher = Supervisor()
    try:
        async with asyncio.timeout(None) as limit:
            watcher.spawn(end_start(limit), "stop during the start")
            await node.start()
        return True
    except TimeoutError:
        if not stop.is_set():
            raise
        return False
    finally:
        await watcher.stop()


def stop_on_signals(stop: asyncio.Event) -> None:
    loop = asyncio.get_running_loop()

    def on_signal(number: signal.Signals) -> None:
        stop.set()
        # The second signal ends the process at once.
        loop.remove_signal_handler(number)
        signal.signal(number, signal.SIG_DFL)

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, on_signal, number)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        # The terminal was closed, and the command runs without nohup. Both the system and the shell send the signal, so
        # only the first one is handled.
        loop.add_signal_handler(signal.SIGHUP, stop.set)


def stop_with_stdin(*events: asyncio.Event) -> None:
    """Set the events when the other end of standard input is closed: by `ottla start --brokers` that stops all nodes,
    or because it was killed."""
    running, descriptor = asyncio.get_running_loop(), sys.stdin.fileno()

    def on_parent_gone() -> None:
        running.remove_reader(descriptor)
        for event in events:
            event.set()

    running.add_reader(descriptor, on_parent_gone)


def _explain_address(config: "BrokerConfig", error: OSError) -> int:
    if isinstance(error, ControllerAddressError):
        say(f"error: cannot listen on {error.strerror}")
        say(
            "fix: give the controller a free local address, in `listeners` and wherever controller.quorum.voters or "
            "controller.quorum.bootstrap.servers names it."
        )
        return 1
    listeners = ", ".join(f"{listener.host or '*'}:{listener.port}" for listener in config.broker_listeners)
    if error.errno == errno.EADDRINUSE:
        port = config.broker_listeners[0].port
        say(f"error: {listeners} is in use by another process")
        say(
            f"fix: stop that process, or choose another port: `ottla start --port {port + 1}`, or 0 for any free "
            f"one. On ports other than {DEFAULT_PORT}, services are off unless --services is given."
        )
    else:
        say(f"error: cannot listen on {listeners}: {error.strerror}")
        say("fix: choose a local address with --host and a port above 1023 with --port.")
    return 1


def _explain_directory(error: OSError) -> int:
    say(f"error: the broker cannot use {error.filename}: {error.strerror}")
    say("fix: give this user write permission, or choose another directory with --data.")
    return 1
