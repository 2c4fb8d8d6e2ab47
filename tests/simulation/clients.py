"""The load: idempotent producers with acks=all, and readers that check every byte.

As in ``chaos.workloads.log``, they speak the protocol without a client library, and a producer sends the same bytes
again until they are acknowledged. So no library hides that a cluster loses, repeats or reorders records.
"""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Callable, Sequence
from random import Random
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from chaos.history import BEGINS, ENDS, RUN, Event, History, Key, Poll, Send, Value, Watch, make_record, read_record
from harness.raw import (
    ANY_EPOCH,
    FETCH,
    FETCH_VERSION,
    INIT_PRODUCER_BODY,
    INIT_PRODUCER_ID,
    LIST_OFFSETS,
    LIST_OFFSETS_VERSION,
    METADATA,
    PRODUCE,
    RETRIABLE,
    ProtocolFailure,
    Reader,
    build_batch,
    fetch_body,
    list_offset_body,
    parse_fetch,
    parse_init_producer,
    parse_list_offset,
    parse_produce,
    produce_body,
    string,
)
from ottla.wire import decode, encode
from ottla.wire.apis import API_SPECS

if TYPE_CHECKING:
    from simulation.network import SocketModule

Address = tuple[str, int]

ANSWER_SECONDS = 35.0
"""How long a client waits for an answer. A node answers a Produce request after 30 s at the latest."""
CONNECT_SECONDS = 3.0
PAUSE_SECONDS = 0.1
LEADER_NOT_AVAILABLE = 5
IN_FLIGHT_MAX = 5
OUT_OF_ORDER = 45
LATEST = -1


class Lost(Exception):
    """The connection has ended, or an answer did not come in time."""


class Wire(asyncio.Protocol):
    """One connection. Answers come in the order of the requests."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport
        self._received = bytearray()
        self._waiting: deque[asyncio.Future[Reader]] = deque()
        self._correlation = 0
        self.leader_epoch = ANY_EPOCH
        self.lost = False

    @classmethod
    async def open(cls, sockets: SocketModule, address: Address) -> Wire:
        """Connect. Raises ``Lost``."""
        loop = asyncio.get_running_loop()
        sock: Any = sockets.socket()
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                await loop.sock_connect(sock, address)
                _, wire = await loop.create_connection(cls, sock=sock)
        except OSError as error:
            sock.close()
            raise Lost(f"no connection: {error}") from error
        return wire

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # it is one for streams

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost = True
        for waiting in self._waiting:
            if not waiting.done():
                waiting.set_exception(Lost(f"connection lost: {exc}"))
                waiting.exception()  # Perhaps nothing waits for it any more.
        self._waiting.clear()

    def data_received(self, data: bytes) -> None:
        self._received += data
        while len(self._received) >= 4:
            end = 4 + struct.unpack_from(">i", self._received)[0]
            if len(self._received) < end:
                return
            frame = bytes(self._received[8:end])
            del self._received[:end]
            waiting = self._waiting.popleft()
            if not waiting.done():
                waiting.set_result(Reader(frame))

    def send(self, api_key: int, version: int, body: bytes) -> asyncio.Future[Reader]:
        """Send a request and return the future of its answer."""
        future: asyncio.Future[Reader] = asyncio.get_running_loop().create_future()
        if self.lost:
            future.set_exception(Lost("connection lost"))
            return future
        self._correlation += 1
        frame = struct.pack(">hhi", api_key, version, self._correlation) + string("load") + body
        self._waiting.append(future)
        self._transport.write(struct.pack(">i", len(frame)) + frame)
        return future

    async def request(self, api_key: int, version: int, body: bytes) -> Reader:
        """Send a request and return its answer. Raises ``Lost``."""
        return await answer(self.send(api_key, version, body))

    async def call(self, request: Any, version: int) -> Any:
        """Send a generated message and return the decoded response. Raises ``Lost``."""
        header_tags = b"\0" if version >= request.FLEXIBLE_FROM else b""
        body = await self.request(request.API_KEY, version, header_tags + encode(request, version))
        return decode(API_SPECS[request.API_KEY].load_response(), body.buffer[len(header_tags) :], version)

    def close(self) -> None:
        self._transport.abort()


async def answer(future: asyncio.Future[Reader]) -> Reader:
    """Wait for an answer. Raises ``Lost``."""
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            return await future
    except TimeoutError:
        raise Lost("no answer in time") from None


class Stage(Struct, kw_only=True):
    """What all clients share."""

    history: History
    sockets: Any
    bootstrap: Sequence[Address]
    seed: int
    pause: float
    """The mean time between two requests of a producer, in seconds."""
    values: dict[Key, int] = {}
    epochs: dict[Key, int] = {}
    """The latest known leader epochs."""
    processes: int = 0

    def new_process(self) -> int:
        """Return a new process number."""
        self.processes += 1
        return self.processes

    def new_send(self, key: Key) -> Send:
        """Return a new value for this key."""
        self.values[key] = self.values.get(key, 0) + 1
        return Send(key, None, self.values[key])

    async def connect_to_leader(self, key: Key, dice: Random) -> Wire:
        """Ask any node for the leader of a partition and connect to it. Raises ``Lost`` and ``ProtocolFailure``."""
        topic, partition = self.history.header.keys[key]
        wire = await Wire.open(self.sockets, dice.choice(self.bootstrap))
        try:
            found = await wire.request(METADATA, 7, struct.pack(">i", 1) + string(topic) + b"\0")
            address, leader_epoch = parse_leader(found, partition)
        finally:
            wire.close()
        if leader_epoch < self.epochs.get(key, ANY_EPOCH):
            raise ProtocolFailure("Metadata, older than what is known", LEADER_NOT_AVAILABLE)
        self.epochs[key] = leader_epoch
        leader = await Wire.open(self.sockets, address)
        leader.leader_epoch = leader_epoch
        return leader


def parse_leader(found: Reader, partition: int) -> tuple[Address, int]:
    """Return the address of the leader and its epoch from the response of Metadata v7. Raises ``ProtocolFailure``."""
    brokers = {}
    found.int32()
    for _ in range(found.int32()):
        node_id, host, port, _rack = found.int32(), found.string(), found.int32(), found.string()
        brokers[node_id] = str(host), port
    _cluster_id, _controller = found.string(), found.int32()
    for _ in range(found.int32()):
        code, _name, _internal = found.int16(), found.string(), found.raw(1)
        if code:
            raise ProtocolFailure("Metadata", code)
        for _ in range(found.int32()):
            code, number, leader, leader_epoch = found.int16(), found.int32(), found.int32(), found.int32()
            for _ in range(3):
                found.raw(4 * found.int32())
            if number == partition:
                if leader not in brokers:
                    raise ProtocolFailure("Metadata", code or LEADER_NOT_AVAILABLE)
                return brokers[leader], leader_epoch
    raise ProtocolFailure("Metadata", 3)


class Client:
    """One client, which is one process of the history."""

    def __init__(self, stage: Stage, name: str, key: Key) -> None:
        self.stage = stage
        self.history = stage.history
        self.name = name
        self.key = key
        self.place = stage.history.header.keys[key]
        self.dice = Random(f"{name} {stage.seed}")
        self.process = stage.new_process()
        self.enough = False
        self.ended = False

    async def run(self) -> None:
        """Work until ``enough`` is true and everything is answered."""
        self.history.mark(RUN, BEGINS, worker=self.name)
        while not self.done():
            wire = None
            try:
                wire = await self.connect()
                await self.session(wire)
            except ProtocolFailure as failure:
                if failure.code not in RETRIABLE:
                    self.history.alarm(self.process, f"{self.doing()}: {failure}", worker=self.name)
                    break
            except Lost:
                pass
            finally:
                if wire is not None:
                    wire.close()
            await asyncio.sleep(PAUSE_SECONDS * self.dice.random() * 2)
        self.history.mark(RUN, ENDS, worker=self.name)
        self.ended = True

    async def connect(self) -> Wire:
        return await self.stage.connect_to_leader(self.key, self.dice)

    def done(self) -> bool:
        return self.enough

    def doing(self) -> str:
        """Describe the present request for an alarm."""
        raise NotImplementedError

    async def session(self, wire: Wire) -> None:
        """Use one connection."""
        raise NotImplementedError

    def invoke(self, f: str, steps: Sequence[Any] = ()) -> Event:
        return self.history.invoke(self.process, f, steps, worker=self.name)


class Batch(Struct, frozen=True, kw_only=True):
    """A batch, which is sent again with the same bytes until it is acknowledged."""

    invoked: Event
    sends: list[Send]
    encoded: bytes


class Producer(Client):
    """An idempotent producer with acks=all and up to five batches in flight."""

    def __init__(self, stage: Stage, name: str, key: Key) -> None:
        super().__init__(stage, name, key)
        self._identity: tuple[int, int] | None = None
        self._sequence = 0
        self._waiting: deque[Batch] = deque()
        self._in_flight_max = 1  # Any first sequence is accepted, so the first batch goes alone.

    def done(self) -> bool:
        return self.enough and not self._waiting

    def doing(self) -> str:
        first = self._waiting[0].sends[0].value if self._waiting else "nothing"
        return f"sending {first} and what follows to {self.history.header.name(self.key)}"

    async def session(self, wire: Wire) -> None:
        if self._identity is None:
            self._identity = parse_init_producer(await wire.request(INIT_PRODUCER_ID, 0, INIT_PRODUCER_BODY))
        while not self.done():
            if not self._waiting:
                for _ in range(self.dice.randint(1, self._in_flight_max)):
                    self._waiting.append(self._new_batch(self._identity))
            await self._deliver(wire)
            await asyncio.sleep(self.dice.expovariate(1 / self.stage.pause))

    def _new_batch(self, identity: tuple[int, int]) -> Batch:
        sends = [self.stage.new_send(self.key) for _ in range(self.dice.randint(1, 4))]
        records = [make_record(self.key, int(send.value), self.name, self.dice.choice((0, 200))) for send in sends]
        encoded = build_batch(records, producer_id=identity[0], epoch=identity[1], sequence=self._sequence)
        self._sequence += len(sends)
        return Batch(invoked=self.invoke("send", sends), sends=sends, encoded=encoded)

    async def _deliver(self, wire: Wire) -> None:
        """Send all batches that are not acknowledged. Raises the first failure after the last answer."""
        batches, failure = tuple(self._waiting), None
        sent = [wire.send(PRODUCE, 3, produce_body(*self.place, batch.encoded, acks=-1)) for batch in batches]
        for batch, future in zip(batches, sent, strict=True):
            try:
                base = parse_produce(await answer(future))
            except ProtocolFailure as error:
                # Behind a batch that was refused, the next ones are out of order.
                if failure is None or error.code not in {OUT_OF_ORDER, *RETRIABLE}:
                    failure = error
                continue
            self._waiting.remove(batch)
            self._in_flight_max = IN_FLIGHT_MAX
            placed = [Send(send.key, base + delta, send.value) for delta, send in enumerate(batch.sends)]
            self.history.complete(batch.invoked, "ok", placed)
        if failure is not None:
            raise failure


class Follower(Client):
    """Reads one partition from its start, and asks for its end from time to time."""

    def __init__(self, stage: Stage, name: str, key: Key) -> None:
        super().__init__(stage, name, key)
        self.position = 0
        self.history.complete(self.invoke("assign"), "ok")

    def doing(self) -> str:
        return f"reading {self.history.header.name(self.key)} at {self.position}"

    async def session(self, wire: Wire) -> None:
        while not self.enough:
            await self.poll(wire, max_wait_ms=self.dice.choice((100, 500, 2000)))
            if self.dice.random() < 0.2:
                await self.look(wire)

    async def poll(self, wire: Wire, *, max_wait_ms: int) -> None:
        """Fetch once."""

        async def fetch() -> list[Any]:
            body = fetch_body(*self.place, self.position, leader_epoch=wire.leader_epoch, max_wait_ms=max_wait_ms)
            fetched = parse_fetch(await wire.request(FETCH, FETCH_VERSION, body), self.position)
            self.position = fetched.next_offset
            found: list[tuple[int, Value]] = [
                (record.offset, read_record(self.key, record.value)) for record in fetched.records
            ]
            return [Poll({self.key: found})] if found else []

        await self._operation("poll", fetch)

    async def look(self, wire: Wire) -> int:
        """Return the end of the partition, which must never fall."""

        async def ask() -> list[Any]:
            body = list_offset_body(*self.place, LATEST, wire.leader_epoch)
            found = parse_list_offset(await wire.request(LIST_OFFSETS, LIST_OFFSETS_VERSION, body))
            return [Watch("end", self.key, found)]

        return int((await self._operation("watch", ask))[0].number)

    async def _operation(self, name: str, work: Callable[[], Any]) -> list[Any]:
        invoked = self.invoke(name)
        try:
            steps: list[Any] = await work()
        except (Lost, ProtocolFailure) as failure:
            self.history.complete(invoked, "fail", err=str(failure))
            raise
        self.history.complete(invoked, "ok", steps)
        return steps


class LastReader(Follower):
    """Reads a whole partition once, after all faults."""

    async def session(self, wire: Wire) -> None:
        end = await self.look(wire)
        while self.position < end:
            await self.poll(wire, max_wait_ms=500)
        self.enough = True
