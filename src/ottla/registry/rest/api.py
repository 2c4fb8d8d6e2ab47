"""Confluent's REST API over ``Subjects``: schemas, by subject and by id. ``settings_api`` has the rest.

Paths, answers and error codes are those of its registry 8.x.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from operator import attrgetter
from typing import Any

from starlette.requests import Request
from starlette.responses import Response

from ottla.model.machine import Decision
from ottla.registry.errors import INVALID_RULE_SET, INVALID_SCHEMA, ReferenceExists, RegistryError
from ottla.registry.rest.authorization import SubjectAccess
from ottla.registry.rest.requests import (
    SEARCH_MAX,
    number_of,
    page,
    properties_of,
    read_draft,
    subject_of,
    tags_refused,
)
from ottla.registry.rest.responses import Describer, answer, text_answer
from ottla.registry.schemas.data_contracts import read_rules
from ottla.registry.schemas.schema import Schema
from ottla.registry.schemas.schema_types import TYPES
from ottla.registry.schemas.thread_pool import SchemaThreads, SchemaWork
from ottla.registry.store import contexts
from ottla.registry.store.records import TOPIC, StoredSchema
from ottla.registry.store.subjects import Subjects
from ottla.services.http import flag, path_value
from ottla.services.topic_machine import TopicRecord

Handler = Callable[[Request], Awaitable[Response]]
type Submit[T] = Callable[[Callable[[], Decision[TopicRecord, T]]], Awaitable[T]]


class SchemasApi:
    """The routes for schemas."""

    def __init__(self, subjects: Subjects, submit: "Submit[Any]", access: SubjectAccess | None = None) -> None:
        self.access = access or SubjectAccess(subjects, TOPIC)
        self._subjects = subjects
        self._submit = submit
        self._threads = SchemaThreads()

    def reads(self) -> Mapping[tuple[str, str], Handler]:
        """Return the handlers that change nothing."""
        subject, version = "/subjects/{subject}", "/subjects/{subject}/versions/{version}"
        return {
            ("GET", "/subjects"): self._names,
            ("POST", subject): self._find,
            ("GET", f"{subject}/metadata"): self._with_properties,
            ("GET", f"{subject}/versions"): self._versions,
            ("GET", version): self._version,
            ("GET", f"{version}/schema"): self._version_text,
            ("GET", f"{version}/referencedby"): self._referenced_by,
            ("POST", f"{version}/tags"): self._tags,
            ("GET", "/schemas"): self._every,
            ("GET", "/schemas/types"): self._types,
            ("GET", "/schemas/ids/{id}"): self._by_id,
            ("GET", "/schemas/ids/{id}/schema"): self._text_by_id,
            ("GET", "/schemas/ids/{id}/subjects"): self._subjects_of_id,
            ("GET", "/schemas/ids/{id}/versions"): self._versions_of_id,
            ("GET", "/schemas/guids/{guid}"): self._by_guid,
            ("GET", "/schemas/guids/{guid}/ids"): self._ids_of_guid,
            ("POST", f"/compatibility{version}"): self._check,
            ("POST", f"/compatibility{subject}/versions"): self._check,
        }

    def writes(self) -> Mapping[tuple[str, str], Handler]:
        """Return the handlers that change what is registered."""
        return {
            ("POST", "/subjects/{subject}/versions"): self._register,
            ("DELETE", "/subjects/{subject}"): self._delete_subject,
            ("DELETE", "/subjects/{subject}/versions/{version}"): self._delete_version,
        }

    def _subject(self, request: Request) -> str:
        return subject_of(request, self._subjects.state)

    async def _ask[T](self, subject: str, question: Callable[[SchemaWork], T]) -> T:
        """Return the answer to a question that parses or compares schemas."""

        async def attempt(work: SchemaWork) -> T:
            return question(work)

        return await self._threads.complete(self._subjects.state.resolver(subject), attempt)

    async def _text(self, request: Request, subject: str, schema: Schema) -> str:
        """Return the text of a schema in the format that the request names."""
        return (await self._texts(request, [(subject, schema)]))[0]

    async def _texts(self, request: Request, schemas: Sequence[tuple[str, Schema]]) -> list[str]:
        """Return the texts of schemas, each given with its subject. Only a ``format`` makes them need a thread."""
        form = request.query_params.get("format", "")
        if not form:
            return [schema.text for _, schema in schemas]
        return await self._threads.run([partial(self._subjects.text, *entry, form) for entry in schemas])

    async def _answer_version(self, request: Request, stored: StoredSchema) -> Response:
        return answer(Describer(request).version(stored, await self._text(request, stored.subject, stored.schema)))

    async def _describe_schema(self, request: Request, context: str, schema: Schema) -> dict[str, Any]:
        text = await self._text(request, f":{context}:", schema)
        return Describer(request).content(f":{context}:", schema, text) | {"guid": schema.guid}

    # Subjects

    async def _names(self, request: Request) -> Response:
        prefix = contexts.plain(request.query_params.get("subjectPrefix", contexts.WILDCARD))
        deleted_only = flag(request, "deletedOnly")
        names = self._subjects.names(prefix, deleted=deleted_only or flag(request, "deleted"))
        live = self._subjects.names(prefix) if deleted_only else []
        return answer(page(request, await self.access.visible(request, sorted(set(names) - set(live)), str)))

    async def _register(self, request: Request) -> Response:
        subject, draft, force = self._subject(request), await read_draft(request), flag(request, "force")

        async def register(work: SchemaWork) -> StoredSchema:
            command = partial(self._subjects.register, subject, draft, force=force, work=work)
            stored: StoredSchema = await self._submit(command)
            return stored

        while True:
            stored = await self._threads.complete(self._subjects.state.resolver(subject), register)
            if self._subjects.holds(stored):
                return self._registered(request, stored)

    async def known(self, request: Request) -> Response | None:
        """Answer a request to register a schema that is registered already; None for any other."""
        if request.method != "POST":
            return None
        subject, draft = self._subject(request), await read_draft(request)
        found = await self._ask(subject, partial(self._subjects.registered, subject, draft))
        return None if found is None else self._registered(request, found)

    def _registered(self, request: Request, stored: StoredSchema) -> Response:
        read = self._subjects.state.subjects[stored.subject][stored.version]  # With the time of its record.
        described = Describer(request).version(read, read.schema.text)
        # Clients would keep this text instead of their own, which for Protobuf is a descriptor.
        del described["schema"]
        return answer(described)

    async def _find(self, request: Request) -> Response:
        subject, draft, deleted = self._subject(request), await read_draft(request), flag(request, "deleted")
        found = await self._ask(subject, lambda work: self._subjects.find(subject, draft, deleted=deleted, work=work))
        return await self._answer_version(request, found)

    async def _delete_subject(self, request: Request) -> Response:
        subject, permanent = self._subject(request), flag(request, "permanent")
        return await self._delete(request, lambda: self._subjects.delete_subject(subject, permanent=permanent))

    async def _delete[T](self, request: Request, decide: Callable[[], Decision[TopicRecord, T]]) -> Response:
        try:
            return answer(await self._submit(decide))
        except ReferenceExists as error:
            raise await self.access.without_hidden_referrers(request, error) from None

    async def _with_properties(self, request: Request) -> Response:
        wanted, deleted = properties_of(request), flag(request, "deleted")
        found = self._subjects.with_properties(self._subject(request), wanted, deleted=deleted)
        return await self._answer_version(request, found)

    async def _versions(self, request: Request) -> Response:
        subject, only = self._subject(request), flag(request, "deletedOnly")
        negative = flag(request, "deletedAsNegative")
        numbers = self._subjects.versions(subject, deleted=only or negative or flag(request, "deleted"))
        versions = [self._subjects.state.subjects[subject][number] for number in numbers]
        chosen = [version for version in versions if version.deleted or not only]
        return answer(
            page(request, [-version.version if negative and version.deleted else version.version for version in chosen])
        )

    async def _version(self, request: Request) -> Response:
        return await self._answer_version(request, self._chosen(request))

    async def _version_text(self, request: Request) -> Response:
        chosen = self._chosen(request)
        return text_answer(await self._text(request, chosen.subject, chosen.schema))

    async def _referenced_by(self, request: Request) -> Response:
        subject, version = self._subject(request), path_value(request, "version")
        stored = self._subjects.version(subject, version, deleted=True)
        referrers = self._subjects.referenced_by(stored, deleted=flag(request, "deleted"))
        visible = await self.access.visible(request, referrers, attrgetter("subject"))
        return answer(page(request, sorted({referrer.id for referrer in visible})))

    async def _delete_version(self, request: Request) -> Response:
        subject, version = self._subject(request), path_value(request, "version")
        permanent = flag(request, "permanent")
        return await self._delete(request, lambda: self._subjects.delete_version(subject, version, permanent=permanent))

    async def _tags(self, _: Request) -> Response:
        raise tags_refused()

    def _chosen(self, request: Request) -> StoredSchema:
        version = path_value(request, "version")
        return self._subjects.version(self._subject(request), version, deleted=flag(request, "deleted"))

    # Ids

    async def _every(self, request: Request) -> Response:
        prefix = contexts.plain(request.query_params.get("subjectPrefix", contexts.WILDCARD))
        found = self._subjects.every(prefix, deleted=flag(request, "deleted"), latest_only=flag(request, "latestOnly"))
        rule_type = request.query_params.get("ruleType")
        if rule_type:
            found = [version for version in found if _has_rule(version, rule_type)]
        found = await self.access.visible(request, found, attrgetter("subject"))
        versions = page(request, found, most=SEARCH_MAX)
        texts = await self._texts(request, [(stored.subject, stored.schema) for stored in versions])
        described = list(map(Describer(request).version, versions, texts))
        if flag(request, "aliases"):
            aliases = await self._aliases(request)
            described = [
                document | {"aliases": names} if (names := aliases.get(document["subject"])) else document
                for document in described
            ]
        return answer(described)

    async def _aliases(self, request: Request) -> dict[str, list[str]]:
        """Return the aliases of each subject that the user may describe."""
        aliases = self._subjects.aliases()
        visible = set(await self.access.visible(request, [name for names in aliases.values() for name in names], str))
        return {subject: [name for name in names if name in visible] for subject, names in aliases.items()}

    async def _types(self, _: Request) -> Response:
        return answer(list(TYPES))

    async def _by_id(self, request: Request) -> Response:
        context, schema = await self._schema_of_id(request)
        described = await self._describe_schema(request, context, schema)
        if flag(request, "fetchMaxId"):
            described["maxId"] = self._subjects.state.ids_of(context).highest
        return answer(described)

    async def _text_by_id(self, request: Request) -> Response:
        context, schema = await self._schema_of_id(request)
        return text_answer(await self._text(request, f":{context}:", schema))

    async def _schema_of_id(self, request: Request) -> tuple[str, Schema]:
        context, schema = self._subjects.by_id(number_of(request), await self.access.id_scope(request))
        await self.access.require_use(request, [(context, number_of(request))])
        return context, schema

    async def _subjects_of_id(self, request: Request) -> Response:
        return answer(page(request, sorted({user.subject for user in await self._uses(request)})))

    async def _versions_of_id(self, request: Request) -> Response:
        return answer(
            page(request, [{"subject": user.subject, "version": user.version} for user in await self._uses(request)])
        )

    async def _uses(self, request: Request) -> list[StoredSchema]:
        deleted = flag(request, "deleted")
        uses = self._subjects.uses_of_id(number_of(request), await self.access.id_scope(request), deleted=deleted)
        return await self.access.visible(request, uses, attrgetter("subject"))

    async def _by_guid(self, request: Request) -> Response:
        context, _, schema = (await self._schemas_of_guid(request))[0]
        return answer(await self._describe_schema(request, context, schema))

    async def _ids_of_guid(self, request: Request) -> Response:
        found = await self._schemas_of_guid(request)
        return answer([{"context": context, "id": number} for context, number, _ in found])

    async def _schemas_of_guid(self, request: Request) -> list[tuple[str, int, Schema]]:
        found = self._subjects.by_guid(path_value(request, "guid"))
        visible = await self.access.require_use(request, [(context, number) for context, number, _ in found])
        return [(context, number, schema) for context, number, schema in found if (context, number) in visible]

    # Compatibility

    async def _check(self, request: Request) -> Response:
        subject, draft, verbose = self._subject(request), await read_draft(request), flag(request, "verbose")
        version = request.path_params.get("version")
        try:
            reasons = await self._ask(subject, partial(self._subjects.check, subject, draft, version))
        except RegistryError as error:
            if not verbose or error.code not in (INVALID_SCHEMA, INVALID_RULE_SET):
                raise
            reasons = [error.message]
        return answer({"is_compatible": not reasons} | ({"messages": reasons} if verbose else {}))


def _has_rule(stored: StoredSchema, kind: str) -> bool:
    rules = read_rules(stored.schema.rules)
    if rules is None:
        return False
    groups = (rules.migration_rules, rules.domain_rules, rules.encoding_rules)
    return any(rule.type == kind for group in groups for rule in group or ())
