"""The topics of a recomputation: checks those that it reads, and creates and deletes those that it writes.

All functions raise ``SqlError`` and ``KafkaError``.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import ErrorCode, KafkaError
from ottla.sql.errors import SqlError
from ottla.sql.execution import provisioning
from ottla.sql.execution.cluster import Cluster, replicas_of
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.lineage import looked_up_topics
from ottla.sql.metastore.options import TopicOptions, topic_options
from ottla.sql.metastore.recomputation import statement_of
from ottla.sql.metastore.resolution import Request
from ottla.sql.metastore.with_clause import text_option
from ottla.sql.parser.statement_ast import Recompute
from ottla.sql.plan.commands import Query, Recomputation
from ottla.sql.plan.relation import Relation
from ottla.sql.properties import OFFSET_RESET

TopicsInUse = Callable[[], Awaitable[set[str]]]
"""Returns the topics of the whole catalog, after the commands of other servers."""


class _Source(Struct, frozen=True, kw_only=True):
    """A stream or table that a recomputation reads and does not write, and how much history its topic has."""

    relation: Relation
    cleanup_policy: str
    is_trimmed: bool
    """A partition no longer begins at offset 0."""

    @property
    def gap(self) -> str | None:
        """Why it may lack rows that the old queries have read."""
        if self.relation.kind == "STREAM" and "compact" in self.cleanup_policy:
            return f"topic {self.relation.topic!r} of the stream {self.relation.name} is compacted"
        if self.is_trimmed and "delete" in self.cleanup_policy:
            return f"topic {self.relation.topic!r} no longer has its oldest records"
        return None


async def with_cluster_topics(request: Request, cluster: Cluster) -> Request:
    """Return a RECOMPUTE with what the choice of its topics depends on."""
    statement = request.parsed.statement
    assert isinstance(statement, Recompute)
    existing = frozenset(await cluster.topics(internal=True))
    options = {} if statement.replacement is None else statement.replacement.options
    stated = existing.intersection(text_option(options, name) for name in ("KAFKA_TOPIC", "LATE_TOPIC"))
    empty = [name for name in stated if not await provisioning.has_records(name, cluster)]
    return replace(request, existing_topics=existing, empty_topics=frozenset(empty))


async def provide(
    request: Request, recomputation: Recomputation, catalog: Catalog, cluster: Cluster, in_use: TopicsInUse
) -> list[str]:
    """Check the sources, and create the new topics. Return the warnings for a user whose view is ``catalog``."""
    statement = request.parsed.statement
    assert isinstance(statement, Recompute)
    sources = await _sources(recomputation, catalog, cluster)
    gaps = [gap for source in sources if (gap := source.gap) is not None]
    if gaps and not statement.partial:
        raise SqlError(
            f"the recomputed result would be incomplete: {'; '.join(gaps)}. To compute it from the records that are "
            "left, write RECOMPUTE PARTIAL. CREATE OR REPLACE keeps the state, but allows fewer changes"
        )
    for sink in filter(None, (query.sink for query in recomputation.queries)):
        await provisioning.check_contracts_kept(catalog.find(sink.name), sink, cluster)
    warnings = [f"the recomputed result is incomplete: {gap}" for gap in gaps]
    warnings += _join_warnings(recomputation, sources)
    warnings += _type_warnings(statement, recomputation, catalog)
    warnings += _warnings(request, recomputation, catalog, cluster)
    try:
        for query in recomputation.queries:
            if query.sink is not None:
                await provisioning.provide_sink(query, await _topic_options(query, catalog, cluster), cluster)
    except SqlError, KafkaError:
        with suppress(KafkaError, OSError):
            await delete(recomputation, cluster, in_use)
        raise
    return warnings


async def delete(recomputation: Recomputation, cluster: Cluster, in_use: TopicsInUse) -> list[str]:
    """Delete the topics of a recomputation that was cancelled or refused. Return a warning for each that is left."""
    sinks = {query.sink.topic: query.sink for query in recomputation.queries if query.sink is not None}
    warnings = []
    for name in sorted(set(recomputation.created_topics) - await in_use()):
        error: Exception | None = (await cluster.admin.delete_topics([name]))[name]
        if isinstance(error, KafkaError) and error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            warnings.append(f"topic {name!r} of the cancelled recomputation is still there: {error}")
        elif name in sinks:
            # Its name is free again, and the next schema under it need not be compatible.
            with suppress(SqlError):
                await provisioning.delete_subjects(sinks[name], cluster)
    return warnings


async def _sources(recomputation: Recomputation, catalog: Catalog, cluster: Cluster) -> list[_Source]:
    written = {query.sink.topic for query in recomputation.queries if query.sink is not None}
    read = {source.name: source for query in recomputation.queries for source in query.plan.sources}
    topics = await cluster.find_topics(*{relation.topic for relation in read.values()} - written)
    sources = []
    for relation in read.values():
        if relation.topic in topics:
            config = {entry.name: entry.value for entry in await cluster.admin.describe_config(relation.topic)}
            ranges = await cluster.admin.offsets(topics[relation.topic])
            is_trimmed = any(start > 0 for start, _ in ranges.values())
            policy = config.get("cleanup.policy") or "delete"
            # A plan scans a table of final results as a stream. It has one record a key, which compaction keeps.
            defined = catalog.find(relation.name) if relation.name in catalog.definitions else relation
            sources.append(_Source(relation=defined, cleanup_policy=policy, is_trimmed=is_trimmed))
    return sources


def _join_warnings(recomputation: Recomputation, sources: list[_Source]) -> Iterator[str]:
    """A stream meets the rows of a table as of its timestamps, and compaction removes all but the latest."""
    joined = {topic for query in recomputation.queries for topic in looked_up_topics(query.plan)}
    for source in sources:
        table = source.relation
        if table.kind == "TABLE" and table.topic in joined and "compact" in source.cleanup_policy:
            yield (
                f"topic {table.topic!r} of {table.name} is compacted, so an old event finds no row there if that row "
                "was updated later. To keep the old joined rows, cancel the recomputation"
            )


def _type_warnings(statement: Recompute, recomputation: Recomputation, catalog: Catalog) -> Iterator[str]:
    """An unchanged statement gives other types if its source does, or if it was stored only as text, in a dialect."""
    for definition in filter(None, (replacement.definition for replacement in recomputation.replacements)):
        new = definition.relation
        if new.name == statement.name and statement.replacement is not None:
            continue
        old_types = {column.name: column.type for column in catalog.find(new.name).columns}
        for column in new.columns:
            if (old_type := old_types.get(column.name, column.type)) != column.type:
                yield (
                    f"column {column.name} of {new.name} changes from {old_type} to {column.type}, although its "
                    "statement is the same. To keep the type, cancel the recomputation and add a CAST"
                )


def _warnings(request: Request, recomputation: Recomputation, catalog: Catalog, cluster: Cluster) -> Iterator[str]:
    old = [known for known in map(catalog.find, recomputation.names) if not known.read_only]
    if streams := [relation.name for relation in old if relation.kind == "STREAM"]:
        yield (
            f"if INSERT ... VALUES, a producer or a terminated query has written rows into {', '.join(streams)}, "
            "these stay only in the old topic"
        )
    for name, known in catalog.definitions.items():
        if name not in recomputation.names and any(relation.topic == known.relation.topic for relation in old):
            yield f"{name} is defined over the old topic {known.relation.topic!r}, and stays with the old results"
    old_queries = [catalog.queries.get(each.replaces or "") for each in recomputation.replacements]
    settings = [request.properties, *(query.settings for query in old_queries if query is not None)]
    if any(own.get(OFFSET_RESET) == "latest" for own in settings):
        yield f"{OFFSET_RESET}=latest does not apply: the new queries read their sources from the beginning"
    if old and cluster.settings.security.methods:
        yield "ACLs that name an old topic do not cover the new one: grant its readers access before the switch"


async def _topic_options(query: Query, catalog: Catalog, cluster: Cluster) -> TopicOptions:
    """Return the options of a query's statement. What it leaves open is as in the old topic, which may be altered."""
    options = topic_options(statement_of(query.text, catalog).options)
    assert query.sink is not None
    old = catalog.find(query.sink.name)
    topics = await cluster.find_topics(old.topic, query.sink.topic)
    if old.topic not in topics or query.sink.topic in topics:
        return options
    retention_ms = options.retention_ms
    if retention_ms is None and _expires_alike(old, query.sink):
        retention_ms = await provisioning.kept_retention_ms(query.plan, old.topic, cluster)
    return replace(
        options,
        partitions=options.partitions or len(topics[old.topic].partitions),
        replicas=options.replicas or replicas_of(topics[old.topic]),
        retention_ms=retention_ms,
    )


def _expires_alike(old: Relation, new: Relation) -> bool:
    return old.kind == new.kind and (old.window is None) == (new.window is None)
