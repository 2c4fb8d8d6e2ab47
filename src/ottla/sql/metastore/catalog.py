"""The streams, tables, types and persistent queries that exist."""

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.types.model import DataType
from ottla.sql.errors import SqlError, quoting
from ottla.sql.metastore.delays import Completeness, Delays
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.plan.commands import Change, Definition, Query, Recomputation
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.selection import Selection
from ottla.sql.plan.steps import Plan, combines_rows


class Hidden(Struct, frozen=True, kw_only=True):
    """What a user's view of the catalog omits. No response may contain any of it."""

    names: frozenset[str] = frozenset()
    """Of streams and tables. All users share one namespace, so these names are taken."""
    queries: dict[str, Query] = {}
    """By id. A hidden query may compute a visible stream or table, and then ends with it."""
    topics: frozenset[str] = frozenset()
    """The topics that the user may not describe. The user's own streams, tables and queries may have some."""


class Catalog:
    """``apply`` and ``forget_topic`` are the only mutators."""

    def __init__(self) -> None:
        self.definitions: dict[str, Definition] = {}
        self.queries: dict[str, Query] = {}
        self.terminated: list[str] = []
        """The ``application`` of each query that was terminated, oldest first. No later query has the same."""
        self.past_flows: set[tuple[str, str]] = set()
        """Each topic that a terminated query has read, with the topic that it has written."""
        self.combined_topics: set[str] = set()
        """The topics of the tables for which ``combines_rows`` holds. Only DELETE TOPIC ends that."""
        self.past_results: dict[str, Completeness] = {}
        """The topics that may still have such results, each with whether it has all versions of their rows."""
        self.paused: set[str] = set()
        """The ids of the queries that are paused."""
        self.authors: dict[str, str] = {}
        """By query id, the principal whose permissions are checked while it runs."""
        self.revoked: dict[str, str] = {}
        """By query id, the reason of a pause for a permission that its author has lost."""
        self.types: dict[str, DataType] = {}
        self.creators: dict[str, str] = {}
        """By the name of a stream or table, the principal that has created or last replaced it."""
        self.as_created: dict[str, Definition] = {}
        """By the same names, the definition after its creator's last statement, without later changes by others."""
        self.query_creators: dict[str, str] = {}
        """The creators by query id. Unlike ``authors``, it has super users, and a revocation changes nothing."""
        self.restricted_queries: set[str] = set()
        """The ids of the queries whose creator was not an administrator. Earlier releases have not recorded that."""
        self.statement_topics: dict[str, set[str]] = {}
        """By the name of a stream or table, the topics of its statement: its own, and those of its query."""
        self.properties: dict[str, dict[str, str]] = {}
        """By query id, the properties with which it was planned besides its ``settings``, if they are known."""
        self.earlier_selections: dict[str, tuple[Selection, ...]] = {}
        """By the id of a table's query, the selections that CREATE OR REPLACE has changed, oldest first."""
        self.recomputations: dict[str, Recomputation] = {}
        """By id, those that have neither switched nor been cancelled. Their queries are in ``queries``."""
        self.replaced: set[str] = set()
        """The ids of the queries that a recomputation has replaced. They go on writing their old topics."""
        self.replaced_topics: dict[str, str] = {}
        """The topics that streams and tables have left at a switch, with their names, until a new query writes them."""
        self.hidden = Hidden()
        """Empty, except in a user's view."""

    def find(self, name: str) -> Relation:
        """Return a stream or table. Raises ``SqlError``."""
        if name not in self.definitions:
            if name == "TOPIC":
                raise SqlError("unknown stream or table 'TOPIC'; to read a topic, quote its name: FROM TOPIC 'name'")
            known = f"; available: {', '.join(sorted(self.definitions))}" if self.definitions else ""
            raise SqlError(f"unknown stream or table {name!r}{known}{quoting(name, self.definitions)}")
        return self.definitions[name].relation

    def has(self, relation: Relation) -> bool:
        """Return True if a stream or table has not been altered, replaced or dropped since it was found."""
        known = self.definitions.get(relation.name)
        return known is not None and known.relation is relation

    def has_moved(self, relation: Relation) -> bool:
        """Return True if a recomputation has given a stream or table another topic since it was found."""
        known = self.definitions.get(relation.name)
        return relation.topic in self.replaced_topics and known is not None and known.relation.topic != relation.topic

    def successor_topics(self) -> dict[str, str]:
        """Return the present topic of each stream or table that has left one at a switch, by that old topic."""
        return {
            old: known.relation.topic
            for old, name in self.replaced_topics.items()
            if (known := self.definitions.get(name)) is not None and known.relation.topic != old
        }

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
        if definition is None or definition.query_id is None:
            return None
        return self.any_query(definition.query_id)

    def past_outputs(self) -> set[str]:
        """Return the topics that terminated queries have written."""
        return {written for _, written in self.past_flows}

    def delays(self) -> Delays:
        """Return what delays the rows of each topic, also in hidden queries."""
        return Delays((*self.queries.values(), *self.hidden.queries.values()), self.past_results)

    def planned(self, plan: Plan, name: str) -> Plan:
        """Return the plan of a new query for ``name``, with what it needs to take the rows of its sources in order."""
        unordered = Lineage((*self.queries.values(), *self.hidden.queries.values())).unordered_topics(plan)
        unordered = tuple(topic for topic in unordered if topic not in self.combined_topics)
        return replace(self.delays().planned(plan, name), unordered_topics=unordered)

    def final_tables(self) -> set[str]:
        """Return the names of the tables that a query with EMIT FINAL writes."""
        windowed = (name for name, definition in self.definitions.items() if definition.relation.window is not None)
        return {name for name in windowed if (query := self.query_of(name)) is not None and query.plan.is_final}

    def combines_rows(self, name: str) -> bool:
        """Return True if a join or a top-N has computed the topic of a table, directly or through other tables."""
        return name in self.definitions and self.definitions[name].relation.topic in self.combined_topics

    def any_query(self, query_id: str) -> Query | None:
        """Return a query by its exact id, also a hidden one."""
        return self.queries.get(query_id) or self.hidden.queries.get(query_id)

    def written_by(self, name: str) -> list[Query]:
        """Return the queries that write a stream or table."""
        return [query for query in self.queries.values() if query.sink is not None and self._is(name, query.sink)]

    def read_by(self, name: str) -> list[Query]:
        """Return the queries that read a stream or table."""
        return [
            query for query in self.queries.values() if any(self._is(name, source) for source in query.plan.sources)
        ]

    def recomputation_of(self, query_id: str) -> Recomputation | None:
        """Return the recomputation to which a query belongs, until its switch."""
        pending = self.recomputations.values()
        return next((each for each in pending if any(query.id == query_id for query in each.queries)), None)

    def hides_progress(self, query: Query) -> bool:
        """Return True if the user may not describe all topics of a query, which its lag and its errors are about."""
        return not self.hidden.topics.isdisjoint(query.topics)

    def topics(self) -> set[str]:
        """Return the topics of all streams, tables and queries, and of their statements."""
        return set().union(*self.statement_topics.values(), *(query.topics for query in self.queries.values()))

    def authored_by(self, change: Change) -> Query | None:
        """Return the query whose author a change sets: one that it starts, or that it resumes after a revocation."""
        revoked = (self.queries.get(query_id) for query_id in change.resumed if query_id in self.revoked)
        return change.query or next(revoked, None)

    def apply(
        self,
        change: Change,
        user: str | None = None,
        *,
        restricted: bool = False,
        properties: dict[str, str] | None = None,
    ) -> None:
        """Apply the change of a principal. What it names may be missing, after a command that could not be replayed."""
        if change.recomputation is not None:
            self._begin(change.recomputation, change.author, user, restricted=restricted)
        if change.switched in self.recomputations:
            self._switch(self.recomputations.pop(change.switched))
        # Earlier releases stored only the authors of queries.
        self._set_creators(change, user or change.author)
        self._set_restricted(change, restricted=restricted)
        self._set_authors(change)
        if change.definition is not None:
            self.definitions[change.definition.relation.name] = change.definition
        if change.query is not None:
            self._start(change.query, properties)
        if change.dropped is not None:
            self.definitions.pop(change.dropped, None)
        for query_id in change.terminated:
            self._terminate(query_id)
        self.paused.update(change.paused)
        self.paused.difference_update(change.resumed, change.terminated)
        for name, data_type in change.types.items():
            if data_type is None:
                self.types.pop(name, None)
            else:
                self.types[name] = data_type

    def forget_topic(self, topic: str) -> None:
        """Take note that a topic is deleted, so that its name may be used again."""
        self.past_results.pop(topic, None)
        self.combined_topics.discard(topic)

    def _start(self, query: Query, properties: dict[str, str] | None) -> None:
        running = self.queries.get(query.id)
        if running is not None and running.plan.is_table and Selection.of(running.plan) != Selection.of(query.plan):
            self.earlier_selections[query.id] = (*self.earlier_selections.get(query.id, ()), Selection.of(running.plan))
        self.queries[query.id] = query
        if properties is not None:
            self.properties[query.id] = properties
        if query.sink is not None:
            self.replaced_topics.pop(query.sink.topic, None)
            plan = query.plan
            if plan.is_table and (combines_rows(plan.root) or plan.sources[0].topic in self.combined_topics):
                self._add_combined(query.sink.topic)

    def _add_combined(self, topic: str) -> None:
        if topic in self.combined_topics:
            return
        self.combined_topics.add(topic)
        for reader in self.queries.values():  # They may be older than the topic's writer.
            if reader.sink is not None and reader.plan.is_table and reader.plan.sources[0].topic == topic:
                self._add_combined(reader.sink.topic)

    def _terminate(self, query_id: str) -> None:
        if (query := self.queries.pop(query_id, None)) is not None:
            self.terminated.append(query.application)
            self.past_flows |= query.flows
            if query.sink is not None:
                earlier = self.past_results.get(query.sink.topic, Completeness.COMPLETE)
                self.past_results[query.sink.topic] = min(earlier, self.delays().completeness(query.plan))
        if (cancelled := self.recomputation_of(query_id)) is not None:
            del self.recomputations[cancelled.id]
        self.properties.pop(query_id, None)
        self.earlier_selections.pop(query_id, None)
        self.replaced.discard(query_id)

    def _begin(self, recomputation: Recomputation, author: str | None, user: str | None, *, restricted: bool) -> None:
        self.recomputations[recomputation.id] = recomputation
        for replacement in recomputation.replacements:
            start = Change(message="", query=replacement.query, author=author)
            if replacement.keeps_author and replacement.replaces is not None:
                self._apply_as_author_of(replacement.replaces, start)
            else:
                self.apply(start, user, restricted=restricted)
            self.properties[replacement.query.id] = replacement.properties
            if replacement.query.sink is not None:
                self.past_results.pop(replacement.query.sink.topic, None)  # A recomputation takes only empty topics.

    def _switch(self, recomputation: Recomputation) -> None:
        for replacement in recomputation.replacements:
            if replacement.replaces in self.queries:
                self.replaced.add(replacement.replaces)
            if (definition := replacement.definition) is None:
                continue
            old = self.definitions.get(definition.relation.name)
            if old is not None and old.relation.topic != definition.relation.topic:
                self.replaced_topics[old.relation.topic] = old.relation.name
            query = replacement.query
            self._apply_as_author_of(query.id, Change(message="", definition=definition, query=query))

    def _apply_as_author_of(self, query_id: str, change: Change) -> None:
        authored = replace(change, author=self.authors.get(query_id))
        self.apply(authored, self.query_creators.get(query_id), restricted=query_id in self.restricted_queries)

    def _is(self, name: str, used: Relation) -> bool:
        """Return True if a query's relation is this one. The query may have outlived another one of the same name."""
        known = self.definitions.get(name)
        return used.name == name and known is not None and used.topic == known.relation.topic

    def _set_creators(self, change: Change, user: str | None) -> None:
        if (definition := change.definition) is not None:
            relation = definition.relation
            previous = self.definitions.get(relation.name)
            is_altered = previous is not None and previous.text == definition.text and change.query is None
            if not is_altered:
                _set(self.creators, relation.name, user)
                self.statement_topics[relation.name] = {relation.topic} if change.query is None else change.query.topics
            if not is_altered or user == self.creators.get(relation.name):
                self.as_created[relation.name] = definition
        if change.dropped is not None:
            self.as_created.pop(change.dropped, None)
            self.creators.pop(change.dropped, None)
            self.statement_topics.pop(change.dropped, None)
        if (authored := self.authored_by(change)) is not None:
            _set(self.query_creators, authored.id, user)
        for query_id in change.terminated:
            self.query_creators.pop(query_id, None)

    def _set_restricted(self, change: Change, *, restricted: bool) -> None:
        self.restricted_queries.difference_update(change.terminated)
        if (authored := self.authored_by(change)) is None:
            return
        if restricted:
            self.restricted_queries.add(authored.id)
        else:
            self.restricted_queries.discard(authored.id)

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


def _set(principals: dict[str, str], name: str, principal: str | None) -> None:
    if principal is None:
        principals.pop(name, None)
    else:
        principals[name] = principal
