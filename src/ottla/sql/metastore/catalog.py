"""The streams, tables, types and persistent queries that exist."""

from ottla.formats.types.model import DataType
from ottla.sql.errors import SqlError, quoting
from ottla.sql.plan.commands import Change, Definition, Query
from ottla.sql.plan.relation import Relation


class Catalog:
    """``apply`` is the only mutator."""

    def __init__(self) -> None:
        self.definitions: dict[str, Definition] = {}
        self.queries: dict[str, Query] = {}
        self.terminated: list[str] = []
        """The ``application`` of each query that was terminated, oldest first. No later query has the same."""
        self.paused: set[str] = set()
        """The ids of the queries that are paused."""
        self.authors: dict[str, str] = {}
        """By query id, the principal whose permissions are checked while it runs."""
        self.revoked: dict[str, str] = {}
        """By query id, the reason of a pause for a permission that its author has lost."""
        self.types: dict[str, DataType] = {}

    def find(self, name: str) -> Relation:
        """Return a stream or table. Raises ``SqlError``."""
        if name not in self.definitions:
            if name == "TOPIC":
                raise SqlError("unknown stream or table 'TOPIC'; to read a topic, quote its name: FROM TOPIC 'name'")
            known = f"; available: {', '.join(sorted(self.definitions))}" if self.definitions else ""
            raise SqlError(f"unknown stream or table {name!r}{known}{quoting(name, self.definitions)}")
        return self.definitions[name].relation

    def query(self, query_id: str) -> Query:
        """Return a query by its id in any case. Raises ``SqlError``."""
        for query in self.queries.values():
            if query.id.upper() == query_id.upper():
                return query
        known = f"; available: {', '.join(self.queries)}" if self.queries else ""
        raise SqlError(f"unknown query {query_id!r}{known}")

    def query_of(self, name: str) -> Query | None:
        """Return the query that was created with a stream or table, unless it was terminated."""
        definition = self.definitions.get(name)
        return None if definition is None else self.queries.get(definition.query_id or "")

    def written_by(self, name: str) -> list[Query]:
        """Return the queries that write a stream or table."""
        return [query for query in self.queries.values() if query.sink is not None and query.sink.name == name]

    def read_by(self, name: str) -> list[Query]:
        """Return the queries that read a stream or table."""
        return [query for query in self.queries.values() if name in query.reads]

    def authored_by(self, change: Change) -> Query | None:
        """Return the query whose author a change sets: one that it starts, or that it resumes after a revocation."""
        revoked = (self.queries.get(query_id) for query_id in change.resumed if query_id in self.revoked)
        return change.query or next(revoked, None)

    def apply(self, change: Change) -> None:
        """Apply a change. What it names may be missing, after a command that could not be replayed."""
        self._set_authors(change)
        if change.definition is not None:
            self.definitions[change.definition.relation.name] = change.definition
        if change.query is not None:
            self.queries[change.query.id] = change.query
        if change.dropped is not None:
            self.definitions.pop(change.dropped, None)
        for query_id in change.terminated:
            if (query := self.queries.pop(query_id, None)) is not None:
                self.terminated.append(query.application)
        self.paused.update(change.paused)
        self.paused.difference_update(change.resumed, change.terminated)
        for name, data_type in change.types.items():
            if data_type is None:
                self.types.pop(name, None)
            else:
                self.types[name] = data_type

    def _set_authors(self, change: Change) -> None:
        authored = self.authored_by(change)
        revoked = () if change.revocation is None else change.paused
        for query_id in (*change.terminated, *revoked, *(() if authored is None else (authored.id,))):
            self.authors.pop(query_id, None)
            self.revoked.pop(query_id, None)
        if authored is not None and change.author is not None:
            self.authors[authored.id] = change.author
        if change.revocation is not None:
            self.revoked |= dict.fromkeys(revoked, change.revocation)
