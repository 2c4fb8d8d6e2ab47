"""Hands buffered records to the program, deserialized, and keeps their locks until it acknowledges them."""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec.structs import astuple, replace

from ottla.client._cluster.outage_log import logger
from ottla.client._consumer.decode import ConsumerRecord, DeserializationError, SchemaUnavailableError
from ottla.client._share.fetcher import ShareFetcher
from ottla.client._share.ledger import AckType, Lock
from ottla.client._share.records import RejectRecord, ShareRecord

UNACKNOWLEDGED_MAX: Final = 100_000


class Deliveries:
    """The records that the program has and has not acknowledged."""

    def __init__(self, fetcher: ShareFetcher, make: Callable[..., ConsumerRecord]) -> None:
        self._fetcher = fetcher
        self._make = make
        self._handed_out: dict[int, tuple[Lock, ShareRecord]] = {}
        """By the identity of the record, because two deliveries of one offset can be equal."""
        self._fetching_schema: asyncio.Future[None] | None = None
        self._asking_registry = asyncio.Lock()

    def take(self, count: int) -> list[ShareRecord]:
        """Return up to ``count`` buffered records. An error is raised only if no record precedes it.

        The record of a ``DeserializationError`` is released. That of a ``SchemaUnavailableError`` stays in the buffer.
        """
        fetcher = self._fetcher
        fetcher.raise_errors()
        if len(self._handed_out) >= UNACKNOWLEDGED_MAX:
            raise RuntimeError(f"{len(self._handed_out)} records are unacknowledged: call acknowledge() for each")
        records: list[ShareRecord] = []
        while fetcher.buffer and len(records) < count and not self._awaits_schema():
            lock, raw = fetcher.buffer[0]
            if fetcher.is_lost(lock):
                fetcher.buffer.popleft()
                continue
            try:
                record = raw if self._make is ConsumerRecord else self._deserialized(raw)
            except (DeserializationError, SchemaUnavailableError) as error:
                if records:
                    break
                self._handle_unreadable(lock, error)
                continue
            fetcher.buffer.popleft()
            lock.auto_renew = False
            self.hand_out(lock, record)
            records.append(record)
        return records

    async def read(self, raw: ShareRecord) -> ShareRecord:
        """Return a record deserialized. Raises ``DeserializationError`` and ``SchemaUnavailableError``."""
        if self._make is ConsumerRecord:
            return raw
        while True:
            try:
                return self._deserialized(raw)
            except SchemaUnavailableError as error:
                if error.fetch is None:
                    raise
                # The request under way is probably for the same schema, so read the record again after it.
                is_asking = self._asking_registry.locked()
                async with self._asking_registry:
                    if not is_asking:
                        await asyncio.get_running_loop().run_in_executor(None, error.fetch)

    def hand_out(self, lock: Lock, record: ShareRecord) -> None:
        """Let the program acknowledge a record."""
        self._handed_out[id(record)] = (lock, record)

    def is_handed_out(self, record: ShareRecord) -> bool:
        """Return False if the program has acknowledged the record."""
        return id(record) in self._handed_out

    def take_back(self, record: ShareRecord) -> bool:
        """Undo ``hand_out``, and keep the lock. Return False if the program has acknowledged the record."""
        return self._handed_out.pop(id(record), None) is not None

    def acknowledge(self, record: ShareRecord, type_: AckType) -> bool:
        """Acknowledge a record. Return False if it does not await an acknowledgement."""
        if id(record) not in self._handed_out:
            return False
        lock, _ = self._handed_out[id(record)]
        if type_ is not AckType.RENEW:
            del self._handed_out[id(record)]
        self._fetcher.acknowledge(lock, type_)
        return True

    def acknowledge_all(self, type_: AckType) -> None:
        for lock, _ in self._handed_out.values():
            self._fetcher.acknowledge(lock, type_)
        self._handed_out.clear()

    def _deserialized(self, raw: ShareRecord) -> ShareRecord:
        *fields, _delivery_count, _retry = astuple(raw)
        made = self._make(*fields)
        return replace(raw, key=made.key, value=made.value)

    def _handle_unreadable(self, lock: Lock, error: DeserializationError | SchemaUnavailableError) -> None:
        fetcher = self._fetcher
        if isinstance(error, SchemaUnavailableError):
            if error.fetch is None:
                raise error
            self._fetching_schema = asyncio.get_running_loop().run_in_executor(None, error.fetch)
            self._fetching_schema.add_done_callback(lambda _: fetcher.notify())
            return
        fetcher.buffer.popleft()
        if not isinstance(error.__cause__, RejectRecord):
            fetcher.acknowledge(lock, AckType.RELEASE)
            raise error
        fetcher.acknowledge(lock, AckType.REJECT)
        logger.warning("share group %s: %s; the record is rejected", fetcher.settings.group_id, error.message)

    def _awaits_schema(self) -> bool:
        if self._fetching_schema is not None and self._fetching_schema.done():
            fetched, self._fetching_schema = self._fetching_schema, None
            fetched.result()
        return self._fetching_schema is not None
