"""Runs a scan in all partitions of a store, wherever they are (docs/design/streams.md#interactive-queries).

Invariants: a result is complete or there is none, so a key is reported as missing only if every partition lacks it. A
forwarded scan is answered from local state alone, so it cannot loop. Queries run on threads of their own and take no
lock that a running task holds.

Any instance may have all rows of a page, so a page reads up to a whole page from each of them.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from heapq import merge
from typing import Final, Protocol

import msgspec
from msgspec import Struct

from ottla.client import AuthenticationError
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError
from ottla.services.security.peers import Peers
from ottla.services.security.settings import SecuritySettings
from ottla.streams.errors import StateError, StoreUnavailableError, UnknownStoreError
from ottla.streams.queries.reading import PartitionSnapshot, kind_of, read
from ottla.streams.queries.scans import Forwarded, Rows, Scan, first_page, merged
from ottla.streams.stores import StoreSpec
from ottla.streams.topology import Topology

FORWARD_PATH: Final = "/internal/scan"
MSGPACK: Final = "application/vnd.msgpack"
CONNECT_SECONDS: Final = 2.0
READ_SECONDS: Final = 5.0
THREADS: Final = 16
"""The threads of each pool. Every one may hold a snapshot of a store, which allows ``READERS_MAX`` of them."""


class Host(Struct, frozen=True):
    """An instance, with its ``application.server`` if it has one."""

    address: str | None = None
    is_local: bool = False


class Hosts(Struct, frozen=True):
    """The instances that have one partition of a store. None is active while its task moves."""

    active: Host | None
    standbys: tuple[Host, ...] = ()


ONLY_LOCAL: Final = Hosts(Host(is_local=True))
"""The hosts of a global table, which counts as one partition, and of all partitions in the test driver."""


class Partitions(Protocol):
    """The partitions of an application's stores. Any thread may call these methods."""

    def hosts(self, store: str) -> Sequence[Hosts]:
        """Return the hosts of each partition. Raises ``StoreUnavailableError`` if they are not known."""
        ...

    def partition_of(self, store: str, key: bytes) -> int | None:
        """Return the partition that most likely has a key, if there is one."""
        ...

    def snapshot(self, store: str, partition: int, *, stale: bool) -> AbstractContextManager[PartitionSnapshot]:
        """Return a local partition. Entering raises ``StoreUnavailableError`` unless it is current, or may be stale."""
        ...


class Router:
    """The queries of one instance. ``scan`` and ``answer`` block: call them through ``in_thread``."""

    def __init__(self, topology: Topology, partitions: Partitions, peers: Peers | None = None) -> None:
        self._peers = peers or Peers(SecuritySettings(), {})
        self.topology = topology
        self.partitions = partitions
        specs = (spec for part in (*topology.split(), *topology.global_parts) for spec in part.stores)
        self.specs = {spec.name: spec for spec in specs if kind_of(spec) is not None}
        # Idle threads end when their pool is collected. With one pool, two busy instances would wait for each other.
        self._querying, self._forwarding, self._answering = (
            ThreadPoolExecutor(THREADS, f"{topology.name}-{role}") for role in ("query", "forward", "answer")
        )

    def spec(self, store: str) -> StoreSpec:
        """Raises ``UnknownStoreError``."""
        if store not in self.specs:
            names = ", ".join(sorted(self.specs)) or "none"
            raise UnknownStoreError(f"the application has no queryable store {store!r}; it has {names}")
        return self.specs[store]

    async def in_thread[T](self, function: Callable[[], T]) -> T:
        return await asyncio.wrap_future(self._querying.submit(function))

    def scan(self, scan: Scan) -> Rows:
        """Return the first page of a scan. Raises ``StoreUnavailableError``."""
        hosts = dict(enumerate(self.partitions.hosts(scan.store)))
        likely = None if scan.key is None else self.partitions.partition_of(scan.store, scan.key)
        results = []
        if likely is not None and likely in hosts:
            results = self._gather(scan, {likely: hosts.pop(likely)})
        # The input may have been written with another partitioner, and a processor may store any key.
        if not any(result.rows for result in results):
            results += self._gather(scan, hosts)
        return merged(scan, results)

    async def answer(self, forwarded: Forwarded) -> bytes:
        """Return the encoded rows of local partitions, for another instance."""
        if forwarded.application != self.topology.name:
            raise UnknownStoreError(f"this is an instance of {self.topology.name!r}, not {forwarded.application!r}")
        reading = self._answering.submit(self._read, forwarded.scan, set(forwarded.partitions))
        return msgspec.msgpack.encode(await asyncio.wrap_future(reading))

    def _gather(self, scan: Scan, hosts: dict[int, Hosts]) -> list[Rows]:
        """Read each partition from the first of its hosts that can serve it."""
        untried = {
            partition: [*filter(None, [known.active]), *(known.standbys if scan.stale else ())]
            for partition, known in hosts.items()
        }
        reasons = dict.fromkeys(hosts, "its task is moving in a rebalance")
        results = []
        while reasons:
            wanted: dict[Host, list[int]] = defaultdict(list)
            for partition, reason in reasons.items():
                if not untried[partition]:
                    raise StoreUnavailableError(f"partition {partition} of {scan.store!r} is not available: {reason}")
                wanted[untried[partition].pop(0)].append(partition)
            answers = self._ask(scan, wanted)
            reasons = {partition: reason for answer in answers for partition, reason in answer.unavailable.items()}
            results += answers
        return results

    def _ask(self, scan: Scan, wanted: dict[Host, list[int]]) -> list[Rows]:
        remote = [
            self._forwarding.submit(self._forward, host, scan, partitions)
            for host, partitions in wanted.items()
            if not host.is_local
        ]
        local = [self._read(scan, partitions) for host, partitions in wanted.items() if host.is_local]
        return local + [request.result() for request in remote]

    def _read(self, scan: Scan, partitions: Iterable[int]) -> Rows:
        spec, snapshots, unavailable = self.spec(scan.store), [], {}
        with ExitStack() as stack:
            for partition in partitions:
                try:
                    snapshot = self.partitions.snapshot(scan.store, partition, stale=scan.stale)
                    snapshots.append(stack.enter_context(snapshot))
                except (StoreUnavailableError, StateError) as error:
                    unavailable[partition] = str(error)
            try:
                runs = [read(spec, snapshot, scan) for snapshot in snapshots]
                rows, has_more = first_page(merge(*runs, reverse=scan.reverse), scan.limit)
            except StateError as error:  # A task was closed meanwhile.
                return Rows(unavailable=dict.fromkeys(partitions, str(error)))
        stale = any(snapshot.stale for snapshot in snapshots)
        return Rows(rows=rows, has_more=has_more, stale=stale, unavailable=unavailable)

    def _forward(self, host: Host, scan: Scan, partitions: list[int]) -> Rows:
        if host.address is None:
            reason = "its owner serves no queries: give each instance http= or application.server"
            return Rows(unavailable=dict.fromkeys(partitions, reason))
        try:
            authorization = self._peers.authorization()
        except (AuthenticationError, ConnectionError) as error:
            return Rows(unavailable=dict.fromkeys(partitions, f"this instance cannot log in to its owner: {error}"))
        client = HttpClient(
            Endpoint(f"{self._peers.scheme}://{host.address}", authorization),
            connect_seconds=CONNECT_SECONDS,
            read_seconds=READ_SECONDS,
            tls=self._peers.context,
            proxy=lambda _: None,
        )
        body = msgspec.msgpack.encode(Forwarded(application=self.topology.name, scan=scan, partitions=partitions))
        try:
            response = client.request("POST", FORWARD_PATH, body, {"Content-Type": MSGPACK})
            if response.ok:
                return msgspec.msgpack.decode(response.body, type=Rows)
            reason = f"answers {response.status_text}: {response.body[:200].decode(errors='replace')}"
        except TransportError as error:
            reason = f"does not answer: {error}"
        except msgspec.DecodeError:
            reason = "is not a streams instance: check application.server"
        return Rows(unavailable=dict.fromkeys(partitions, f"{host.address} {reason}"))
