"""Checks a statement against the catalog, and resolves it to a change. All functions raise ``SqlError``."""

import re
from collections.abc import Sequence
from functools import partial
from typing import Final, assert_never

from msgspec import Struct
from msgspec.structs import replace

from ottla.sql.errors import SqlError, suggestion
from ottla.sql.formats.serdes import check_writer_schemas
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.compatibility import RECOMPUTE_INSTEAD, check_replaced_plan, check_replaced_relation, plan_into
from ottla.sql.metastore.delays import planned_like
from ottla.sql.metastore.options import (
    Inferred,
    check_relation,
    late_topic_of,
    sink_relation,
    source_relation,
    topic_of,
    topic_options,
    with_renamed_topics,
)
from ottla.sql.metastore.with_clause import check_properties, text_option, ttl_of
from ottla.sql.parser import ast
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.plan.commands import Change, Definition, Query, QueryKind
from ottla.sql.plan.relation import Relation, RelationKind
from ottla.sql.plan.steps import JOIN_GRACE, Plan
from ottla.sql.plan.tasks import has_cycle
from ottla.sql.planner.queries import Options, plan_query
from ottla.sql.properties import (
    JOIN_REPARTITION,
    OUTPUT_PREFIX,
    STREAMS_PROPERTIES,
    Properties,
    coalesces,
    collection_limits,
    join_grace_ms,
)
from ottla.sql.types import BY_KEYWORD, Dialect

CommandStatement = (
    nodes.CreateSource
    | nodes.CreateAs
    | nodes.Recompute
    | nodes.InsertSelect
    | nodes.Drop
    | nodes.AddColumns
    | nodes.CreateType
    | nodes.DropType
    | nodes.ControlQuery
)
"""The statements that are written to the command topic."""

_QUERY_ID: Final = re.compile(r"[A-Z0-9_]{1,100}")
_RESERVED_QUERY_ID: Final = re.compile(r"ALL$|(?:CSAS|CTAS|CST|INSERTQUERY|TRANSIENT)_")


class Needless(SqlError):
    """IF EXISTS or IF NOT EXISTS has left a statement nothing to do."""


class Request(Struct, frozen=True):
    """A statement, with all else that its meaning depends on."""

    parsed: nodes.Parsed
    properties: Properties = {}
    inferred: Inferred | None = None
    """For CREATE STREAM or TABLE, the result of ``infer_columns``."""
    dialect: Dialect = Dialect.KSQL
    user: str | None = None
    """The principal that has sent it, and becomes the creator of what it creates."""
    restricted: bool = False
    """True if that user is not an administrator."""
    existing_topics: frozenset[str] = frozenset()
    """For RECOMPUTE, the topics of the cluster."""
    empty_topics: frozenset[str] = frozenset()
    """For RECOMPUTE, those of the topics in its WITH clause that have no records."""


def resolve(request: Request, catalog: Catalog, number: int) -> Change:
    """Return the change that a statement makes. ``number`` makes the id of a new query unique."""
    statement = request.parsed.statement
    assert isinstance(statement, CommandStatement)
    assert not isinstance(statement, nodes.Recompute), "it consists of several statements: see resolve_recompute"
    match statement:
        case nodes.CreateSource():
            return _create_source(statement, request, catalog, number)
        case nodes.CreateAs():
            return _create_as(statement, request, catalog, number)
        case nodes.InsertSelect():
            return _insert_select(statement, request, catalog, number)
        case nodes.Drop():
            return _drop(statement, catalog)
        case nodes.AddColumns():
            return _add_columns(statement, catalog)
        case nodes.CreateType() | nodes.DropType():
            return _change_type(statement, catalog)
        case nodes.ControlQuery():
            return _control(statement, catalog)
        case _:
            assert_never(statement)


def command_id(statement: CommandStatement) -> str:
    """Return a command's id in ksqlDB's form."""
    match statement:
        case nodes.ControlQuery():
            return f"{statement.action.lower()}/{statement.query_id or 'ALL'}/execute"
        case nodes.InsertSelect():
            return f"stream/{statement.name}/create"
        case nodes.Recompute():
            return f"{statement.kind.lower()}/{statement.name}/execute"
        case nodes.CreateType() | nodes.DropType():
            kind = "type"
        case _:
            kind = statement.kind.lower()
    action = "drop" if isinstance(statement, nodes.Drop | nodes.DropType) else "create"
    return f"{kind}/{statement.name}/{'alter' if isinstance(statement, nodes.AddColumns) else action}"


def check_writable(relation: Relation) -> None:
    """Check that INSERT may write a stream or table."""
    if relation.read_only:
        raise SqlError(f"{relation.name} is a SOURCE {relation.kind.lower()}, which is read-only")
    if relation.value_format.envelope is not None:
        raise SqlError(f"{relation.name} is read from Debezium's change events, so it is read-only")
    check_writer_schemas(relation)


def _create_source(statement: nodes.CreateSource, request: Request, catalog: Catalog, number: int) -> Change:
    if statement.or_replace and statement.read_only:
        raise SqlError(f"a SOURCE {statement.kind.lower()} cannot be replaced: omit OR REPLACE")
    replaced = _replaced(statement, request, catalog)
    relation = source_relation(statement, request.inferred, request.properties)
    if replaced is not None:
        if (writer := catalog.query_of(statement.name)) is not None:
            raise SqlError(f"{statement.name} is the result of {writer.id}: replace it with ... AS SELECT")
        check_replaced_relation(replaced, relation)
    query = None
    if relation.read_only and relation.kind == "TABLE":
        everything = ast.Select(items=(ast.SelectItem(ast.Star()),), source=ast.SourceRef(relation.name, relation.name))
        plan = plan_query(everything, lambda _: relation, Options(persistent=True))
        if request.dialect is Dialect.KSQL:
            plan = catalog.planned(plan, relation.name)
        query = _new_query("CST", relation.name, number, request, plan)
    definition = Definition(relation=relation, text=request.parsed.text, query_id=None if query is None else query.id)
    return Change(message=f"{statement.kind.capitalize()} created", definition=definition, query=query)


def _create_as(statement: nodes.CreateAs, request: Request, catalog: Catalog, number: int) -> Change:
    replaced = _replaced(statement, request, catalog)
    renamed = {} if replaced is None else catalog.definitions[statement.name].renamed_topics
    if renamed:
        stated = topic_of(statement, request.properties.get(OUTPUT_PREFIX, ""))
        statement = replace(statement, options=with_renamed_topics(statement.options, stated, renamed))
    stores_all_columns, ttl_ms = request.dialect is Dialect.KSQL, ttl_of(statement.options)
    plan = _plan(statement, request, catalog, stores_all_columns=stores_all_columns, ttl_ms=ttl_ms)
    sink = sink_relation(statement, plan, request.properties)
    _check_late_topic(plan, sink)
    if request.dialect is Dialect.KSQL:
        check_writer_schemas(sink)
        plan = catalog.planned(plan, sink.name)
    query = _new_query("CSAS" if sink.kind == "STREAM" else "CTAS", sink.name, number, request, plan)
    query = replace(query, sink=sink, replicas=topic_options(statement.options).replicas)
    if replaced is not None:
        check_replaced_relation(replaced, sink, RECOMPUTE_INSTEAD)
        _check_stays_final(plan, sink, catalog)
        if (running := catalog.query_of(sink.name)) is not None:
            query = replace(query, plan=_resuming_plan(running.plan, statement, request, catalog, ttl_ms))
            replicas = query.replicas or running.replicas
            query = replace(query, id=running.id, application=running.application, replicas=replicas)
    definition = Definition(relation=sink, text=query.text, query_id=query.id, renamed_topics=renamed)
    return Change(message=f"Created query for {sink.kind.lower()} {sink.name}", definition=definition, query=query)


def _resuming_plan(
    running: Plan, statement: nodes.CreateAs, request: Request, catalog: Catalog, ttl_ms: int | None
) -> Plan:
    """Return a plan that can resume from the state of a running one, which an earlier release may have made.

    That one may store only the columns that it uses. Its joins keep their grace period.
    """
    request = replace(request, properties={JOIN_GRACE: str(running.join_grace_ms), **request.properties})
    plan = partial(_plan, statement, request, catalog, running=running)
    for fresh in (plan(stores_all_columns=request.dialect is Dialect.KSQL, ttl_ms=ttl_ms), plan()):
        candidate = planned_like(fresh, running)
        try:
            check_replaced_plan(running, candidate)
        except SqlError as error:
            refusal = error
        else:
            return candidate
    raise refusal


def _insert_select(statement: nodes.InsertSelect, request: Request, catalog: Catalog, number: int) -> Change:
    check_properties(statement.options, ["QUERY_ID", "LATE_TOPIC"])
    sink = catalog.find(statement.name)
    check_writable(sink)
    plan = plan_into(sink, _plan(statement, request, catalog))
    _check_late_topic(plan, sink)
    if request.dialect is Dialect.KSQL:
        plan = catalog.planned(plan, sink.name)
    query = replace(_new_query("INSERTQUERY", None, number, request, plan), sink=sink)
    if (chosen := text_option(statement.options, "QUERY_ID")) is not None:
        query_id = chosen.upper()
        if not _QUERY_ID.fullmatch(query_id):
            raise SqlError(f"QUERY_ID must have 1 to 100 letters, digits and underscores, not {chosen!r}")
        if _RESERVED_QUERY_ID.match(query_id):
            raise SqlError(f"QUERY_ID {chosen!r} is reserved for generated ids: choose another")
        if catalog.any_query(query_id) is not None:
            raise SqlError(f"query {query_id} exists already")
        query = replace(query, id=query_id, application=f"{query_id}_{number}")
    return Change(message=f"Created query with ID {query.id}", query=query)


def _replaced(statement: nodes.CreateSource | nodes.CreateAs, request: Request, catalog: Catalog) -> Relation | None:
    """Return the relation that a statement replaces, if any."""
    if statement.name in catalog.hidden.names:
        taken = f"{statement.name} exists already, over a topic that you may not describe: choose another name"
        raise Needless(taken) if statement.if_not_exists else SqlError(taken)
    # A stored text has won its name, also from a command that another server wrote at the same moment.
    if statement.name not in catalog.definitions or request.dialect is Dialect.V1:
        return None
    if statement.if_not_exists:
        raise Needless(f"{statement.name} exists already")
    if not statement.or_replace:
        raise SqlError(f"{statement.name} exists already")
    return _changeable(catalog.find(statement.name), catalog)


def _changeable(relation: Relation, catalog: Catalog) -> Relation:
    """Return a relation unless its user sees it only as its creator: a change would undo those of other users."""
    if relation.topic in catalog.hidden.topics:
        raise SqlError(f"not authorized: a change of {relation.name} needs Describe on Topic:{relation.topic}")
    return relation


def _plan(
    statement: nodes.CreateAs | nodes.InsertSelect,
    request: Request,
    catalog: Catalog,
    *,
    stores_all_columns: bool = False,
    ttl_ms: int | None = None,
    running: Plan | None = None,
) -> Plan:
    """Return a plan whose tasks form no cycle, unless it must resume from the state of one that has a cycle."""
    options = Options(
        persistent=True,
        dialect=request.dialect,
        coalesce=coalesces(request.properties),
        stores_all_columns=stores_all_columns,
        limits=collection_limits(request.properties),
        ttl_ms=ttl_ms,
        late_topic=late_topic_of(statement),
        repartitions_joins=request.properties.get(JOIN_REPARTITION) == "true",
        join_grace_ms=join_grace_ms(request.properties),
        final_tables=catalog.final_tables(),
        combines_rows=catalog.combines_rows,
    )
    plan = plan_query(statement.query, catalog.find, options)
    if request.dialect is Dialect.V1 or (running is not None and has_cycle(running.root)):
        return plan
    with_delays = catalog.planned(plan, statement.name) if running is None else planned_like(plan, running)
    if not has_cycle(with_delays.root):
        return plan
    options = replace(options, repartitions_joins=True, repartitions_unions=True)
    return plan_query(statement.query, catalog.find, options)


def _check_stays_final(plan: Plan, sink: Relation, catalog: Catalog) -> None:
    """Check that no query would take each update of a window for its final result."""
    queries = (*catalog.queries.values(), *catalog.hidden.queries.values())
    if not plan.is_final and any(sink.topic in query.plan.final_topics for query in queries):
        raise SqlError(f"{sink.name} is read as final results: keep EMIT FINAL, or TERMINATE the queries that read it")


def _check_late_topic(plan: Plan, sink: Relation) -> None:
    for relation in (*plan.sources, sink):
        if relation.topic == plan.late_topic:
            raise SqlError(f"LATE_TOPIC {relation.topic!r} is the topic of {relation.name}: choose another")


def _new_query(kind: QueryKind, name: str | None, number: int, request: Request, plan: Plan) -> Query:
    stem = kind if name is None else f"{kind}_{name}"
    return Query(
        id=f"{stem}_{number}",
        kind=kind,
        application=f"{re.sub(r'[^A-Za-z0-9._-]', '-', stem)[:100]}_{number}",
        text=request.parsed.text,
        plan=plan,
        settings={name: value for name, value in request.properties.items() if name in STREAMS_PROPERTIES},
    )


def _drop(statement: nodes.Drop, catalog: Catalog) -> Change:
    name = statement.name
    if statement.if_exists and name not in catalog.definitions:
        raise Needless(f"{name} does not exist")
    relation, own = _find(catalog, name, statement.kind, "DROP"), catalog.query_of(name)
    earlier = [query for query in catalog.queries.values() if query.id in catalog.replaced and _writes(query, name)]
    ended = _ending_with([*earlier, *filter(None, [own])], catalog)
    users = [query.id for query in (*catalog.read_by(name), *catalog.written_by(name)) if query.id not in ended]
    if users:
        raise SqlError(f"{name} is used by {', '.join(users)}: TERMINATE the query first")
    if statement.delete_topic:
        if relation.read_only:
            raise SqlError(f"{name} is a SOURCE {relation.kind.lower()}, which is read-only: drop without DELETE TOPIC")
        others = [other for other in catalog.definitions if other != name]
        if sharing := [other for other in others if catalog.find(other).topic == relation.topic]:
            raise SqlError(f"topic {relation.topic!r} is also used by {', '.join(sharing)}: drop without DELETE TOPIC")
    return Change(message=f"Source `{name}` was dropped.", dropped=name, terminated=ended)


def _writes(query: Query, name: str) -> bool:
    return query.sink is not None and query.sink.name == name


def _ending_with(queries: Sequence[Query], catalog: Catalog) -> tuple[str, ...]:
    """Return the ids of some queries, and of those that have no purpose without them.

    These are the other queries of a recomputation, and the replaced queries that use the topic of a replaced one.
    """
    found: dict[str, None] = {}
    pending = list(queries)
    while pending:
        query = pending.pop(0)
        if query.id in found:
            continue
        found[query.id] = None
        if (recomputation := catalog.recomputation_of(query.id)) is not None:
            if any(other.id in catalog.hidden.queries for other in recomputation.queries):
                raise SqlError(
                    f"not authorized: {query.id} is part of a recomputation with topics that you may not describe"
                )
            pending += recomputation.queries
        elif query.id in catalog.replaced and query.sink is not None:
            replaced = (other for other in catalog.queries.values() if other.id in catalog.replaced)
            pending += [other for other in replaced if query.sink.topic in other.topics]
    return tuple(found)


def _add_columns(statement: nodes.AddColumns, catalog: Catalog) -> Change:
    relation = _changeable(_find(catalog, statement.name, statement.kind, "ALTER"), catalog)
    definition = catalog.definitions[statement.name]
    if definition.query_id is not None and not relation.read_only:
        raise SqlError(f"{relation.name} is the result of a query: use CREATE OR REPLACE {relation.kind} ... AS")
    altered = replace(relation, columns=relation.columns + statement.columns)
    if relation.value_format.is_inferred:  # Its schema lacks the new columns.
        altered = replace(altered, value_format=replace(relation.value_format, schema_id=None, is_inferred=False))
    check_replaced_relation(relation, altered)
    check_relation(altered)
    if altered.value_format.schema_id is not None:
        raise SqlError(f"the columns of {relation.name} are those of its VALUE_SCHEMA_ID")
    message = f"{relation.kind.capitalize()} {relation.name} altered."
    return Change(message=message, definition=replace(definition, relation=altered))


def _find(catalog: Catalog, name: str, kind: RelationKind, verb: str) -> Relation:
    relation = catalog.find(name)
    if relation.kind != kind:
        raise SqlError(f"{name} is a {relation.kind.lower()}: use {verb} {relation.kind}")
    return relation


def _change_type(statement: nodes.CreateType | nodes.DropType, catalog: Catalog) -> Change:
    name = statement.name
    if isinstance(statement, nodes.DropType):
        if name in catalog.types:
            return Change(message=f"Dropped type '{name}'", types={name: None})
        if statement.if_exists:
            raise Needless(f"type {name} does not exist")
        raise SqlError(f"unknown type {name!r}{suggestion(name, catalog.types)}")
    if name in (*BY_KEYWORD, "ARRAY", "MAP", "STRUCT", "DECIMAL"):
        raise SqlError(f"{name} is a built-in type: choose another name")
    if name in catalog.types:
        raise (Needless if statement.if_not_exists else SqlError)(f"type {name} exists already")
    return Change(message=f"Registered type '{name}' as {statement.type}", types={name: statement.type})


def _control(statement: nodes.ControlQuery, catalog: Catalog) -> Change:
    queries = list(catalog.queries.values()) if statement.query_id is None else [catalog.query(statement.query_id)]
    query_ids = tuple(query.id for query in queries)
    if statement.action == "PAUSE":
        return Change(message="Query paused.", paused=query_ids)
    if statement.action == "RESUME":
        # A revoked query gets a new author when it is resumed, so it has to be named.
        skipped = [] if statement.query_id else [query_id for query_id in query_ids if query_id in catalog.revoked]
        note = f" Not resumed, because the author has lost a permission: {', '.join(skipped)}." if skipped else ""
        return Change(message=f"Query resumed.{note}", resumed=tuple(name for name in query_ids if name not in skipped))
    endable = [query for query in queries if query.kind != "CST" or catalog.recomputation_of(query.id) is not None]
    if statement.query_id is not None and not endable:
        raise SqlError(f"{queries[0].id} materializes a SOURCE table, and ends with DROP TABLE {queries[0].reads[0]}")
    ended = _ending_with(endable, catalog)
    others = [query_id for query_id in ended if query_id not in query_ids]
    message = f"Query terminated, and with it {', '.join(others)}." if others else "Query terminated."
    return Change(message=message, terminated=ended)
