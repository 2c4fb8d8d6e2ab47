"""Tries statements on a copy of a server's catalog, with the server's own planner.

A server can explain one statement, but not a series in which each needs the result of the one before. Only the server
knows its users' functions and samples records, so a statement that depends on either is not checked.
"""

import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from copy import copy
from itertools import count
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.manifest.model import Manifest, Subject
from ottla.cli.manifest.sql.server import Server
from ottla.cli.manifest.sql.statements import Statement, in_dependency_order
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegisteredSchema, topic_subject
from ottla.sql.errors import SqlError
from ottla.sql.formats.layout import registered_layouts, uses_registry
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.compatibility import RECOMPUTE_INSTEAD, replacement_warnings
from ottla.sql.metastore.inference import registered_part
from ottla.sql.metastore.recomputation import resolve_recompute, switch_to
from ottla.sql.metastore.resolution import Request, resolve
from ottla.sql.metastore.with_clause import SOURCE_PROPERTIES, check_properties, format_of
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.data_types import parse_data_type
from ottla.sql.plan.commands import Change
from ottla.sql.plan.relation import Column, Format, Relation

_PARTS: Final[tuple[Part, ...]] = ("key", "value")
_SCHEMA_TYPES: Final = {"AVRO": "AVRO", "JSON_SR": "JSON"}
"""By SQL's format. The columns of Protobuf may depend on which message the records have."""
_UNKNOWN_FUNCTION: Final = re.compile(r"unknown function '([^']+)'")

LatestSchema = Callable[[str], RegisteredSchema | None]
"""Returns a registry's newest schema of a subject, if it has one."""


class Outcome(Struct, frozen=True, kw_only=True):
    """How a statement can be carried out."""

    way: Literal["create", "replace", "recompute", "unchecked"]
    reason: str = ""
    """Why a recomputation is needed."""
    old_topics: tuple[str, ...] = ()
    """Those that a recomputation leaves."""
    new_topics: Mapping[str, str] = {}
    """Those to which it moves, by the name of the stream or table."""
    new_subjects: Mapping[str, tuple[str, ...]] = {}
    """Those that its queries register, by topic."""
    warnings: tuple[str, ...] = ()


def needs_recomputation(message: str) -> bool:
    """Return True if this refusal of CREATE OR REPLACE advises RECOMPUTE."""
    return "write RECOMPUTE" in message


def recomputation_reason(message: str) -> str:
    """Return such a refusal without its advice, which is for the author of CREATE OR REPLACE."""
    return message.partition(RECOMPUTE_INSTEAD)[0].removesuffix("; or ").removesuffix(": ")


class Rehearsal:
    """A method that raises ``SqlError`` has changed nothing."""

    def __init__(
        self, server: Server, topics: Collection[str], declared: Manifest, registry: LatestSchema | None = None
    ) -> None:
        """``topics`` are those of the cluster. The declared topics and subjects exist before a statement runs."""
        self._subjects = declared.schemas
        self._registry = registry
        self._written = {each.stated_topic for each in declared.sql if isinstance(each.node, nodes.CreateAs)}
        self._server = server
        self._topics = frozenset((*topics, *declared.topics))
        self._empty_topics = self._topics.difference(topics)
        self._catalog = Catalog()
        self._catalog.types = {
            each.node.name: each.node.type for each in server.statements if isinstance(each.node, nodes.CreateType)
        }
        self._numbers = count()
        self._query_ids: dict[tuple[str, str], str] = {}
        for statement in in_dependency_order(server.statements):
            with suppress(SqlError):
                self._replay(statement)

    def results(self) -> list[Relation]:
        """Return the streams and tables that queries write, except those that are not checked."""
        return [each.relation for name, each in self._catalog.definitions.items() if self._catalog.written_by(name)]

    def relation(self, name: str) -> Relation | None:
        """Return a stream or table, unless it is not checked."""
        definition = self._catalog.definitions.get(name)
        return None if definition is None else definition.relation

    def has_unknown_columns(self, statement: Statement) -> bool:
        """Return True if the server will infer columns from something other than a known schema."""
        return bool(self._inferred_formats(statement)) and self.columns_from_schemas(statement) is None

    def columns_from_schemas(self, statement: Statement, *, only_declared: bool = False) -> tuple[Column, ...] | None:
        """Return all columns of a statement that infers some, if known schemas decide them."""
        formats = self._inferred_formats(statement)
        if not formats:
            return None
        inferred: dict[Part, tuple[Column, ...]] = {"key": (), "value": ()}
        for part, serialization in formats.items():
            if serialization.schema_id is not None or serialization.envelope is not None:
                return None
            schema = self._schema(str(statement.stated_topic), part, only_declared=only_declared)
            if schema is None or schema.type != _SCHEMA_TYPES.get(serialization.name):
                return None
            columns = registered_part(serialization, part, schema).columns
            # As they would be read from a server, with which they are compared.
            inferred[part] = tuple(replace(each, type=parse_data_type(str(each.type))) for each in columns)
        assert isinstance(statement.node, nodes.CreateSource)
        return (*inferred["key"], *statement.node.columns, *inferred["value"])

    def define(self, statement: Statement, *, exists: bool) -> Outcome:
        """Try a new statement, or one that takes the place of another."""
        node = statement.node
        if isinstance(node, nodes.CreateType):
            self._catalog.types[node.name] = node.type
            return Outcome(way="replace" if exists else "create")
        needed = statement.needs | ({node.name} if exists else set())
        if self.has_unknown_columns(statement) or not needed <= self._catalog.definitions.keys():
            return self._unchecked(statement)
        if (columns := self.columns_from_schemas(statement)) is not None:
            statement = replace(statement, node=replace(node, columns=columns))
        try:
            return self._replace(statement) if exists else self._create(statement)
        except SqlError as error:
            function = _UNKNOWN_FUNCTION.search(str(error))
            if function is not None and function[1].upper() in self._server.functions:
                return self._unchecked(statement)
            raise

    def remove(self, statement: Statement) -> None:
        """Remove a statement that no other one needs."""
        query = self._catalog.query_of(statement.node.name)
        if isinstance(statement.node, nodes.InsertSelect):
            self._catalog.apply(Change(message="", terminated=(self._query_ids.get(statement.key, ""),)))
        elif not isinstance(statement.node, nodes.CreateType):
            terminated = () if query is None else (query.id,)
            self._catalog.apply(Change(message="", dropped=statement.node.name, terminated=terminated))

    def _schema(self, topic: str, part: Part, *, only_declared: bool) -> RegisteredSchema | None:
        """Return the schema that will be the latest of a topic when a statement runs, if that is known."""
        subject = topic_subject(topic, part)
        if versions := self._subjects.get(subject, Subject()).versions:
            return None if versions[-1].references else RegisteredSchema(0, versions[-1].type, versions[-1].text)
        if only_declared or self._registry is None or topic in self._written:
            return None
        return self._registry(subject)

    def _inferred_formats(self, statement: Statement) -> dict[Part, Format]:
        """Return the formats of the parts whose columns are inferred."""
        if not isinstance(node := statement.node, nodes.CreateSource):
            return {}
        check_properties(node.options, SOURCE_PROPERTIES)
        undeclared = [part for part in _PARTS if all(column.role != part for column in node.columns)]
        formats = {part: format_of(node.options, part, self._properties(statement)) for part in undeclared}
        return {part: each for part, each in formats.items() if uses_registry(each) or each.envelope is not None}

    def _replay(self, statement: Statement) -> None:
        """Add a server's statement, unless planning it now gives other columns than it has."""
        node = statement.node
        if isinstance(node, nodes.CreateType):
            return
        if isinstance(node, nodes.InsertSelect):
            self._create(statement)
            return
        node = replace(node, options=node.options | {"KAFKA_TOPIC": statement.topic})
        if isinstance(node, nodes.CreateSource):
            node = replace(node, columns=statement.columns)
        elif statement.query_id is None:
            return
        change = self._resolve(statement, node)
        assert change.definition is not None
        selected = {column.name for column in change.definition.relation.columns}
        if later := selected.difference(column.name for column in statement.columns):
            change = self._resolve(statement, node, self._before_columns(later, statement.needs))
        assert change.definition is not None
        if set(change.definition.relation.columns) == set(statement.columns):
            renamed = {str(statement.stated_topic): change.definition.relation.topic}
            self._catalog.apply(replace(change, definition=replace(change.definition, renamed_topics=renamed)))

    def _before_columns(self, selected: Collection[str], sources: Collection[str]) -> Catalog:
        """Return the catalog before sources gained the last columns that ``*`` selects now. A join prefixes them."""
        earlier = copy(self._catalog)
        earlier.definitions = dict(earlier.definitions)
        for name in sources:
            definition = earlier.definitions[name]
            columns = list(definition.relation.columns)
            while columns and any(f"_{each}".endswith(f"_{columns[-1].name}") for each in selected):
                columns.pop()
            relation = replace(definition.relation, columns=tuple(columns))
            earlier.definitions[name] = replace(definition, relation=relation)
        return earlier

    def _create(self, statement: Statement) -> Outcome:
        change = self._resolve(statement, statement.node)
        self._catalog.apply(change)
        if change.query is not None:
            self._query_ids[statement.key] = change.query.id
        return Outcome(way="create")

    def _replace(self, statement: Statement) -> Outcome:
        node = statement.node
        assert isinstance(node, nodes.CreateSource | nodes.CreateAs)
        old = self._catalog.query_of(node.name)
        try:
            change = self._resolve(statement, replace(node, or_replace=True, if_not_exists=False))
        except SqlError as error:
            if isinstance(node, nodes.CreateAs) and needs_recomputation(str(error)):
                return self._recompute(statement, node, reason=recomputation_reason(str(error)))
            raise
        self._catalog.apply(change)
        if change.query is None or old is None:
            return Outcome(way="replace")
        return Outcome(way="replace", warnings=tuple(replacement_warnings(node.name, old.plan, change.query.plan)))

    def _recompute(self, statement: Statement, node: nodes.CreateAs, reason: str) -> Outcome:
        catalog = self._catalog
        recompute = nodes.Recompute(kind=node.kind, name=node.name, replacement=node)
        parsed = nodes.Parsed(recompute, statement.with_verb("RECOMPUTE"))
        # A server takes an existing topic only if it is empty, and the new statement names it.
        empty = self._empty_topics.intersection(node.options.get(name) for name in ("KAFKA_TOPIC", "LATE_TOPIC"))
        request = Request(parsed, self._properties(statement), existing_topics=self._topics, empty_topics=empty)
        change = resolve_recompute(request, catalog, next(self._numbers))
        assert change.recomputation is not None
        old_topics = tuple(catalog.find(name).topic for name in change.recomputation.names)
        catalog.apply(change)
        switch = switch_to(change.recomputation.id, catalog)
        assert switch is not None
        catalog.apply(switch)
        results = [catalog.find(name) for name in change.recomputation.names]
        return Outcome(
            way="recompute",
            reason=reason,
            old_topics=old_topics,
            new_topics={result.name: result.topic for result in results},
            new_subjects={
                result.topic: tuple(topic_subject(result.topic, layout.part) for layout in registered_layouts(result))
                for result in results
            },
        )

    def _unchecked(self, statement: Statement) -> Outcome:
        """Forget what a statement defines, so that those which read it are not checked either."""
        if not isinstance(statement.node, nodes.InsertSelect):
            self.remove(statement)
        return Outcome(way="unchecked")

    def _resolve(self, statement: Statement, node: nodes.Statement, catalog: Catalog | None = None) -> Change:
        request = Request(nodes.Parsed(node, statement.text), self._properties(statement))
        return resolve(request, catalog or self._catalog, next(self._numbers))

    def _properties(self, statement: Statement) -> dict[str, str]:
        return {**self._server.defaults, **statement.properties}
