"""The typed query API, which a running instance and the test driver share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, TypedDict, Unpack, overload

from ottla.formats.serdes import Serde
from ottla.services.errors import is_retriable
from ottla.streams.dsl import GlobalTable, Table
from ottla.streams.durations import timestamp_ms
from ottla.streams.errors import QueryError, UnknownStoreError, serialization_error
from ottla.streams.queries.reading import Kind, kind_of
from ottla.streams.queries.router import Router
from ottla.streams.queries.scans import (
    PAGE_ROWS,
    PAGE_ROWS_MAX,
    Row,
    Scan,
    decode_cursor,
    encode_cursor,
    successor,
)
from ottla.streams.stores import MemoryBackend, Store, StoreSpec
from ottla.streams.stores.ordered import prefix_end
from ottla.streams.stores.segmented import SegmentedSpec
from ottla.streams.stores.session import SessionStore
from ottla.streams.stores.window import WindowStore, WindowStoreSpec
from ottla.streams.windows.keys import Windowed

if TYPE_CHECKING:
    from ottla.streams.processors.stores import KeyValueStore, StoreDefinition, VersionedStore


KeyRange = tuple[bytes, bytes | None]
"""Serialized keys from the first up to, not including, the second."""

_TIMES: Final[dict[str, tuple[Kind, ...]]] = {
    "time_from": ("window", "session"),
    "time_to": ("window", "session"),
    "as_of": ("versioned",),
}
"""The kinds of stores to which each option applies."""


@dataclass(frozen=True)  # Not a Struct, which web frameworks cannot serialize.
class Entry[R, V]:
    """A key with its committed value. ``stale``: it is from a replica that may be behind."""

    key: R
    value: V
    timestamp: int
    stale: bool = False


@dataclass(frozen=True)
class Page[R, V]:
    """Entries in key order. Unless ``next`` is None, repeat the query with ``after=page.next`` for more."""

    entries: list[Entry[R, V]]
    next: str | None = None
    stale: bool = False


class ScanOptions(TypedDict, total=False):
    """``time_from`` and ``time_to`` select windows by their start, and sessions by overlap; both are inclusive.

    ``as_of`` selects the values of a versioned store that were valid at that time. Times are milliseconds since the
    epoch, or a ``datetime`` with a time zone.
    """

    reverse: bool
    limit: int
    after: str | None
    time_from: int | datetime | None
    time_to: int | datetime | None
    as_of: int | datetime | None


class StoreView[K, R, V]:
    """The committed state of a store in all instances. Keys of type ``K`` select entries with keys of type ``R``.

    Those differ in window and session stores, where ``R`` is ``Windowed[K]``. Keys are ordered by their bytes. Queries
    raise ``StoreUnavailableError``, which is retriable, ``QueryError``, and ``TypeError`` for a key of another type.
    """

    def __init__(self, router: Router, store: str, *, stale: bool) -> None:
        self._router = router
        self._spec = router.spec(store)
        self._stale = stale

    async def get(self, key: K, *, as_of: int | datetime | None = None) -> Entry[R, V] | None:
        """Return the entry of a key, or None: its last window, or in a versioned store the version valid ``as_of``."""
        page = await self.fetch(key, as_of=as_of, limit=1, reverse=isinstance(self._spec, SegmentedSpec))
        return next(iter(page.entries), None)

    async def fetch(self, key: K, **options: Unpack[ScanOptions]) -> Page[R, V]:
        """Return the windows or sessions of a key, in the order of time."""
        return await self._page(lambda: key_range(serialized := self._serialize(key), serialized), options)

    async def range(self, start: K | None, end: K | None, **options: Unpack[ScanOptions]) -> Page[R, V]:
        """Return the entries from ``start`` to ``end``, both included. None leaves a side open."""
        bounds = start, end
        return await self._page(
            lambda: key_range(*(None if key is None else self._serialize(key) for key in bounds)), options
        )

    async def prefix(self, prefix: K | bytes, **options: Unpack[ScanOptions]) -> Page[R, V]:
        """Return the entries whose serialized keys begin with the bytes of ``prefix``."""
        return await self._page(
            lambda: prefix_range(prefix if isinstance(prefix, bytes) else self._serialize(prefix)), options
        )

    async def all(self, **options: Unpack[ScanOptions]) -> Page[R, V]:
        """Return the entries of all keys."""
        return await self.range(None, None, **options)

    async def _page(self, keys: Callable[[], KeyRange], options: ScanOptions) -> Page[R, V]:
        def query() -> Page[R, V]:  # Serdes run here too: they may wait for a schema registry.
            scan = scan_of(self._spec, keys(), options, stale=self._stale)
            return read_page(self._router, scan, key_serde(self._spec).deserialize, value_reader(self._spec))

        return await self._router.in_thread(query)

    def _serialize(self, key: object) -> bytes:
        serde = key_serde(self._spec)
        if key is None:
            raise QueryError("a key cannot be None")
        try:
            return serde.serialize(key)
        except Exception as error:
            if is_retriable(error):
                raise
            raise serialization_error(f"a key for the store {self._spec.name!r}", serde, error) from error


class Stores:
    """Finds the view of a store by its table, its definition or its name: ``instance.store(counts)``."""

    def __init__(self, router: Router) -> None:
        self._router = router

    @overload
    def __call__[K, V](
        self,
        store: Table[Windowed[K], V] | StoreDefinition[WindowStore[K, V]] | StoreDefinition[SessionStore[K, V]],
        *,
        stale: bool = False,
    ) -> StoreView[K, Windowed[K], V]: ...

    @overload
    def __call__[K, V](
        self,
        store: Table[K, V]
        | GlobalTable[K, V]
        | StoreDefinition[KeyValueStore[K, V]]
        | StoreDefinition[VersionedStore[K, V]],
        *,
        stale: bool = False,
    ) -> StoreView[K, K, V]: ...

    @overload
    def __call__(self, store: str, *, stale: bool = False) -> StoreView[Any, Any, Any]: ...

    def __call__(self, store: Any, *, stale: bool = False) -> StoreView[Any, Any, Any]:
        """Raises ``UnknownStoreError``. With ``stale``, a standby replica answers while the active task cannot."""
        if isinstance(store, str):
            return StoreView(self._router, store, stale=stale)
        if store.topology is not self._router.topology:
            raise UnknownStoreError("the store belongs to another App")
        spec = store.store if isinstance(store, Table | GlobalTable) else store.spec
        if spec is None:
            raise UnknownStoreError("the table is not materialized: give its last operation a name")
        return StoreView(self._router, spec.name, stale=stale)


def key_range(start: bytes | None, end: bytes | None) -> KeyRange:
    """Return the range that includes both keys. Raises ``QueryError``."""
    if start is not None and end is not None and start > end:
        raise QueryError(
            "the range starts after its end. Keys are ordered by their bytes, so negative numbers come last; for "
            "descending order, use reverse"
        )
    return start or b"", None if end is None else successor(end)


def prefix_range(prefix: bytes) -> KeyRange:
    return prefix, prefix_end(prefix)


def scan_of(spec: StoreSpec, keys: KeyRange, options: ScanOptions, *, stale: bool) -> Scan:
    """Return the scan for a query. Raises ``QueryError`` for an option that is invalid, or not for this store."""
    if unknown := options.keys() - ScanOptions.__optional_keys__:
        raise QueryError(f"unknown option {min(unknown)!r}")
    times: dict[str, Any] = {name: time for name in _TIMES if (time := options.get(name)) is not None}
    for name, time in times.items():
        if (kind := kind_of(spec)) not in _TIMES[name]:
            raise QueryError(f"{name} needs a {' or '.join(_TIMES[name])} store, but {spec.name!r} is a {kind} store")
        try:
            times[name] = timestamp_ms(time)
        except (TypeError, ValueError) as error:
            raise QueryError(f"{name}: {error}") from None
    limit, after = options.get("limit", PAGE_ROWS), options.get("after")
    if type(limit) is not int or not 1 <= limit <= PAGE_ROWS_MAX:
        raise QueryError(f"limit must be an integer from 1 to {PAGE_ROWS_MAX}, not {limit!r}")
    scan = Scan(
        store=spec.name,
        start=keys[0],
        end=keys[1],
        reverse=bool(options.get("reverse")),
        limit=limit,
        after=None if after is None else decode_cursor(after),
        stale=bool(stale),
        **times,
    )
    if scan.time_from > scan.time_to:
        raise QueryError("time_from is after time_to")
    return scan


def read_page(
    router: Router, scan: Scan, read_key: Callable[[bytes], Any], read_value: Callable[[bytes], Any]
) -> Page[Any, Any]:
    """Run a scan, and deserialize its rows."""
    spec, result = router.spec(scan.store), router.scan(scan)
    entries = [
        Entry(_windowed(spec, read_key(row.key), row), read_value(row.value), row.timestamp, row.stale)
        for row in result.rows
    ]
    return Page(entries, encode_cursor(result.rows[-1].position) if result.has_more else None, result.stale)


def key_serde(spec: StoreSpec) -> Serde:
    """Return the serde of the keys by which a store is queried."""
    return spec.key.inner if isinstance(spec, SegmentedSpec) else spec.key


def value_reader(spec: StoreSpec) -> Callable[[bytes], Any]:
    """Return the deserializer of a store's values. It raises ``StateError``."""
    return Store(spec, MemoryBackend()).decode


def _windowed(spec: StoreSpec, key: Any, row: Row) -> Any:
    if isinstance(spec, WindowStoreSpec):
        return Windowed(key, row.time, spec.end_of(row.time))
    return Windowed(key, int.from_bytes(row.tail), row.time) if isinstance(spec, SegmentedSpec) else key
