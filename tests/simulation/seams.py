"""The places where the product reaches the world outside of its process, and what stands there in a simulation.

A node gets its disk, clock and random numbers as arguments. What remains are sockets, the system calls that send a
file, and the threads that flush. They are replaced in the modules that use them, for as long as a simulation runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from harness import raw
from ottla.metadata import hosts
from ottla.net import dial, listener, outbox
from ottla.storage.flush import group_commit
from simulation.disk import SimulatedDisk
from simulation.network import Network, SocketModule
from simulation.world import SimulatedClock, World

if TYPE_CHECKING:
    from ottla.runtime.turn import Turn
    from ottla.storage.flush.group_commit import FlushRequest


@contextmanager
def installed(world: World, network: Network, *, one_host: bool = False) -> Iterator[None]:
    """Connect the modules of the product with a simulated world.

    Its machines have loopback addresses, which stand for separate hosts unless ``one_host`` is set.
    """
    sockets, clock = SocketModule(network), SimulatedClock(world)
    replaced: list[tuple[Any, str, Any]] = [
        (listener, "socket", sockets),
        (dial, "socket", sockets),
        (outbox, "os", SimpleNamespace(pread=partial(_read_file, world))),
        (outbox, "SENDFILE", partial(_send_file, world)),
        (group_commit, "_FlushThread", partial(FlushThread, world)),
        (group_commit, "monotonic", clock.monotonic),
        (raw, "time", clock),
    ]
    if not one_host:
        replaced.append((hosts, "is_loopback", lambda _host: False))
    before = [(module, name, getattr(module, name)) for module, name, _ in replaced]
    for module, name, value in replaced:
        setattr(module, name, value)
    try:
        yield
    finally:
        for module, name, value in before:
            setattr(module, name, value)


def _disk(world: World) -> SimulatedDisk:
    disk = world.process.disk
    assert disk is not None, "only nodes send files"
    return disk


def _read_file(world: World, descriptor: int, size: int, position: int) -> bytes:
    return _disk(world).read(descriptor, size, position)


def _send_file(world: World, sock: int, descriptor: int, position: int, count: int) -> int:
    data = _disk(world).read(descriptor, min(count, 1 << 20), position)
    return int(world.process.descriptors[sock].send(data)) if data else 0


class FlushThread(group_commit._FlushThread):
    """The thread that flushes the logs of one directory, without a thread."""

    def __init__(
        self,
        world: World,
        directory: str,
        turn: Turn,
        finish: Callable[[str, list[FlushRequest], Exception | None], None],
    ) -> None:
        self._world = world
        self._process = world.process
        self._requests: list[FlushRequest] = []
        self._runs = False
        self._turn = turn
        self._finish = finish
        self._failure: Exception | None = None
        self.directory = directory
        self.queue: Any = SimpleNamespace(put=self._put)
        self.thread: Any = SimpleNamespace(join=self._flush_all)
        self.pool: Any = SimpleNamespace(map=map, shutdown=lambda: None)

    def _put(self, request: FlushRequest | None) -> None:
        if request is not None:
            self._requests.append(request)
            self._begin()

    def _begin(self) -> None:
        if self._requests and not self._runs:
            self._runs = True
            self._world.after(self._seconds(), self._run)

    def _seconds(self) -> float:
        disk = self._process.disk
        assert disk is not None
        return disk.storage.sync_seconds * (0.5 + self._world.rng.random())

    def _run(self) -> None:
        if self._process.alive:
            self._process.call(self._flush_all)
            self._world.after(self._seconds() / 2, self._end)

    def _end(self) -> None:
        self._runs = False
        self._begin()

    def _flush_all(self) -> None:
        """Flush what is queued now, and report it."""
        requests, self._requests = self._requests, []
        if not requests:
            return
        if self._failure is None:
            try:
                self._flush_with_retries(requests)
            except Exception as error:
                self._failure = error
        self._turn.run_from_thread(partial(self._finish, self.directory, requests, self._failure))
