"""What the listeners of a node share, and what each has for itself."""

from __future__ import annotations

import asyncio
import errno
import inspect
import select
import socket
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from harness.listening import frame
from harness.nodes import config_of
from ottla.broker.controller_node import ControllerNode
from ottla.broker.node import Node
from ottla.broker.server.listeners import AddressError, Listeners
from ottla.config.broker import BrokerConfig
from ottla.runtime.clock import SystemClock
from ottla.runtime.supervisor import Supervisor

TWO = {
    "listeners": "CLIENTS://127.0.0.1:0,BROKERS://127.0.0.1:0",
    "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "BROKERS",
    "quota.window.num": "3",
}


async def accepted(changes: Mapping[str, str], *, first: Mapping[str, str] | None = None) -> list[int]:
    """Of 20 connections to each listener at once, those that were not kept waiting. ``first``: the settings before."""
    supervisor = Supervisor()
    listeners = Listeners(BrokerConfig.parse(TWO | dict(changes if first is None else first)), supervisor)
    listeners.bind()
    if first is not None:
        listeners.set_config(BrokerConfig.parse(TWO | dict(changes)))
    listeners.open({}, SystemClock())
    bound = [listener for _, listener in listeners._bound]
    writers = []
    for listener in bound:
        writers += [(await asyncio.open_connection("127.0.0.1", listener.port))[1] for _ in range(20)]
    await asyncio.sleep(0.05)
    counts = [listener.connection_count for listener in bound]
    for writer in writers:
        writer.close()
    await listeners.stop(0.5)
    await supervisor.stop()
    return counts


@pytest.mark.parametrize(
    ("changes", "counts"),
    [
        ({}, [20, 20]),
        # Two seconds' worth and one; where brokers meet only what is set for that listener counts.
        ({"max.connection.creation.rate": "2"}, [5, 20]),
        ({"listener.name.brokers.max.connection.creation.rate": "1"}, [20, 3]),
        ({"max.connection.creation.rate": "2", "listener.name.clients.max.connection.creation.rate": "1"}, [3, 20]),
    ],
)
def test_connections_wait_where_they_come_too_fast(changes: Mapping[str, str], counts: list[int]) -> None:
    assert asyncio.run(accepted(changes)) == counts


def test_the_rate_may_change_while_it_runs() -> None:
    assert asyncio.run(accepted({"max.connection.creation.rate": "2"}, first={})) == [5, 20]


@pytest.mark.parametrize("node_class", [Node, ControllerNode])
async def test_a_request_that_arrives_as_the_start_fails_is_awaited(tmp_path: Path, node_class: type) -> None:
    node = node_class(config_of(tmp_path))
    answers = []

    def serve(*_: object) -> object:
        answers.append(asyncio.Event().wait())
        return answers[-1]

    async def assemble(*_: object) -> None:
        node._listeners.open({}, SystemClock())
        node._listeners.intercept(serve)
        ((_, listener),) = node._listeners._bound
        client.connect(("127.0.0.1", listener.port))
        while not listener.connection_count:
            await asyncio.sleep(0)
        client.sendall(frame(b"request"))
        (connection,) = listener._connections
        select.select([connection._sock], [], [], 30)
        # The loop reads the request in the next iteration, and serves it in the one in which this task fails.
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        raise OSError("no room")

    node._assemble = assemble
    with socket.socket() as client, pytest.raises(OSError, match="no room"):
        await node.start()
    assert [inspect.getcoroutinestate(answer) for answer in answers] == [inspect.CORO_CLOSED]


@pytest.mark.skipif(sys.platform != "linux", reason="other systems refuse the second bind")
async def test_a_port_that_is_taken_during_the_start_is_named() -> None:
    """Two brokers that start at the same moment can both bind a port, but only one can listen."""
    listeners = Listeners(BrokerConfig.parse(TWO), Supervisor())
    listeners.bind()
    port = listeners.by_name()["BROKERS"].port
    with socket.create_server(("127.0.0.1", port)), pytest.raises(AddressError, match="BROKERS://") as refused:
        listeners.open({}, SystemClock())
    await listeners.abandon()
    assert refused.value.errno == errno.EADDRINUSE
