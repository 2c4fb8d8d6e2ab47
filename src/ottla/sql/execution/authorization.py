"""The permissions that statements need. The server runs them with its own credentials, after these checks.

A stream or table has the ACLs of its topic, and its creator may remove it. Names are checked before a statement is
planned, because planning samples topics and its errors name columns. The plan is checked too, because the catalog may
have changed meanwhile. A name that is not in the user's view of the catalog is unknown
(docs/design/security.md#visibility-in-sql).
"""

from collections.abc import Collection, Iterable
from typing import Final

from ottla.security.acls.model import CLUSTER, Operation
from ottla.services.http_errors import HttpError
from ottla.services.security.authors import AuthoredJob, Permission
from ottla.services.security.callers import Caller, topic
from ottla.sql.errors import ReadOnly, SqlError, suggestion
from ottla.sql.execution.cluster import Cluster
from ottla.sql.formats.layout import registered_layouts
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.options import topic_of
from ottla.sql.metastore.visibility import view_of
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import Select, all_sources
from ottla.sql.plan.commands import Change, Query, Recomputation
from ottla.sql.plan.relation import Relation

HIDDEN_FAILURE: Final = "the cause is shown only to users with Describe on all topics of the query"


async def visible_catalog(caller: Caller, catalog: Catalog, statement: nodes.Statement | None = None) -> Catalog:
    """Return the caller's view of the catalog as it is on return. A hidden name in ``statement`` counts as refused."""
    if not caller.is_restricted:
        return catalog
    if isinstance(statement, nodes.ControlQuery) and statement.query_id is None:
        await caller.require_administrator()
        return catalog  # ALL must not silently skip a query.
    asked: set[str] = set()
    described: set[str] = set()
    # Another server may add a stream meanwhile.
    while unknown := catalog.topics().union(catalog.replaced_topics) - asked:
        asked |= unknown
        described |= await caller.visible_topics(unknown)
    view = view_of(catalog, described, caller.principal)
    if denied := _hidden_topics_named(statement, view, catalog):
        caller.audit.denied(Operation.DESCRIBE, topic(min(denied)))
    return view


def _hidden_topics_named(statement: nodes.Statement | None, view: Catalog, catalog: Catalog) -> set[str]:
    """Return the topics that hide the stream, table or query which a statement is about."""
    match statement:
        case (
            nodes.CreateSource(name=name)
            | nodes.CreateAs(name=name)
            | nodes.Recompute(name=name)
            | nodes.Drop(name=name)
            | nodes.AddColumns(name=name)
            | nodes.Describe(name=name)
        ) if name in view.hidden.names:
            return {catalog.find(name).topic}
        case nodes.ControlQuery(query_id=str(query_id)) | nodes.Explain(subject=str(query_id)):
            named = (query for query in view.hidden.queries.values() if query.id.upper() == query_id.upper())
            return {name for query in named for name in query.topics & view.hidden.topics}
        case _:
            return set()


async def authorize_relations(
    caller: Caller, operation: Operation, names: Collection[str], catalog: Catalog
) -> Catalog:
    """Require an operation on the topics of streams and tables. Return a catalog in which to find exactly those.

    Raises ``HttpError``, and ``SqlError`` for a name that is unknown or hidden. The view is computed only for an error,
    because it has the broker decide on all topics.
    """
    if not caller.is_restricted:
        return catalog
    named = Catalog()
    named.definitions = {name: catalog.definitions[name] for name in names if name in catalog.definitions}
    try:
        await require_topics(caller, operation, (known.relation for known in named.definitions.values()))
    except HttpError as error:
        if error.status != 403:
            raise
    else:
        if named.definitions.keys() >= set(names):
            return named
    view = await visible_catalog(caller, catalog)
    await require_topics(caller, operation, [view.find(name) for name in names])
    return view


async def authorize_select(caller: Caller, select: Select, catalog: Catalog) -> Catalog:
    """Require Read on all that a query names. Return and raise as ``authorize_relations`` does."""
    sources = [source for source in all_sources(select) if not source.branches]
    await caller.require(Operation.READ, *(topic(source.topic) for source in sources if source.topic is not None))
    names = [source.name for source in sources if source.topic is None]
    return await authorize_relations(caller, Operation.READ, names, catalog)


async def authorize_topic(caller: Caller, name: str, cluster: Cluster, *, internal: bool) -> None:
    """Require Read on a topic. Raises ``SqlError`` for a missing one, with a similar name that the caller may see."""
    await caller.require(Operation.READ, topic(name))
    if not await cluster.find_topics(name, internal=internal):
        visible = sorted(await caller.visible_topics(await cluster.topics(internal=internal)))
        same = next((f"; did you mean {known}?" for known in visible if known.lower() == name.lower()), None)
        raise SqlError(f"topic {name!r} does not exist{same or suggestion(name, visible, 0)}")


async def authorize_statement(caller: Caller, statement: nodes.Statement, catalog: Catalog) -> None:
    """Check what a command reads and writes, before it is resolved. Raises ``HttpError`` and ``SqlError``."""
    if not caller.is_restricted:
        return
    if isinstance(statement, nodes.CreateSource | nodes.CreateAs) and any(
        "SCHEMA_ID" in key for key in statement.options
    ):
        await caller.require_administrator()  # An id may be that of any topic's schema.
    match statement:
        case nodes.CreateSource():
            await caller.require(Operation.READ, topic(topic_of(statement)))
        case nodes.CreateAs():
            await authorize_select(caller, statement.query, catalog)
        case nodes.InsertSelect():
            await authorize_select(caller, statement.query, catalog)
            await authorize_relations(caller, Operation.WRITE, [statement.name], catalog)
        case nodes.Recompute(replacement=nodes.CreateAs() as replacement):
            await authorize_statement(caller, replacement, catalog)
        case nodes.AddColumns():
            await authorize_relations(caller, Operation.DESCRIBE, [statement.name], catalog)
        case nodes.Drop() | nodes.ControlQuery() | nodes.Recompute():
            pass  # They are resolved against the caller's view, and ``authorize_change`` checks the result.
        case _:
            await caller.require_administrator()


async def authorize_change(
    caller: Caller, statement: nodes.Statement, change: Change, catalog: Catalog, cluster: Cluster
) -> None:
    """Check what a resolved command does. Call it without an ``await`` after the decision. Raises ``HttpError``."""
    if not caller.is_restricted:
        return
    if change.recomputation is not None:
        await _authorize_recomputation(caller, change.recomputation, catalog, cluster)
        return
    defined = None if change.definition is None else change.definition.relation
    dropped = [] if change.dropped is None else [catalog.find(change.dropped)]
    written = _controlled(caller, change, catalog)
    if (authored := catalog.authored_by(change)) is not None:
        await require_topics(caller, Operation.READ, authored.plan.sources)
        written += [] if authored.sink is None else [authored.sink]
    if defined is not None and isinstance(statement, nodes.CreateSource):
        await require_topics(caller, Operation.READ, [defined])
        written += [defined] if _registers_schemas(defined) else []
    await require_topics(caller, Operation.WRITE, written)
    if defined is not None and not isinstance(statement, nodes.AddColumns):
        await _require_creation(caller, defined.topic, cluster)
    if authored is not None and (late_topic := authored.plan.late_topic) is not None:
        await caller.require(Operation.WRITE, topic(late_topic))
        await _require_creation(caller, late_topic, cluster)
    if isinstance(statement, nodes.Drop) and statement.delete_topic:
        await require_topics(caller, Operation.DELETE, dropped)


async def _authorize_recomputation(
    caller: Caller, recomputation: Recomputation, catalog: Catalog, cluster: Cluster
) -> None:
    """Require what CREATE OR REPLACE requires, for each of the queries."""
    old = [catalog.find(name) for name in recomputation.names]
    own = {name for name in recomputation.names if catalog.creators.get(name) == caller.principal}
    await require_topics(
        caller, Operation.WRITE, (known for known in old if not (known.read_only and known.name in own))
    )
    # The stated names come first, because the version of a new topic tells which topics exist.
    definitions = filter(None, (replacement.definition for replacement in recomputation.replacements))
    await caller.require(Operation.WRITE, *(topic(name) for known in definitions for name in known.renamed_topics))
    for query in recomputation.queries:
        for operation, resource in permissions_of(query):
            await caller.require(operation, resource)
    for name in recomputation.created_topics:
        await _require_creation(caller, name, cluster)


def _controlled(caller: Caller, change: Change, catalog: Catalog) -> list[Relation]:
    """Return the streams and tables on whose topics the caller needs Write, for a change of what exists.

    The catalog is shared, so to change the entry of another user affects all users of its topic.
    """

    def is_own(creator: str | None) -> bool:
        return creator is not None and creator == caller.principal

    relations = []
    name = change.dropped if change.definition is None else change.definition.relation.name
    if name is not None and name in catalog.definitions and not is_own(catalog.creators.get(name)):
        relations.append(catalog.find(name))
    started = (*change.resumed, *(() if change.query is None else (change.query.id,)))
    for query_id in (*change.terminated, *change.paused, *started):
        if (query := catalog.queries.get(query_id)) is not None:
            writes = query_id in started and query.sink is not None
            if writes or not is_own(catalog.query_creators.get(query_id)):
                relations.append(result_of(query))
    return relations


async def _require_creation(caller: Caller, name: str, cluster: Cluster) -> None:
    """Require the permission to create a topic, unless it exists."""
    if not await cluster.find_topics(name) and not await caller.may(Operation.CREATE, CLUSTER):
        await caller.require(Operation.CREATE, topic(name))


async def may_scan(caller: Caller, query: Query) -> bool:
    """Require Read on the table of a query. Return False instead of naming a topic that the caller may not describe."""
    table = result_of(query)
    try:
        await require_topics(caller, Operation.READ, [table])
    except HttpError as error:
        if error.status != 403 or await caller.visible_topics([table.topic]):
            raise
        return False
    return True


async def read_only_error(caller: Caller, error: ReadOnly) -> ReadOnly:
    """Return the error for this caller. Its reason quotes a stored command, which may be any user's."""
    if await caller.is_administrator():
        return error
    return ReadOnly("the server is read-only, because a stored command cannot be replayed; administrators see which")


async def require_topics(caller: Caller, operation: Operation, relations: Iterable[Relation]) -> None:
    await caller.require(operation, *(topic(relation.topic) for relation in relations))


def permissions_of(query: Query) -> list[Permission]:
    """Return the permissions that the author of a persistent query must keep."""
    written = [] if query.sink is None else [(Operation.WRITE, topic(query.sink.topic))]
    if (late_topic := query.plan.late_topic) is not None:
        written.append((Operation.WRITE, topic(late_topic)))
    return [*((Operation.READ, topic(source.topic)) for source in query.plan.sources), *written]


def authored_queries(catalog: Catalog) -> list[AuthoredJob]:
    return [
        AuthoredJob(name, author, permissions_of(catalog.queries[name])) for name, author in catalog.authors.items()
    ]


def result_of(query: Query) -> Relation:
    """Return the stream or table that a query writes, or only materializes."""
    return query.sink or query.plan.sources[0]


def _registers_schemas(source: Relation) -> bool:
    return not source.read_only and any(not layout.format.is_inferred for layout in registered_layouts(source))
