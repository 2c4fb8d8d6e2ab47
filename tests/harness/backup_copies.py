"""Makes backups in the test's process, and reads the records that a restore point has."""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager, closing
from pathlib import Path
from typing import Any

from ottla.backup.create.run import CreateOptions, Creator
from ottla.backup.layout import PartitionState, Point
from ottla.backup.store import BackupStore, open_store
from ottla.client import Admin
from ottla.client._internal import Cluster
from ottla.records.batch import iter_headers
from ottla.records.reader import read_records

Stored = tuple[int, bytes | None, bytes | None]
"""The offset, key and value of a record."""


class Report:
    """An observer of `create`."""

    def __init__(self) -> None:
        self.warnings: list[str] = []
        self.size = 0
        self.on_saved: Callable[[], object] = lambda: None

    def warn(self, text: str) -> None:
        self.warnings.append(text)

    def planned(self, offsets: int) -> None:
        pass

    def copied(self, offsets: int, size: int) -> None:
        self.size += size

    def saved(self) -> None:
        self.on_saved()


class Backup:
    """A backup of a cluster in a directory."""

    def __init__(self, directory: Path, bootstrap: str, **security: Any) -> None:
        self.directory = directory
        self.bootstrap = bootstrap
        self.security = security
        self.report = Report()
        self.clock_ahead_ms = 0
        self.key: bytes | None = None

    def store(self) -> closing[BackupStore]:
        return closing(open_store(str(self.directory), key=self.key))

    @asynccontextmanager
    async def creator(self, **options: Any) -> AsyncIterator[Creator]:
        """Yield what one process of `create` has."""
        settings = CreateOptions(now_ms=lambda: time.time_ns() // 1_000_000 + self.clock_ahead_ms, **options)
        async with Admin(self.bootstrap, **self.security) as admin, Cluster(self.bootstrap, **self.security) as cluster:
            with self.store() as store:
                async with aclosing(Creator(store, admin, cluster, self.report, settings)) as creator:
                    yield creator

    async def create(self, **options: Any) -> Point:
        """Run `create` once, with a new report."""
        self.report = Report()
        async with self.creator(**options) as creator:
            return await creator.create_point()

    async def records(self, point: Point, topic: str, index: int = 0) -> list[Stored]:
        with self.store() as store:
            return await stored_records(store, point, topic, index)

    async def values(self, point: Point, topic: str, index: int = 0) -> list[bytes | None]:
        return [value for _, _, value in await self.records(point, topic, index)]


def state_of(point: Point, topic: str, index: int = 0) -> PartitionState:
    (found,) = [state for state in point.topics if state.name == topic]
    return found.partitions[index]


async def stored_records(store: BackupStore, point: Point, topic: str, index: int = 0) -> list[Stored]:
    """Return a partition's records from its start to its end offset, without transaction markers."""
    state = state_of(point, topic, index)
    journal = await store.read_journal()
    found: list[Stored] = []
    async for _, data in store.read_slices(journal.slices(state.log_id, state.start_offset, state.end_offset)):
        for position, header in iter_headers(data):
            if not header.is_control:
                records = read_records(bytes(data[position : position + header.size]))
                found += [(record.offset, record.key, record.value) for record in records]
    return [record for record in found if state.start_offset <= record[0] < state.end_offset]
