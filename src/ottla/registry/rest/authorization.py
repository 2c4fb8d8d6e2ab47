"""The authorization rules of the registry. A subject has the ACLs of its topic (``security.acls.subjects``).

Administrators and users with Write on the registry's topic, as its instances do, may use all subjects. No response
names a subject that the user may not describe, except among the references of a schema that the user may read.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from operator import attrgetter

from starlette.requests import Request

from ottla.registry.errors import ReferenceExists
from ottla.registry.rest.requests import FORWARDED, owner_of, read_config, read_draft, subject_of, subject_param
from ottla.registry.store import contexts
from ottla.registry.store.records import StoredSchema
from ottla.registry.store.subjects import Subjects
from ottla.security.acls.model import Operation
from ottla.security.acls.subjects import topic_of
from ottla.services.http import HttpError, path_value
from ottla.services.security.callers import Caller, topic
from ottla.services.security.routes import Rule, authenticated, caller_of


class SubjectAccess:
    """The rules of the routes, and the filter for responses that list subjects."""

    def __init__(self, subjects: Subjects, store_topic: str) -> None:
        self._subjects = subjects
        self._store = topic(store_topic)

    def rules(self) -> Mapping[tuple[str, str], Rule]:
        """Return the rule of each route, by method and path."""
        subject, version = "/subjects/{subject}", "/subjects/{subject}/versions/{version}"
        of_id, unsupported = "/schemas/ids/{id}", "POST PUT DELETE GET"
        describe = partial(self._subject, Operation.DESCRIBE)
        table: list[tuple[Rule, str, Collection[str]]] = [
            (authenticated, "GET POST", ["/"]),
            (authenticated, "GET", ["/config", "/mode", "/schemas/types"]),
            (authenticated, "GET", [f"/v1/metadata/{name}" for name in ("id", "version", "deployment")]),
            (authenticated, unsupported, ["/associations", "/associations:{rest}", "/associations/{rest:path}"]),
            (authenticated, unsupported, ["/dek-registry/{rest:path}", f"{version}/tags"]),
            # Their handlers filter with the methods below.
            (authenticated, "GET", ["/contexts"]),
            (authenticated, "GET", ["/subjects", "/schemas", "/schemas/guids/{guid}", "/schemas/guids/{guid}/ids"]),
            (authenticated, "GET", [of_id, f"{of_id}/schema", f"{of_id}/subjects", f"{of_id}/versions"]),
            (describe, "GET", [f"{subject}/metadata", f"{subject}/versions", version]),
            (describe, "GET", [f"{version}/schema", f"{version}/referencedby"]),
            (partial(self._draft, Operation.DESCRIBE), "POST", [subject, f"/compatibility{subject}/versions"]),
            (partial(self._draft, Operation.DESCRIBE), "POST", [f"/compatibility{version}"]),
            (partial(self._draft, Operation.WRITE), "POST", [f"{subject}/versions"]),
            (partial(self._subject, Operation.DELETE), "DELETE", [subject, version]),
            (partial(self._settings, Operation.DESCRIBE), "GET", ["/config/{subject}", "/mode/{subject}"]),
            (partial(self._settings, Operation.ALTER_CONFIGS), "DELETE", ["/config/{subject}"]),
            (self._new_config, "PUT", ["/config/{subject}"]),
            # The mode IMPORT lets a client choose ids, which all subjects of a context share.
            (self._manager, "PUT DELETE", ["/config", "/mode", "/mode/{subject}", "/contexts/{context}"]),
        ]
        return {(method, path): rule for rule, methods, paths in table for method in methods.split() for path in paths}

    async def visible[T](self, request: Request, items: list[T], subject: Callable[[T], str]) -> list[T]:
        """Return the items whose subject the caller may describe."""
        caller = caller_of(request)
        if not caller.is_restricted or await self._manages(caller):
            return items
        topics = [topic_of(subject(item)) for item in items]
        allowed = await caller.visible_topics(filter(None, topics))
        return [item for item, name in zip(items, topics, strict=True) if name in allowed]

    async def visible_contexts(self, request: Request) -> list[str]:
        """Return the default context, and those with a subject that the caller may describe."""
        state = self._subjects.state
        if await self._manages(caller_of(request)):
            return state.contexts()
        used = {contexts.split(subject)[0] for subject in await self.visible(request, list(state.subjects), str)}
        return [context for context in state.contexts() if context == contexts.DEFAULT or context in used]

    async def id_scope(self, request: Request) -> str:
        """Return the parameter ``subject``, which selects the context of an id. If hidden, return only its context."""
        subject = subject_param(request)
        context, name = contexts.split(subject)
        if not name or await self.visible(request, [subject], str):
            return subject
        return contexts.inside(context, "")

    async def require_use(self, request: Request, places: Collection[tuple[str, int]]) -> set[tuple[str, int]]:
        """Return those pairs of context and id that belong to a subject which the caller may describe.

        Raises ``HttpError`` 403 if there is none. With a 404, consumers would skip the schema's records.
        """
        caller, wanted = caller_of(request), set(places)
        if not caller.is_restricted:
            return wanted
        numbers = {number for _, number in wanted}
        uses = [stored for stored in self._subjects.state.every() if stored.id in numbers and _place(stored) in wanted]
        if visible := await self.visible(request, uses, attrgetter("subject")):
            return set(map(_place, visible))
        if await self._manages(caller):
            return wanted
        raise HttpError(403, f"not authorized: {caller.name} needs Describe on a topic that uses this schema")

    async def without_hidden_referrers(self, request: Request, error: ReferenceExists) -> ReferenceExists:
        """Return the error with only the subjects that the user may describe."""
        # Another instance forwards the request of a user with a client certificate under its own certificate.
        if caller_of(request).is_restricted and FORWARDED in request.headers and "authorization" not in request.headers:
            return ReferenceExists(error.subject, [])
        return ReferenceExists(error.subject, await self.visible(request, error.referrers, attrgetter("subject")))

    async def _subject(self, operation: Operation, caller: Caller, request: Request) -> None:
        named = contexts.plain(path_value(request, "subject"))
        await self._require(caller, operation, {named, subject_of(request, self._subjects.state)})

    async def _draft(self, operation: Operation, caller: Caller, request: Request) -> None:
        """Check the references too: a response may have them resolved."""
        await self._subject(operation, caller, request)
        references = (await read_draft(request)).references
        await self._require(caller, Operation.DESCRIBE, {reference.subject for reference in references})

    async def _settings(self, operation: Operation, caller: Caller, request: Request) -> None:
        # AlterConfigs does not imply Describe, without which a broker reports no permission on a topic.
        for required in dict.fromkeys((Operation.DESCRIBE, operation)):
            await self._require(caller, required, {owner_of(request) or ""})

    async def _new_config(self, caller: Caller, request: Request) -> None:
        await self._settings(Operation.ALTER_CONFIGS, caller, request)
        # An alias that changes between a rule and its handler would lead the request to another subject.
        if (await read_config(request)).get("alias"):
            await self._manager(caller, request)

    async def _manager(self, caller: Caller, _: Request) -> None:
        if not await caller.may(Operation.WRITE, self._store):
            await caller.require_administrator()

    async def _manages(self, caller: Caller) -> bool:
        return await caller.may(Operation.WRITE, self._store) or await caller.is_administrator()

    async def _require(self, caller: Caller, operation: Operation, subjects: Iterable[str]) -> None:
        topics = set(map(topic_of, subjects))
        resources = [topic(name) for name in topics if name is not None]
        if None not in topics and await caller.may(operation, *resources):
            caller.audit.allowed(operation, resources)
        elif not await self._manages(caller):
            if None in topics:
                await caller.require_administrator()
            await caller.require(operation, *resources)


def _place(stored: StoredSchema) -> tuple[str, int]:
    return contexts.split(stored.subject)[0], stored.id
