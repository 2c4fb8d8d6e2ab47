"""The schemas that records name by id or GUID, in memory. Every reader of registered schemas gets them here.

A reader that may block calls ``load``. One that runs on an event loop calls ``prefetch`` with each batch, and then
``get`` for each record. All follow the same rules:

1. A record is bad only if the registry itself says that it has no such schema: ``UnknownSchemaError``.
2. Any other failure is a ``RegistryClientError`` that is retriable or fatal. It is not remembered.
3. ``load`` and ``prefetch`` ask again for an unknown schema, which may have been registered since. So a record is
   rejected only by an answer that the registry gave after the record was read.
"""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from threading import Lock
from typing import Final
from uuid import UUID

from ottla.formats.framing import FRAME_BYTES, Headers, Part, framed, has_schema_header, may_have_prefix, unframe
from ottla.formats.registry.readers import SchemaOf, locate
from ottla.formats.registry.rest import NOT_FOUND, SCHEMA_NOT_FOUND
from ottla.formats.registry_client import (
    SCHEMAS_MAX,
    RegisteredSchema,
    RegistryClient,
    RegistryClientError,
    SchemaKey,
    topic_subject,
)

UNKNOWN_MAX: Final = 100_000
"""More than the records that wait in a query, each of which may begin with bytes that look like another id."""

Admits = Callable[[SchemaKey], Awaitable[bool]]
"""Decides whether a reader may use a schema."""


class UnknownSchemaError(RegistryClientError, ValueError):
    """The registry does not have the schema that a record names."""

    def __init__(self, name: int | UUID, response: str | None = None) -> None:
        message = f"the registry has no schema {name}"
        super().__init__(message if response is None else f"{message}: {response}", NOT_FOUND, SCHEMA_NOT_FOUND)


class SchemaNeeded(Exception):
    """The registry has to be asked for a schema before a value can be read: ``fetch`` does it, and may block."""

    retriable = True
    """For ``services.errors.classify``: no record is at fault."""

    def __init__(self, name: int | UUID, fetch: Callable[[], object]) -> None:
        super().__init__(f"schema {name} has not been fetched yet")
        self.fetch = fetch


class SchemaCache:
    """The schemas of one registry. Beyond ``SCHEMAS_MAX`` the oldest are dropped. Safe to share between threads."""

    def __init__(self, registry: Callable[[], RegistryClient], admits: Admits | None = None) -> None:
        """``registry`` returns the client. It is not called before a schema has to be fetched.

        To ``prefetch``, a schema that ``admits`` rejects is unknown.
        """
        self._registry = registry
        self._admits = admits
        self._schemas: OrderedDict[SchemaKey, RegisteredSchema] = OrderedDict()
        self._unknown: OrderedDict[SchemaKey, float] = OrderedDict()
        """When the registry last said that it does not have a schema, by ``time.monotonic``."""
        self._lock = Lock()

    def find(self, name: int | UUID, subject: str | None) -> RegisteredSchema | None:
        """Return a schema if it is in memory."""
        return self._schemas.get((name, subject))

    def get(self, name: int | UUID, subject: str | None) -> RegisteredSchema:
        """Return a schema without blocking. Raises ``UnknownSchemaError`` and ``SchemaNeeded``."""
        schema = self.find(name, subject)
        if schema is not None:
            return schema
        if (name, subject) in self._unknown:
            raise UnknownSchemaError(name)
        raise SchemaNeeded(name, partial(self.load, name, subject))

    def load(self, name: int | UUID, subject: str | None) -> RegisteredSchema:
        """Return a schema, from the registry if need be. Raises ``UnknownSchemaError`` and ``RegistryClientError``."""
        schema = self.find(name, subject)
        if schema is not None:
            return schema
        key = name, subject
        try:
            schema = self._registry().schema(name, subject)
        except RegistryClientError as error:
            if error.retriable or error.fatal:
                raise
            with self._lock:
                _put(self._unknown, key, time.monotonic(), UNKNOWN_MAX)
            raise UnknownSchemaError(name, str(error)) from error
        with self._lock:
            _put(self._schemas, key, schema, SCHEMAS_MAX)
            self._unknown.pop(key, None)
        return schema

    def lookup(self, subject: str | None) -> SchemaOf:
        """Return a function that finds schemas without blocking. It raises ``SchemaNeeded``, whose ``fetch`` never
        raises."""
        # Why a schema could not be fetched. The next read raises that, and the one after it asks the registry again.
        failures: dict[int | UUID, Exception] = {}

        def fetch(name: int | UUID) -> None:
            try:
                self.load(name, subject)
            except Exception as error:
                failures[name] = error

        def schema_of(name: int | UUID) -> RegisteredSchema:
            schema = self.find(name, subject)
            if schema is None:
                raise failures.pop(name, None) or SchemaNeeded(name, partial(fetch, name))
            return schema

        return schema_of

    def was_unknown(self, key: SchemaKey, seconds: float) -> bool:
        """Return True if the registry has said within the last ``seconds`` that it does not have a schema."""
        denied_at = self._unknown.get(key)
        return denied_at is not None and time.monotonic() - denied_at < seconds

    async def prefetch(
        self,
        topic: str,
        part: Part,
        column: Sequence[bytes | None],
        headers: Sequence[Headers] | None = None,
        *,
        choose: Callable[[list[SchemaKey]], list[SchemaKey]] = list,
    ) -> None:
        """Fetch the schemas of a topic's keys or values in a thread. Raises ``RegistryClientError`` as in rule 2.

        ``headers`` are those of each record. ``choose`` selects which of the missing schemas are asked for.
        """
        subject = topic_subject(topic, part)
        if headers is None or not has_schema_header(part, headers):
            await self._fetch(_prefixed_ids(column), subject, choose)
            return
        records = [(data, own) for data, own in zip(column, headers, strict=True) if data is not None]
        await self._fetch(_names(part, records), subject, choose)
        # Whether a header is stale can be told only with its schema, and then the id in the prefix is needed too.
        stale = []
        for data, own in records:
            if may_have_prefix(data):
                with suppress(ValueError, SchemaNeeded):
                    stale.append(locate(part, data, own, partial(self.get, subject=subject)).schema)
        await self._fetch(stale, subject, choose)

    async def _fetch(
        self, names: Iterable[int | UUID], subject: str, choose: Callable[[list[SchemaKey]], list[SchemaKey]]
    ) -> None:
        missing: list[SchemaKey] = []
        with self._lock:
            for name in dict.fromkeys(names):
                if (name, subject) in self._schemas:
                    # It must not be the next one to be dropped: its records are still to be read.
                    self._schemas.move_to_end((name, subject))
                else:
                    missing.append((name, subject))
        for key in choose(missing):
            if self._admits is not None and not await self._admits(key):
                with self._lock:
                    _put(self._unknown, key, time.monotonic(), UNKNOWN_MAX)
                continue
            with suppress(UnknownSchemaError):  # ``get`` raises it for each of its records.
                await asyncio.to_thread(self.load, *key)


def _prefixed_ids(column: Iterable[bytes | None]) -> list[int]:
    ids = []
    for prefix in dict.fromkeys([data[:FRAME_BYTES] for data in column if data and data[0] == 0]):
        with suppress(ValueError):  # Reported when the record is read.
            ids.append(unframe(prefix)[0])
    return ids


def _names(part: Part, records: Iterable[tuple[bytes, Headers]]) -> list[int | UUID]:
    names = []
    for data, headers in records:
        with suppress(ValueError):  # Reported when the record is read.
            names.append(framed(part, data, headers).schema)
    return names


def _put[T](entries: OrderedDict[SchemaKey, T], key: SchemaKey, value: T, count_max: int) -> None:
    entries[key] = value
    entries.move_to_end(key)
    if len(entries) > count_max:
        entries.popitem(last=False)
