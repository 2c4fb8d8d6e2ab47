"""Reads the committed rows of a persistent query's table, from whichever servers have its partitions."""

from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from ottla.runtime.slicing import time_sliced
from ottla.sql.operators.topology import Materialization
from ottla.streams.queries.router import Router
from ottla.streams.queries.scans import Row, Scan, successor
from ottla.streams.queries.views import key_serde
from ottla.streams.stores.session import SessionStoreSpec
from ottla.streams.stores.window import WindowStoreSpec
from ottla.streams.windows.keys import Windowed


class TableReader:
    """Its rows have the key columns, the other columns, the timestamp, and the bounds of a window."""

    def __init__(self, router: Router, materialization: Materialization) -> None:
        self.router = router
        self.store = materialization.store
        self._row_of = materialization.row_of
        self._spec = router.spec(materialization.store)
        self._key = key_serde(self._spec)
        is_window_store = isinstance(self._spec, WindowStoreSpec | SessionStoreSpec)
        self.has_window_in_key = materialization.is_windowed and not is_window_store
        """True for a table over a topic with windowed keys. It is always scanned."""

    async def rows(
        self, keys: Sequence[Sequence[Any]] | None, starts: tuple[int, int], *, stale: bool
    ) -> AsyncGenerator[tuple[Any, ...]]:
        """Yield the rows of all keys, or at least of some. Raises ``StoreUnavailableError``.

        ``starts`` is a range that includes the wanted windows. ``stale`` allows reads from standby replicas.
        """
        store = self.store
        scans = [Scan(store=store, time_from=starts[0], time_to=starts[1], stale=stale)]
        if self.has_window_in_key:
            scans = [Scan(store=store, stale=stale)]
        elif keys is not None:
            serialized = dict.fromkeys(map(self._key.serialize, keys))
            scans = [replace(scans[0], start=data, end=successor(data)) for data in serialized]
        hosts = (host for known in self.router.partitions.hosts(store) for host in (known.active, *known.standbys))
        is_local = all(host is None or host.is_local for host in hosts)
        async for first in time_sliced(scans):
            scan: Scan | None = first
            while scan is not None:
                # A request to another server blocks; a local read is faster than the switch to a thread.
                page = (
                    self.router.scan(scan) if is_local else await self.router.in_thread(partial(self.router.scan, scan))
                )
                async for entry in time_sliced(page.rows):
                    if (row := self._decoded(entry)) is not None:
                        yield row
                scan = replace(scan, after=page.rows[-1].position) if page.has_more else None

    def _decoded(self, entry: Row) -> tuple[Any, ...] | None:
        key, bounds = self._key.deserialize(entry.key), self._bounds(entry)
        if self.has_window_in_key:
            key, bounds = key.key, (key.start, key.end)
        row = self._row_of(Windowed(key, *bounds) if bounds else key, self._spec.value.deserialize(entry.value))
        return None if row is None else (*key, *row, entry.timestamp, *(bounds or ()))

    def _bounds(self, entry: Row) -> tuple[int, int] | None:
        if isinstance(self._spec, WindowStoreSpec):
            return entry.time, self._spec.end_of(entry.time)
        return (int.from_bytes(entry.tail), entry.time) if isinstance(self._spec, SessionStoreSpec) else None
