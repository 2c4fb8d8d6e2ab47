"""The client of a schema registry: registers schemas and finds them by id, each once.

Blocking, because serialisers are: the first value of each schema waits for the registry, all others find it in memory.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Self
from urllib.parse import quote
from uuid import UUID

import msgspec
from msgspec import Struct, field
from msgspec.structs import asdict

from ottla.formats.contracts.rules import RuleSet
from ottla.formats.registry.config import configured_url, registry_config, split_config
from ottla.formats.registry.rest import RegistryClientError, RestService

__all__ = [
    "SCHEMAS_MAX",
    "Reference",
    "RegisteredSchema",
    "RegisteredVersion",
    "RegistryClient",
    "RegistryClientError",
    "SchemaKey",
    "configured_registry",
    "in_context_of",
    "topic_subject",
]

_CONTEXT: Final = ":."
"""How a subject begins that names its context: ``:.shop:orders-value``."""
SCHEMAS_MAX: Final = 10_000
"""How many schemas are kept in memory by id or GUID."""
SchemaKey = tuple[int | UUID, str | None]
"""An id or a GUID, and the subject in whose context it is resolved."""


class Reference(Struct, frozen=True):
    """A schema that another one refers to by ``name``: what Avro, ``$ref`` or ``import`` call it."""

    name: str
    subject: str
    version: int


class RegisteredSchema(Struct, frozen=True):
    """A schema as the registry has it."""

    id: int
    type: str
    text: str
    references: Mapping[str, str] = {}
    """The texts of the schemas that it refers to, by name; those that are used first come first."""
    guid: str | None = None
    """The same in every registry. Registries before version 8 have none."""
    rules: RuleSet | None = None
    """The ``ruleSet`` of its data contract."""
    tags: Mapping[str, Sequence[str]] = {}
    """The tags of its ``metadata``, by the paths of fields."""

    @property
    def label(self) -> str:
        """The id for messages, or the GUID of a schema that was found by it: ``id`` is 0 then."""
        return str(self.id or self.guid or 0)


class RegisteredVersion(Struct, frozen=True):
    """A schema's version and id under a subject."""

    id: int
    version: int


class _Registration(Struct, frozen=True):
    id: int


class _ContextId(Struct, frozen=True):
    context: str
    id: int


class _Metadata(Struct, frozen=True):
    tags: Mapping[str, Sequence[str]] | None = None


class _SchemaResponse(Struct, frozen=True):
    text: str = field(name="schema")
    type: str | None = field(name="schemaType", default=None)
    references: tuple[Reference, ...] | None = None
    subject: str | None = None
    id: int | None = None
    guid: str | None = None
    rules: RuleSet | None = field(name="ruleSet", default=None)
    metadata: _Metadata | None = None


class RegistryClient:
    """The client of one registry. Safe to share between threads.

    ``url`` may hold a user name and a password, and several comma-separated addresses to fail over between.
    ``config`` has Confluent's settings for authentication, TLS, retries and timeouts; see ``from_config``.
    """

    def __init__(self, url: str | None, config: Mapping[str, Any] | None = None) -> None:
        """Raises ``ConfigError``, a ``ValueError``, that names a setting that is invalid or not supported."""
        settings = config or {}
        if "bootstrap.servers" in settings:
            settings, _ = split_config(settings)
        self._arguments = (url, dict(settings))
        self._rest = RestService(registry_config(settings, url))
        self._schemas: dict[SchemaKey, RegisteredSchema] = {}
        self._versions: dict[tuple[Any, ...], RegisteredVersion] = {}
        self._ids: dict[tuple[Any, ...], int] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        """Return the settings, from which another process gets a client of its own."""
        return type(self), self._arguments

    @classmethod
    def from_config(cls, config: Mapping[str, Any]) -> Self:
        """Return a client for the settings of Confluent's Java or Python client: ``url`` or ``schema.registry.url``,
        ``basic.auth.*``, ``bearer.auth.*``, ``ssl.*``, ``max.retries`` and so on. Raises ``ConfigError``.

        A configuration with ``bootstrap.servers`` is shared with Kafka's clients: only the registry's settings are
        taken from it, and its TLS settings are ``schema.registry.ssl.*``.
        """
        return cls(None, config)

    def register(
        self, subject: str, text: str, kind: str = "AVRO", *, references: Sequence[Reference] = (), normal: bool = False
    ) -> int:
        """Return the id of a schema under a subject, registering it if it is new. Raises ``RegistryClientError``.

        With ``normal`` the order of keys does not make another schema.
        """
        key = (subject, kind, text, tuple(references), normal)
        if key not in self._ids:
            self._ids[key] = self.register_again(subject, text, kind, references=references, normal=normal)
        return self._ids[key]

    def register_again(
        self, subject: str, text: str, kind: str = "AVRO", *, references: Sequence[Reference] = (), normal: bool = False
    ) -> int:
        """Do as ``register`` does, without its cache: the subject may have been deleted in the meantime."""
        path = f"{_subject_path(subject)}/versions{'?normalize=true' if normal else ''}"
        return self._call(_Registration, "POST", path, _body(text, kind, references)).id

    def register_copy(self, subject: str, number: int) -> int:
        """Register the schema with an id under a subject, with its references and rules. Return its id there. Raises
        ``RegistryClientError``."""
        return self._call(_Registration, "POST", f"{_subject_path(subject)}/versions", self._copy(subject, number)).id

    def find_copy(self, subject: str, number: int) -> int:
        """Return the id of what ``register_copy`` has registered. Raises ``RegistryClientError``."""
        return self._call(_Registration, "POST", _subject_path(subject), self._copy(subject, number)).id

    def _copy(self, subject: str, number: int) -> dict[str, Any]:
        found = self._call(_SchemaResponse, "GET", f"/schemas/ids/{number}?subject={quote(subject, safe='')}")
        body = _body(found.text, found.type or "AVRO", found.references or ())
        if found.rules is not None:
            body["ruleSet"] = msgspec.to_builtins(found.rules)
            if found.metadata is not None and found.metadata.tags:
                body["metadata"] = {"tags": found.metadata.tags}
        return body

    def find(
        self, subject: str, text: str, kind: str = "AVRO", *, references: Sequence[Reference] = (), normal: bool = False
    ) -> RegisteredVersion:
        """Look up a registered schema under a subject. Raises ``RegistryClientError``."""
        key = (subject, kind, text, tuple(references), normal)
        if key not in self._versions:
            path = f"{_subject_path(subject)}{'?normalize=true' if normal else ''}"
            self._versions[key] = self._call(RegisteredVersion, "POST", path, _body(text, kind, references))
        return self._versions[key]

    def schema(self, number: int | UUID, subject: str | None = None) -> RegisteredSchema:
        """Return the schema with an id or a GUID. Raises ``RegistryClientError``; a miss is not cached.

        Ids are unique only within a context. The registry looks in the context that ``subject`` names
        (``:.shop:orders-value``, or just ``:.shop:``), or else in the one where that subject has the id.
        """
        key = number, (subject if isinstance(number, int) else None)
        schema = self._schemas.get(key)
        if schema is None:
            if len(self._schemas) >= SCHEMAS_MAX:
                self._schemas.clear()
            schema = self._schemas[key] = self._fetch(*key)
        return schema

    def schema_again(self, number: int | UUID) -> RegisteredSchema:
        """Do as ``schema`` does in the default context, without its cache: the schema may have been deleted."""
        return self._fetch(number, None)

    def latest(self, subject: str) -> RegisteredSchema:
        """Return the newest schema of a subject, as it is now. Raises ``RegistryClientError``."""
        response = self._call(_SchemaResponse, "GET", f"{_subject_path(subject)}/versions/latest")
        if response.id is None:
            raise RegistryClientError(f"the schema registry returns the latest version of {subject} without an id")
        return self._resolved(response, response.id, subject)

    def versions(self, subject: str, *, deleted: bool = False) -> list[RegisteredSchema]:
        """Return a subject's schemas from old to new; none if it does not exist. Raises ``RegistryClientError``.

        ``deleted`` includes the soft-deleted ones, which records may still have.
        """
        path = f"{_subject_path(subject)}/versions"
        try:
            numbers = self._call(list[int], "GET", f"{path}?deleted=true" if deleted else path)
        except RegistryClientError as error:
            if error.missing:
                return []
            raise
        responses = [self._call(_SchemaResponse, "GET", f"{path}/{number}?deleted=true") for number in sorted(numbers)]
        return [self._resolved(response, response.id or 0, subject) for response in responses]

    def delete_subject(self, subject: str) -> None:
        """Soft-delete a subject: the ids of its schemas stay valid. Raises ``RegistryClientError``."""
        self.ask("DELETE", _subject_path(subject))

    def qualified_subjects(self, subject: str) -> list[str]:
        """Return the full names of a subject in all contexts that have it. Raises ``RegistryClientError``."""
        path = f"/subjects?subjectPrefix={quote(f':*:{subject}', safe='')}"
        names = _converted(self.ask("GET", path), list[str], path)
        return [name for name in names if name == in_context_of(name, subject)]

    def subjects_of(self, number: int | UUID, subject: str | None = None) -> list[str]:
        """Return the subjects, deleted ones too, with the result of ``schema``. Raises ``RegistryClientError``."""
        if isinstance(number, int):
            path = f"/schemas/ids/{number}/subjects?deleted=true&subject={quote(subject or '', safe='')}"
            return _converted(self.ask("GET", path), list[str], path)
        path = f"/schemas/guids/{number}/ids"
        places = _converted(self.ask("GET", path), list[_ContextId], path)
        return [name for place in places for name in self.subjects_of(place.id, f":{place.context}:")]

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        """Send one request of the registry's API. Return the response. Raises ``RegistryClientError``."""
        return self._rest.request(method, path, body)

    def _fetch(self, number: int | UUID, subject: str | None) -> RegisteredSchema:
        parameters = [] if subject is None else [f"subject={quote(subject, safe='')}"]
        if isinstance(number, UUID) or (subject is not None and not subject.startswith(_CONTEXT)):
            # The registry chooses the context, so it has to name that of the references.
            parameters.append("referenceFormat=qualified")
        path = f"/schemas/{'guids' if isinstance(number, UUID) else 'ids'}/{number}"
        path += f"?{'&'.join(parameters)}" if parameters else ""
        response = _converted(self.ask("GET", path), _SchemaResponse, path)
        return self._resolved(response, 0 if isinstance(number, UUID) else number, subject or "")

    def _resolved(self, response: _SchemaResponse, number: int, subject: str) -> RegisteredSchema:
        references = self._referenced_texts(response, response.subject or subject)
        tags = (response.metadata or _Metadata()).tags or {}
        kind = response.type or "AVRO"
        return RegisteredSchema(number, kind, response.text, references, response.guid, response.rules, tags)

    def _referenced_texts(self, root: _SchemaResponse, subject: str) -> dict[str, str]:
        """Return all schemas that one refers to by name, dependencies first. Each version is fetched once."""
        texts: dict[str, str] = {}
        fetched: dict[tuple[str, int], str] = {}
        # Depth first with a stack of its own: a chain of references may be longer than the recursion limit.
        stack = [("", root.text, _references(root, subject))]
        while stack:
            reference = next(stack[-1][2], None)
            if reference is None:
                name, text, _ = stack.pop()
                if stack:
                    texts.setdefault(name, text)
            elif (version := (reference.subject, reference.version)) in fetched:
                texts.setdefault(reference.name, fetched[version])
            else:
                path = f"{_subject_path(reference.subject)}/versions/{reference.version}?deleted=true"
                response = self._call(_SchemaResponse, "GET", path)
                fetched[version] = response.text
                stack.append((reference.name, response.text, _references(response, reference.subject)))
        return texts

    def _call[T](self, shape: type[T], method: str, path: str, body: Any = None) -> T:
        """Send a request about a subject. Whatever the registry misses then, no record's schema id is to blame."""
        try:
            return _converted(self.ask(method, path, body), shape, path)
        except RegistryClientError as error:
            if error.missing:
                raise RegistryClientError(str(error), error.status, error.code, fatal=True) from None
            raise


def configured_registry(config: Mapping[str, Any]) -> RegistryClient | None:
    """Return the client for a registry's settings, or None if they have no URL. Raises ``ConfigError``."""
    return None if configured_url(config) is None else RegistryClient.from_config(config)


def topic_subject(topic: str, part: str) -> str:
    """Return the subject of a topic's keys or values by Confluent's default strategy."""
    return f"{topic}-{part}"


def in_context_of(parent: str, subject: str) -> str:
    """Return ``subject`` in the context of the subject ``parent``, unless it names a context itself."""
    if subject.startswith(_CONTEXT) or not parent.startswith(_CONTEXT):
        return subject
    return parent[: parent.find(":", 1) + 1] + subject


def _references(response: _SchemaResponse, parent: str) -> Iterator[Reference]:
    for reference in response.references or ():
        yield Reference(reference.name, in_context_of(parent, reference.subject), reference.version)


def _converted[T](answer: Any, shape: type[T], path: str) -> T:
    try:
        return msgspec.convert(answer, shape, strict=False)
    except msgspec.ValidationError as error:
        raise RegistryClientError(f"the response to {path} is not that of a schema registry: {error}") from None


def _subject_path(subject: str) -> str:
    return f"/subjects/{quote(subject, safe='')}"


def _body(text: str, kind: str, references: Sequence[Reference]) -> dict[str, Any]:
    body: dict[str, Any] = {"schema": text, "schemaType": kind}
    return body | ({"references": list(map(asdict, references))} if references else {})
