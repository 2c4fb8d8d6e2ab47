"""Keys and values that are embedded in JSON, as the bytes of a record.

Schemas go through ``formats``, so their rules run and their numbers stay exact. Whichever way a request names a schema,
it is a version of the subject, and the subject's data contract binds it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from time import monotonic
from typing import Any, Final, Literal
from urllib.parse import quote
from weakref import WeakValueDictionary

import msgspec
from msgspec import Raw, Struct

from ottla.formats.contracts.versions import writer_version
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, RegistryClientError, topic_subject
from ottla.formats.serializer import framed_writer
from ottla.formats.values.json_numbers import decode_decimals
from ottla.rest_proxy.errors import Code
from ottla.services.http import HttpError

NULL: Final = Raw(b"null")
ENCODING_ERRORS: Final = (ValueError, TypeError, ArithmeticError, RecursionError, msgspec.MsgspecError)
"""What an encoder raises for a value that does not fit."""
SCHEMA_VALUE_BYTES_MAX: Final = 2 * 1024 * 1024
"""Of the JSON of a value with a schema. Only such a value is decoded into objects, which take many times its size."""
FRESH_SECONDS: Final = 1.0
"""How long the registry is not asked again for a subject, whose latest version and rules can change."""
ENCODERS_MAX: Final = 256

Access = Literal["Read", "Write"]


def null() -> Raw:
    """The ``default_factory`` of an embedded key or value, because JSON Schema cannot show ``NULL`` as a default."""
    return NULL


class Encoder(Struct, frozen=True):
    """Makes bytes of embedded JSON other than ``null``. ``encode`` raises one of ``ENCODING_ERRORS``."""

    encode: Callable[[Raw], bytes]
    schema: RegisteredSchema | None = None
    version: int | None = None


class SchemaChoice(Struct, frozen=True, kw_only=True):
    """The schema that a request names by its text, its id or its version; without any, the latest of the subject."""

    topic: str
    subject: str
    type: str | None = None
    """``AVRO``, ``PROTOBUF`` or ``JSON``. None accepts any."""
    text: str | None = None
    id: int | None = None
    version: int | None = None
    standard_avro: bool = True
    """Whether Avro is in its own JSON encoding, or as `ottla produce` reads it."""
    access: Access = "Write"
    """What the request needs on the topic."""

    @property
    def only_reads_own_subject(self) -> bool:
        """True if the schema is one that the topic's key or value subject already has."""
        is_own = self.subject in (topic_subject(self.topic, "key"), topic_subject(self.topic, "value"))
        return is_own and self.text is None and self.id is None


def _compact(content: Raw) -> bytes:
    data = msgspec.json.format(content, indent=-1)
    if not data.isascii():
        data.decode()  # A ``Raw`` is not checked for UTF-8.
    return data


_decode_text: Final = msgspec.json.Decoder(str).decode
BINARY: Final = Encoder(msgspec.json.Decoder(bytes).decode)
JSON: Final = Encoder(_compact)
"""Numbers are copied, not converted."""
STRING: Final = Encoder(lambda content: _decode_text(content).encode())


def is_string(content: Raw) -> bool:
    return memoryview(content)[0] == ord('"')


_Answer = Encoder | RegistryClientError | None


class SchemaEncoders:
    """The encoders for the schemas of one registry, as one user may use them."""

    def __init__(
        self, registry: Callable[[], RegistryClient], in_thread: Callable[[Callable[[], Any]], Awaitable[Any]]
    ) -> None:
        self._registry = registry
        self._in_thread = in_thread
        self._cached: dict[SchemaChoice, tuple[float, _Answer]] = {}
        self._asking: WeakValueDictionary[SchemaChoice, asyncio.Lock] = WeakValueDictionary()

    async def of(self, choice: SchemaChoice) -> Encoder:
        """Return an encoder, and register a text. Raises ``HttpError`` and ``RegistryClientError``."""
        encoder = await self.find(choice)
        if encoder is None:
            raise HttpError(422, f"the subject {choice.subject} has no schema", Code.SCHEMA_REGISTRY_ERROR.value)
        return encoder

    async def find(self, choice: SchemaChoice) -> Encoder | None:
        """Do as ``of`` does, but return None for the latest version of a subject that has none."""
        # Concurrent requests share one answer, also that the registry is not available.
        async with self._asking.setdefault(choice, asyncio.Lock()):
            expires_at, answer = self._cached.get(choice, (0.0, None))
            if monotonic() >= expires_at:
                answer = await self._ask(choice)
                now = monotonic()
                self._cached = {key: entry for key, entry in self._cached.items() if entry[0] > now}
                if len(self._cached) < ENCODERS_MAX:
                    self._cached[choice] = now + FRESH_SECONDS, answer
        if isinstance(answer, RegistryClientError):
            raise answer.with_traceback(None)
        return answer

    async def _ask(self, choice: SchemaChoice) -> _Answer:
        try:
            encoder: Encoder | None = await self._in_thread(partial(_encoder, self._registry(), choice))
        except RegistryClientError as error:
            if error.retriable:
                return error
            if error.status == 403 and choice.only_reads_own_subject:
                # The registry names Describe. Read and Write imply it, and the next attempt would need that.
                raise Code.NOT_AUTHORIZED.error(
                    f"not authorized: the user needs {choice.access} on Topic:{choice.topic}, and access to its "
                    "schemas, which Ottla's registry grants with it"
                ) from None
            raise
        return encoder


def _encoder(registry: RegistryClient, choice: SchemaChoice) -> Encoder | None:
    from ottla.formats.texts import declared_for_json  # noqa: PLC0415 - imports Avro

    schema = _schema(registry, choice)
    if schema is None:
        return None
    _check_type(schema, choice)
    try:
        declared = declared_for_json(
            schema.type, schema.text, schema.references, None, standard_avro=choice.standard_avro
        )
    except ValueError as error:
        raise Code.INVALID_SCHEMA.error(f"schema {schema.label} cannot be written: {error}") from None
    write = framed_writer(declared, schema)

    def encode(content: Raw) -> bytes:
        if len(content) > SCHEMA_VALUE_BYTES_MAX:
            raise ValueError(f"with a schema, the limit is {SCHEMA_VALUE_BYTES_MAX} bytes of JSON")
        return write(decode_decimals(bytes(content)))

    return Encoder(encode, schema, _version_of(registry, schema, choice.subject))


def _schema(registry: RegistryClient, choice: SchemaChoice) -> RegisteredSchema | None:
    subject, number = choice.subject, choice.id
    if choice.version is not None:
        number = registry.ask("GET", f"/subjects/{quote(subject, safe='')}/versions/{choice.version}")["id"]
    if number is not None:
        named = registry.schema(number, subject)
        _check_type(named, choice)
        register, look_up = (
            partial(registry.register_copy, subject, number),
            partial(registry.find_copy, subject, number),
        )
        return writer_version(registry, subject, named, register=register, look_up=look_up)
    if choice.text is not None:
        text, kind = choice.text, choice.type or "AVRO"
        return writer_version(
            registry,
            subject,
            RegisteredSchema(0, kind, text),
            register=partial(registry.register_again, subject, text, kind),
            look_up=lambda: registry.find(subject, text, kind).id,
        )
    try:
        return registry.latest(subject)
    except RegistryClientError as error:
        if error.missing:
            return None
        raise


def _check_type(schema: RegisteredSchema, choice: SchemaChoice) -> None:
    if choice.type not in (None, schema.type):
        raise Code.INVALID_SCHEMA.error(f"schema {schema.label} is of type {schema.type}, not {choice.type}")


def _version_of(registry: RegistryClient, schema: RegisteredSchema, subject: str) -> int | None:
    places: list[Mapping[str, Any]] = registry.ask(
        "GET", f"/schemas/ids/{schema.id}/versions?subject={quote(subject, safe='')}"
    )
    return max((place["version"] for place in places if place["subject"] == subject), default=None)
