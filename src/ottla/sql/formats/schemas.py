"""The schemas of a registry that this server has in memory.

Queries process records without waiting, and the registry may be served by this very process, so serdes find schemas in
memory only. A query calls ``Schemas.fetch_for`` with each batch before it processes it (``formats/registry/cache`` has
the rules), and ``Schemas.register`` finds the writer schemas that ``Schemas.fetch`` has registered.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple
from uuid import UUID

from ottla.formats.contracts.enforcement import require_write_rules
from ottla.formats.contracts.versions import writer_version
from ottla.formats.framing import Headers, Part
from ottla.formats.registry.cache import Admits, SchemaCache, UnknownSchemaError
from ottla.formats.registry.readers import Message, SchemaReaders
from ottla.formats.registry_client import (
    RegisteredSchema,
    RegistryClient,
    RegistryClientError,
    SchemaKey,
    topic_subject,
)
from ottla.formats.texts import SchemaTexts
from ottla.sql.errors import SqlError

URL: Final = "schema.registry.url"
REGISTRY_DEFAULTS: Final = {"retries.wait.ms": 100}
"""Statements should fail promptly, and queries back off by themselves."""


class WriterSchema(NamedTuple):
    """A schema to register, in the order of ``RegistryClient.register``'s arguments."""

    subject: str
    text: str
    kind: str


class SchemaCopy(NamedTuple):
    """The schema with an id, to register under a subject that may not have it yet."""

    subject: str
    number: int


class SchemaMissing(Exception):
    """A schema that has to be registered."""

    retriable = True
    """For ``services.errors.classify``: no record is at fault."""

    def __init__(self, wanted: WriterSchema | SchemaCopy) -> None:
        super().__init__(f"the schema of {wanted.subject} has not been registered yet")
        self.wanted = wanted


class Schemas:
    """The schemas that this server has fetched or registered."""

    def __init__(self, client: RegistryClient | None, admits: Admits | None = None) -> None:
        self._client = client
        self._admits = admits
        self._cache = SchemaCache(self._required_client, admits)
        self._registered: dict[WriterSchema | SchemaCopy, RegisteredSchema] = {}

    @property
    def has_registry(self) -> bool:
        return self._client is not None

    def limited(self, admits: Admits) -> "Schemas":
        """Return schemas of the same registry, with which a record can be read only if ``admits`` accepts its id."""
        return Schemas(self._client, admits)

    async def has(self, key: SchemaKey) -> bool:
        """Return True if the registry has a record's schema. Raises ``RegistryClientError``."""
        try:
            await asyncio.to_thread(self._cache.load, *key)
        except UnknownSchemaError:
            return False
        return True

    async def subjects_of(self, key: SchemaKey) -> list[str]:
        """Return the subjects of a record's schema; none if it is unknown. Raises ``RegistryClientError``."""
        try:
            return await asyncio.to_thread(self._required_client().subjects_of, *key)
        except RegistryClientError as error:
            if error.missing:
                return []
            raise

    def require(self) -> None:
        """Raise ``SqlError`` if there is no registry."""
        if self._client is None:
            raise SqlError(f"this format needs a schema registry: start the server with -X {URL}=http://HOST:PORT")

    def schema(self, name: int | UUID, subject: str) -> RegisteredSchema:
        """Return a fetched schema. Raises ``SchemaNeeded``, and ``ValueError`` for one that does not exist."""
        return self._cache.get(name, subject)

    def readers[T](
        self,
        topic: str,
        part: Part,
        schema_type: str | None,
        compile_reader: Callable[[RegisteredSchema, Message], Callable[[bytes], T]],
    ) -> SchemaReaders[T]:
        """Return the reader of a topic's keys or values whose schemas are fetched. It raises as ``schema`` does."""
        return SchemaReaders(partial(self._cache.get, subject=topic_subject(topic, part)), compile_reader, schema_type)

    def register(self, schema: WriterSchema | SchemaCopy) -> RegisteredSchema:
        """Return the version of a schema that was registered. Raises ``SchemaMissing``."""
        if schema not in self._registered:
            raise SchemaMissing(schema)
        return self._registered[schema]

    async def fetch(self, wanted: WriterSchema | SchemaCopy) -> None:
        """Register a schema, also if it was registered before: its subject may have been deleted since.

        Raises ``SqlError``, whose cause tells whether it is retriable.
        """
        client = self._required_client()
        known = self._registered.get(wanted)
        try:
            schema = await asyncio.to_thread(_version, client, wanted, known)
            if schema.rules is not None and schema != known:
                # The statement fails, and not the query that it would start.
                await asyncio.to_thread(require_write_rules, schema)
            self._registered[wanted] = schema
        except RegistryClientError as error:
            raise SqlError(str(error)) from error

    async def find(self, subject: str, number: int | None) -> RegisteredSchema | None:
        """Return the schema with an id, or else the latest of a subject; None if the registry does not have it.

        Raises ``SqlError`` as ``fetch`` does.
        """
        client = self._required_client()
        try:
            return await asyncio.to_thread(
                lambda: client.latest(subject) if number is None else client.schema(number, subject)
            )
        except RegistryClientError as error:
            if error.missing:
                return None
            raise SqlError(str(error)) from error

    async def exists(self, subject: str | None, number: int | None) -> bool:
        """Return True if the registry now has a subject, an id, or that id in that subject. Raises ``SqlError``."""
        client = self._required_client()

        def look_up() -> bool:
            if number is None:
                client.latest(subject or "")
                return True
            subjects = client.ask("GET", f"/schemas/ids/{number}/subjects")
            return subject is None or subject in subjects

        try:
            return await asyncio.to_thread(look_up)
        except RegistryClientError as error:
            if error.missing:
                return False
            raise SqlError(str(error)) from error

    def texts(self) -> SchemaTexts | None:
        """Return a reader of any registered schema, if there is a registry."""
        return None if self._client is None else SchemaTexts(self._client, self._admits)

    async def delete(self, subject: str) -> None:
        """Soft-delete a subject, if it exists. Raises ``SqlError`` as ``fetch`` does."""
        try:
            await asyncio.to_thread(self._required_client().delete_subject, subject)
        except RegistryClientError as error:
            if not error.missing:
                raise SqlError(str(error)) from error

    async def fetch_for(
        self, topic: str, part: Part, column: Sequence[bytes | None], headers: Sequence[Headers] | None = None
    ) -> None:
        """Fetch the missing schemas of a topic's keys or values, given with the headers of each record.

        Raises ``SqlError`` as ``fetch`` does.
        """
        try:
            await self._cache.prefetch(topic, part, column, headers)
        except RegistryClientError as error:
            raise SqlError(str(error)) from error

    def _required_client(self) -> RegistryClient:
        self.require()
        assert self._client is not None
        return self._client


def _version(
    client: RegistryClient, wanted: WriterSchema | SchemaCopy, known: RegisteredSchema | None
) -> RegisteredSchema:
    if isinstance(wanted, WriterSchema):
        subject, text, kind = wanted
        return writer_version(
            client,
            subject,
            RegisteredSchema(0, kind, text),
            register=lambda: client.register_again(subject, text, kind),
            look_up=lambda: client.find(subject, text, kind).id,
            known=known,
        )
    subject, number = wanted
    return writer_version(
        client,
        subject,
        client.schema(number, subject),
        register=lambda: client.register_copy(subject, number),
        look_up=lambda: client.find_copy(subject, number),
        known=known,
    )
