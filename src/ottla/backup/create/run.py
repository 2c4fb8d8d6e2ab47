"""Adds restore points to a backup: continues from its newest entry, and repeats attempts that fail."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.backup.create.copier import Copier, Observer
from ottla.backup.create.copies import Copies
from ottla.backup.create.points import PointMaker
from ottla.backup.create.rate_limit import RateLimit
from ottla.backup.create.samples import Sampler
from ottla.backup.create.source import Source, TryAgain
from ottla.backup.create.writer import ConflictError, Writer
from ottla.backup.errors import BackupError, DamageError, UnavailableError
from ottla.backup.layout import Entry, Point, TopicSelection
from ottla.backup.store import BackupStore
from ottla.backup.topic_selection import ALL_TOPICS, is_always_selected, selection_text
from ottla.client import Admin
from ottla.client._internal import Cluster, is_retriable
from ottla.operations.findings import shown_names
from ottla.runtime.backoff import Backoff
from ottla.runtime.clock import SystemClock
from ottla.wire.errors import KafkaError

QUIET_SECONDS: Final = 5.0
"""Failed attempts are normal for a moment, so they are reported only after this time."""
COPYING_SECONDS_MAX: Final = 0.5
"""A failed attempt that has copied records counts at most this long towards the timeout."""


class CreateOptions(Struct, frozen=True, kw_only=True):
    bytes_per_second: int | None = None
    timeout_seconds: float = 120.0
    """For how long attempts may fail without progress."""
    is_full: bool = False
    """True to copy everything again for the first restore point."""
    selection: TopicSelection | None = None
    """None to keep that of the backup."""
    now_ms: Callable[[], int] = SystemClock().now_ms


class Creator:
    """Must be closed. The admin client and the cluster have been started, and belong to the caller."""

    def __init__(
        self, store: BackupStore, admin: Admin, cluster: Cluster, observer: Observer, options: CreateOptions
    ) -> None:
        self._store = store
        self._admin = admin
        self._source = Source(cluster)
        self.sampler = Sampler(self._source, options.now_ms)
        self._observer = observer
        self._options = options
        self._is_full = options.is_full
        self._rate_limit = RateLimit(options.bytes_per_second)
        self._copier: Copier | None = None
        self._is_selection_new = False
        self.previous_moment_ms: int | None = None
        """That of the restore point before the one that was made last."""

    async def create_point(self) -> Point:
        """Add a restore point. Raises ``BackupError``, and ``KafkaError`` if that is not retriable."""
        self._source.denied.clear()
        self._source.damaged.clear()
        had_refused = self._store.refuses_conditions
        retries = _RetryTimeout(self._options.timeout_seconds, self._observer)
        while True:
            try:
                if self._copier is None:
                    self._copier = await self._resume()
                previous_moment_ms = self._copier.writer.newest_moment_ms or None
                entry = await self._attempt_until_done(self._copier, retries)
            except ConflictError:
                await self.aclose()
                await retries.pause_for_other_writer(f"another `ottla backup create` is writing to {self._store.url}")
            except BaseException:
                await self.aclose()
                raise
            else:
                break
        self._is_full = False
        self.sampler.clear()
        self.previous_moment_ms = previous_moment_ms
        is_first = previous_moment_ms is None
        has_refused = self._store.refuses_conditions and not had_refused
        if has_refused or (is_first and not await self._store.honours_conditions(entry)):
            verb = "refuses" if has_refused else "ignores"
            self._observer.warn(
                f"{self._store.url} {verb} conditional puts: never run two `ottla backup create` at once"
            )
        assert entry.point is not None
        return entry.point

    async def follow(self, interval_seconds: float) -> AsyncGenerator[Point | UnavailableError]:
        """Yield a new restore point at each interval, or the outage of the cluster or the bucket that prevents it."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + interval_seconds
            try:
                yield await self.create_point()
            except UnavailableError as error:
                self._observer.warn(f"{error}; trying again")
                yield error
            await self.sampler.sample_until(due)

    async def aclose(self) -> None:
        """Drop what no entry has yet. The next restore point continues from the bucket's newest entry."""
        copier = self._copier
        self._copier = None
        if copier is not None:
            await copier.writer.close()

    async def _resume(self) -> Copier:
        newest = await self._newest_entry()
        cluster_id = self._source.cluster_id
        if newest is not None and newest.cluster_id != cluster_id:
            raise BackupError(
                f"{self._store.url} is a backup of cluster {newest.cluster_id}, and this is cluster {cluster_id}",
                "check the bootstrap address, or choose another location for this cluster's backup.",
            )
        self._source.selection = self._selection_after(newest)
        logs = () if newest is None or self._is_full else newest.logs
        return Copier(
            source=self._source,
            copies=Copies(logs, 0 if newest is None else newest.next_log_id, self._observer.warn),
            writer=Writer(self._store, cluster_id, newest, await self._newest_point(newest), self._source.selection),
            rate_limit=self._rate_limit,
            observer=self._observer,
            now_ms=self._options.now_ms,
        )

    def _selection_after(self, newest: Entry | None) -> TopicSelection:
        stored = ALL_TOPICS if newest is None else newest.selection
        selection = self._options.selection or stored
        self._is_selection_new = selection != stored
        if newest is not None and self._is_selection_new:
            self._observer.warn(
                f"the selection of topics changes from {selection_text(stored)} to {selection_text(selection)}, "
                "also for later runs"
            )
        return selection

    async def _require_selected_topic(self) -> None:
        """Refuse a new selection with a typing error, which would back up nothing without a failure."""
        selection = self._source.selection
        # The topics that every backup has count only if they are asked for by name.
        chosen = [
            name for name in await self._source.topics() if name in selection.include or not is_always_selected(name)
        ]
        if selection.include and not chosen:
            names = shown_names(sorted(self._source.all_names)) or "no topics"
            raise BackupError(
                f"no topic is selected by {selection_text(selection)}",
                f"the wildcards are * and ?. The cluster has {names}.",
            )
        self._is_selection_new = False

    async def _newest_entry(self) -> Entry | None:
        numbers = await self._store.entry_numbers()
        while numbers:
            try:
                return await self._store.read_entry(numbers[-1])
            except DamageError:
                # Another writer and a prune may have moved on since the listing.
                listed_again = await self._store.entry_numbers()
                if listed_again[-1:] == numbers[-1:]:
                    raise
                numbers = listed_again
        return None

    async def _newest_point(self, entry: Entry | None) -> Point | None:
        """Go back from the newest entry over the checkpoints of an unfinished run."""
        # Damage must not prevent the new point that makes up for it.
        with suppress(DamageError):
            while entry is not None and entry.newest_moment_ms:
                if entry.point is not None:
                    return entry.point
                entry = await self._store.read_entry(entry.number - 1)
        return None

    async def _attempt_until_done(self, copier: Copier, retries: "_RetryTimeout") -> Entry:
        maker = PointMaker(self._admin, copier, self._options.timeout_seconds, tuple(self.sampler.samples))
        while True:
            copied_before = copier.copied_bytes
            try:
                if self._is_selection_new:
                    await self._require_selected_topic()
                return await maker.attempt()
            except TryAgain as error:
                reason = str(error)
            except (ConnectionError, KafkaError) as error:
                if not is_retriable(error):
                    raise
                reason = str(error)
            if copier.writer.needs_checkpoint:
                await copier.writer.append_entry(copier.copies)
            if copier.copied_bytes > copied_before:
                retries.record_copied(maker.backlog)
            await retries.pause(reason)


class _RetryTimeout:
    """Backs off between attempts, and gives up when they have failed for too long without progress."""

    def __init__(self, seconds: float, observer: Observer) -> None:
        self._seconds = seconds
        self._observer = observer
        self._backoff = Backoff(0.02, 1.0)
        self._lost_seconds = 0.0
        self._counted_until = asyncio.get_running_loop().time()
        self._least_backlog: int | None = None
        self._reported = ""

    def record_copied(self, backlog: int) -> None:
        """Record that a failed attempt has copied records.

        Under live traffic, that is progress only if the backlog fell.
        """
        self._counted_until = max(self._counted_until, asyncio.get_running_loop().time() - COPYING_SECONDS_MAX)
        if self._least_backlog is None or backlog < self._least_backlog:
            self._least_backlog = backlog
            self._lost_seconds = 0.0
            self._backoff.reset()

    async def pause_for_other_writer(self, reason: str) -> None:
        self.record_copied(self._least_backlog or 0)
        self._observer.warn(reason)
        await self.pause(reason)

    async def pause(self, reason: str) -> None:
        now = asyncio.get_running_loop().time()
        self._lost_seconds += now - self._counted_until
        self._counted_until = now
        if self._lost_seconds > self._seconds:
            raise UnavailableError(
                f"no restore point could be made within {self._seconds:g} s: {reason}",
                "`ottla doctor` diagnoses the cluster. The next run continues the copy; --timeout waits longer.",
            )
        if self._lost_seconds > QUIET_SECONDS and reason != self._reported:
            self._reported = reason
            self._observer.warn(f"waiting: {reason}")
        await asyncio.sleep(self._backoff.next_seconds())
