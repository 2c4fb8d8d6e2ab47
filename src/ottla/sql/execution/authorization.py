"""The permissions that statements need. The server runs them with its own credentials, after these checks.

A stream or table has the ACLs of its topic. Names are checked before a statement is planned, because planning samples
topics and its errors name columns. The plan is checked too, because the catalog may have changed meanwhile.
"""

from collections.abc import Iterable

from ottla.security.acls.model import CLUSTER, Operation
from ottla.services.security.authors import AuthoredJob, Permission
from ottla.services.security.callers import Caller, topic
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.formats.layout import registered_layouts
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.options import topic_of
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import Select, all_sources
from ottla.sql.plan.commands import Change, Query
from ottla.sql.plan.relation import Relation


async def require_topics(caller: Caller, operation: Operation, relations: Iterable[Relation]) -> None:
    await caller.require(operation, *(topic(relation.topic) for relation in relations))


async def authorize_topic(caller: Caller, name: str, cluster: Cluster) -> None:
    """Require Read on a topic. Raises ``SqlError`` for a missing one, without the names of similar topics."""
    await caller.require(Operation.READ, topic(name))
    if caller.is_restricted and name not in await cluster.topics(internal=True):
        raise SqlError(f"topic {name!r} does not exist")


async def authorize_select(caller: Caller, select: Select, catalog: Catalog) -> None:
    """Require Read on the topics that a query names. Raises ``HttpError`` and ``SqlError``."""
    if caller.is_restricted:
        sources = [source for source in all_sources(select) if not source.branches]
        names = [_find(catalog, source.name).topic if source.topic is None else source.topic for source in sources]
        await caller.require(Operation.READ, *map(topic, names))


async def authorize_statement(caller: Caller, statement: nodes.Statement, catalog: Catalog) -> None:
    """Check what a command names, before it is resolved. Raises ``HttpError`` and ``SqlError``."""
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
            await require_topics(caller, Operation.WRITE, [_find(catalog, statement.name)])
        case nodes.Drop() if statement.if_exists and statement.name not in catalog.definitions:
            pass
        case nodes.Drop() | nodes.AddColumns():
            await require_topics(caller, Operation.DESCRIBE, [_find(catalog, statement.name)])
        case nodes.ControlQuery(query_id=str(query_id)):
            if query_id.upper() not in map(str.upper, catalog.queries):
                raise SqlError(f"unknown query {query_id!r}")
        case _:
            await caller.require_administrator()


async def authorize_change(
    caller: Caller, statement: nodes.Statement, change: Change, catalog: Catalog, cluster: Cluster
) -> None:
    """Check what a resolved command does. Call it without an ``await`` after the decision. Raises ``HttpError``."""
    if not caller.is_restricted:
        return
    query, defined = change.query, None if change.definition is None else change.definition.relation
    # The catalog is shared: to replace or drop an entry affects all users of its topic.
    names = (change.dropped, None if defined is None else defined.name)
    replaced = [catalog.find(name) for name in names if name is not None and name in catalog.definitions]
    controlled = (*change.terminated, *change.paused, *change.resumed, *(() if query is None else (query.id,)))
    written = [*replaced, *(result_of(catalog.queries[name]) for name in controlled if name in catalog.queries)]
    if (authored := catalog.authored_by(change)) is not None:
        await require_topics(caller, Operation.READ, authored.plan.sources)
        written += [] if authored.sink is None else [authored.sink]
    if defined is not None and isinstance(statement, nodes.CreateSource):
        await require_topics(caller, Operation.READ, [defined])
        written += [defined] if _registers_schemas(defined) else []
    await require_topics(caller, Operation.WRITE, written)
    created = [] if defined is None or defined.topic in await cluster.topics() else [defined]
    if created and not await caller.may(Operation.CREATE, CLUSTER):
        await require_topics(caller, Operation.CREATE, created)
    if authored is not None and (late_topic := authored.plan.late_topic) is not None:
        await _require_output(caller, late_topic, cluster)
    if isinstance(statement, nodes.Drop) and statement.delete_topic:
        await require_topics(caller, Operation.DELETE, replaced)


async def _require_output(caller: Caller, name: str, cluster: Cluster) -> None:
    await caller.require(Operation.WRITE, topic(name))
    if name not in await cluster.topics() and not await caller.may(Operation.CREATE, CLUSTER):
        await caller.require(Operation.CREATE, topic(name))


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


async def visible_catalog(caller: Caller, catalog: Catalog) -> Catalog:
    """Return the part of a catalog whose topics the caller may describe."""
    if not caller.is_restricted:
        return catalog
    visible = Catalog()
    definitions, queries = dict(catalog.definitions), dict(catalog.queries)
    used = {
        name: {relation.topic for relation in (*query.plan.sources, result_of(query))}
        for name, query in queries.items()
    }
    allowed = await caller.visible_topics(
        {known.relation.topic for known in definitions.values()}.union(*used.values())
    )
    visible.definitions = {name: known for name, known in definitions.items() if known.relation.topic in allowed}
    visible.queries = {name: query for name, query in queries.items() if used[name] <= allowed}
    visible.paused, visible.types = catalog.paused, catalog.types
    return visible


def result_of(query: Query) -> Relation:
    """Return the stream or table that a query writes, or only materializes."""
    return query.sink or query.plan.sources[0]


def find_for(caller: Caller, catalog: Catalog, name: str) -> Relation:
    """Return a stream or table. Raises ``SqlError``, which lists the other names only without authentication."""
    return _find(catalog, name) if caller.is_restricted else catalog.find(name)


def _find(catalog: Catalog, name: str) -> Relation:
    return (catalog if name in catalog.definitions else Catalog()).find(name)


def _registers_schemas(source: Relation) -> bool:
    return not source.read_only and any(not layout.format.is_inferred for layout in registered_layouts(source))
