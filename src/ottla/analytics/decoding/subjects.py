"""The registered schemas of a topic's keys or values.

Methods raise ``RegistryClientError`` if the registry fails, and ``ValueError`` only if a record is at fault.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from functools import partial

from ottla.analytics.decoding.writers import Writer, registered_writer
from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.contracts.errors import RuleViolationError
from ottla.formats.contracts.rules import steps
from ottla.formats.framing import Headers, Part, unframe
from ottla.formats.registry.cache import SchemaCache
from ottla.formats.registry.readers import Message, SchemaReaders
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, topic_subject


class Subjects:
    """Finds the writer of a record, and its other versions. A schema has one ``Writer``, however it was found."""

    def __init__(self, registry: RegistryClient, topic: str, part: Part) -> None:
        self._registry = registry
        self._topic = topic
        self._part = part
        self._subject = topic_subject(topic, part)
        self._schema_of = partial(SchemaCache(lambda: registry).load, subject=self._subject)
        self._readers = SchemaReaders(self._schema_of, with_read_rules(self._reader))
        self._writers: dict[Hashable, Writer] = {}
        self._versions: Sequence[RegisteredSchema] = ()
        """Those of the topic's subject, when they were last fetched."""

    def locate(self, data: bytes, headers: Headers) -> tuple[Writer, bytes]:
        """Return the writer of a key or a value, and its payload."""
        return self._readers.read_record(self._part, data, headers)

    def matches(self, data: bytes, headers: Headers) -> bool:
        """Return True if a key or a value is one value of the schema that it names."""
        return self.mismatch(data, headers) is None

    def mismatch(self, data: bytes, headers: Headers) -> str | None:
        """Return why the registry's schemas do not read a key or a value, or None if one does."""
        try:
            writer, payload = self.locate(data, headers)
        except RuleViolationError:
            return None  # Its schema has read it. It is a bad record, not another format.
        except ValueError as error:
            return str(error)
        with suppress(Exception):  # Any exception: fastavro has no error class of its own for malformed bytes.
            writer.parse(payload)
            return None
        return "they do not match the registry's schemas"

    def only_writer(self, data: bytes) -> Writer | None:
        """Return the writer of all records with the same schema id prefix; None if each names a Protobuf message, or
        has to pass the schema's rules."""
        schema_id, _ = unframe(data)
        schema = self._schema_of(schema_id)
        return None if schema.type == "PROTOBUF" or steps(schema.rules, "READ") else self._writer(schema, ())

    def versions(self, used: Sequence[Writer]) -> list[Writer]:
        """Return the writers that records have used and all their versions, from old to new.

        Without any, return the versions of the topic's subject.
        """
        schemas = self._versions = self._registry.versions(self._subject)
        if schemas and not used:
            used = self._readable(schemas[-1:], [(0,)])
        versions = self._readable(schemas, list(dict.fromkeys(writer.record for writer in used)))
        for record in dict.fromkeys(writer.record or writer.type.name for writer in used if writer not in versions):
            if record:
                # TopicRecordNameStrategy, or else RecordNameStrategy.
                schemas = self._registry.versions(f"{self._topic}-{record}") or self._registry.versions(record)
                versions += self._readable(schemas, [record])
        for writer in used:
            if writer not in versions:
                # Its version was deleted, or is of another subject. Ids grow with time.
                newer = (index for index, other in enumerate(versions) if other.schema_id > writer.schema_id)
                versions.insert(next(newer, len(versions)), writer)
        return list(dict.fromkeys(versions))

    def _readable(self, schemas: Sequence[RegisteredSchema], messages: Sequence[Message | str]) -> list[Writer]:
        writers = []
        for schema in schemas:
            for message in messages:
                # A version may lack the message. One that is invalid is reported with the records that use it.
                with suppress(ValueError):
                    writers.append(self._writer(schema, message))
        return writers

    def _reader(self, schema: RegisteredSchema, message: Message) -> Callable[[bytes], tuple[Writer, bytes]]:
        writer = self._writer(schema, message)
        return lambda payload: (writer, payload)

    def _writer(self, schema: RegisteredSchema, message: Message | str) -> Writer:
        content = (schema.text, *schema.references.values())
        key = (content, message if schema.type == "PROTOBUF" else ())
        if key not in self._writers:
            writer = registered_writer(schema, message, partial(self._versions_with, schema))
            self._writers[key] = self._writers.setdefault((content, writer.record), writer)
        return self._writers[key]

    def _versions_with(self, schema: RegisteredSchema) -> Sequence[RegisteredSchema]:
        """Return the versions of the topic's subject. They are fetched again if they lack a schema."""
        if all(version.id != schema.id for version in self._versions):
            self._versions = self._registry.versions(self._subject)
        return self._versions
