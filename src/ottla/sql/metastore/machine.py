"""The replicated machine behind SQL. Its log is the command topic (docs/design/sql.md#stored-plans).

``decide`` resolves a statement and changes nothing. ``apply`` is the only mutator, and neither parses nor plans, except
for the commands of releases that stored only their text.
"""

from collections import deque
from typing import Final

import msgspec
from msgspec import Struct

from ottla.model.machine import Decision
from ottla.services.errors import describe
from ottla.services.topic_machine import TopicRecord
from ottla.sql.errors import ReadOnly, SqlError
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.compatibility import replacement_warnings
from ottla.sql.metastore.recomputation import check_not_recomputing, planning_properties, resolve_recompute, switch_to
from ottla.sql.metastore.resolution import CommandStatement, Needless, Request, command_id, resolve
from ottla.sql.operators.topology import topology_of
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import TEXT_VERSION, Change, Command, encode_command
from ottla.sql.types import Dialect

COMMANDS_KEPT: Final = 10_000
"""Commands whose outcome can be asked for."""


class Accepted(Struct, frozen=True):
    """The answer to a statement. Without an id, there was nothing to do."""

    command_id: str
    change: Change
    warnings: tuple[str, ...] = ()


class Outcome(Struct, frozen=True):
    """What a command did."""

    message: str
    query_id: str | None
    user: str | None = None


def outcome_of(change: Change, user: str | None = None) -> Outcome:
    return Outcome(change.message, next((query.id for query in change.started), None), user)


class Metastore:
    """The catalog, and what the log says besides."""

    def __init__(self) -> None:
        self.catalog = Catalog()
        self.done: dict[str, Outcome] = {}
        """Of the newest command with each id."""
        self.offset = -1
        """Of the newest record in the log."""
        self.void: deque[str] = deque(maxlen=COMMANDS_KEPT)
        """The tokens of the commands that another server's command has overtaken."""
        self._last_command = -1
        """The offset of the newest command that is not void."""
        self._unreadable: str | None = None
        self._faults: dict[str, str | None] = {}
        """Why each query cannot be built, or None if it can. It is filled on demand."""

    def decide(self, request: Request, token: str = "", view: Catalog | None = None) -> Decision[TopicRecord, Accepted]:
        """Resolve a statement to a command, against its user's ``view`` of the current catalog. Raises ``SqlError``."""
        statement = request.parsed.statement
        assert isinstance(statement, CommandStatement)
        resolver = resolve_recompute if isinstance(statement, nodes.Recompute) else resolve
        try:
            change = resolver(request, view or self.catalog, self.offset + 1)
            check_not_recomputing(change, self.catalog)
        except SqlError as error:
            self._check_writable()
            if not isinstance(error, Needless):
                raise
            return Decision(response=Accepted("", Change(message=str(error))))
        if self._unreadable is not None or not any(map(self._fault_of, change.terminated)):
            self._check_writable()
        for query in change.started:
            topology_of(query, "check")
        deleted_topic = None
        if isinstance(statement, nodes.Drop) and statement.delete_topic:
            deleted_topic = self.catalog.find(statement.name).topic
        value = encode_command(
            request.parsed.text,
            change,
            self._last_command,
            token,
            request.user,
            restricted=request.restricted,
            properties=None if change.query is None else planning_properties(request.properties),
            deleted_topic=deleted_topic,
        )
        record = TopicRecord(msgspec.json.encode(command_id(statement)), value)
        return Decision(records=(record,), response=Accepted(command_id(statement), change, self._warnings(change)))

    def revoke(self, query_id: str, author: str, reason: str) -> Decision[TopicRecord, bool]:
        """Pause a query if it still has this author. A read-only server does so too, since it runs the query."""
        if self.catalog.authors.get(query_id) != author:
            return Decision(response=False)
        change = Change(message=f"Query {reason}.", paused=(query_id,), revocation=reason)
        value = encode_command(f"PAUSE {query_id};", change, self._last_command, "")
        return Decision(records=(TopicRecord(msgspec.json.encode(f"pause/{query_id}/execute"), value),), response=True)

    def switch(self, recomputation_id: str) -> Decision[TopicRecord, bool]:
        """Switch to the results of a recomputation, unless that is done, or it is cancelled or paused."""
        change = None if self.read_only_reason() else switch_to(recomputation_id, self.catalog)
        if change is None:
            return Decision(response=False)
        value = encode_command(f"-- {change.message}", change, self._last_command, "")
        key = msgspec.json.encode(f"switch/{recomputation_id}/execute")
        return Decision(records=(TopicRecord(key, value),), response=True)

    def apply(self, record: TopicRecord, offset: int) -> None:
        """Apply a record of the log. Raises ``ValueError`` for one that is not a command, or cannot be replayed."""
        self.offset = max(self.offset, offset)
        if record.value is None:
            return
        try:
            command = msgspec.json.decode(record.value, type=Command)
        except msgspec.DecodeError as error:
            raise ValueError(f"not a command: {error}") from error
        if command.follows is not None and command.follows < self._last_command:
            self.void.append(command.token)
            return
        self._last_command = offset
        try:
            if command.version <= TEXT_VERSION:
                self._replay_text(command.statement, offset)
            else:
                change = command.resolved()
                key = msgspec.json.decode(record.key, type=str)
                self.catalog.apply(change, command.user, restricted=command.restricted, properties=command.properties)
                if command.deleted_topic is not None:
                    self.catalog.forget_topic(command.deleted_topic)
                self._record(key, change, command.user)
        except Exception as error:
            reason = f"command {offset} ({command.statement[:200]}) cannot be replayed: {error}"
            self._unreadable = self._unreadable or f"{reason}. Run the release that has written it, or a later one"
            raise ValueError(reason) from error

    def read_only_reason(self) -> str | None:
        """Return why the catalog cannot be changed, or None if it can."""
        return self._unreadable or next(filter(None, map(self._fault_of, self.catalog.queries)), None)

    def _warnings(self, change: Change) -> tuple[str, ...]:
        query = change.query
        if (
            query is None
            or query.kind != "CTAS"
            or query.sink is None
            or query.sink.name not in self.catalog.definitions
        ):
            return ()
        running = self.catalog.queries.get(query.id)
        return tuple(replacement_warnings(query.sink.name, None if running is None else running.plan, query.plan))

    def _check_writable(self) -> None:
        if (reason := self.read_only_reason()) is not None:
            raise ReadOnly(f"the server is read-only, because {reason}")

    def _fault_of(self, query_id: str) -> str | None:
        if query_id not in self._faults:
            self._faults[query_id] = None
            try:
                topology_of(self.catalog.queries[query_id], "check")
            except Exception as error:
                cause = error if isinstance(error, SqlError) else describe(error)
                self._faults[query_id] = (
                    f"query {query_id} cannot be replayed: {cause}. Run the release and the functions that it was "
                    "created with, or TERMINATE it"
                )
        return self._faults[query_id]

    def _replay_text(self, text: str, offset: int) -> None:
        for parsed in parse(text, dialect=Dialect.V1, accepted=True):
            statement = parsed.statement
            if not isinstance(statement, CommandStatement) or isinstance(statement, nodes.Recompute):
                raise SqlError("it is not a statement that changes the catalog")
            try:
                change = resolve(Request(parsed, dialect=Dialect.V1), self.catalog, offset)
            except SqlError:
                if not self._was_overtaken(statement):
                    raise
            else:
                self.catalog.apply(change)
                self._record(command_id(statement), change, None)

    def _was_overtaken(self, statement: CommandStatement) -> bool:
        """Return True if a text has failed for another server's command. Its release has skipped it, too."""
        if isinstance(statement, nodes.CreateAs):
            return any(source.name not in self.catalog.definitions for source in statement.query.sources)
        return isinstance(statement, nodes.Drop | nodes.ControlQuery)

    def _record(self, command_id: str, change: Change, user: str | None) -> None:
        for query_id in (*(query.id for query in change.started), *change.terminated):
            self._faults.pop(query_id, None)
        self.done.pop(command_id, None)
        self.done[command_id] = outcome_of(change, user)
        if len(self.done) > COMMANDS_KEPT:
            del self.done[next(iter(self.done))]


def with_author(decision: Decision[TopicRecord, Accepted], author: str | None) -> Decision[TopicRecord, Accepted]:
    """Return the result of ``decide`` with an author in its command."""
    if author is None:
        return decision
    (record,) = decision.records
    command = msgspec.json.decode(record.value or b"", type=Command)
    change = msgspec.structs.replace(command.resolved(), author=author)
    value = msgspec.json.encode(msgspec.structs.replace(command, change=msgspec.Raw(msgspec.json.encode(change))))
    return Decision(records=(TopicRecord(record.key, value),), response=decision.response)
