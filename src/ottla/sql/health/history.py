"""Warns when a new query needs history that the topics before it may no longer have."""

from collections.abc import Collection, Sequence
from math import inf
from typing import Final

from ottla.client import Admin, KafkaError
from ottla.sql.health.timing import timing_warnings
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.delays import Delays
from ottla.sql.metastore.lineage import Lineage, table_lookups
from ottla.sql.operators.partials import UNCOALESCED_RECORDS
from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query
from ottla.sql.properties import OFFSET_RESET

MERGED_UPDATES: Final = (
    "a table of this join comes from an aggregation that may have merged its earlier updates, so old events can meet "
    "the wrong rows. From now on it keeps every update. For the exact history, compute the table in a subquery of the "
    "join"
)
MISSING_VERSIONS: Final = (
    "a table of this join lacks versions of its rows, because a foreign-key join or a query over delayed rows has "
    "computed it before a stream was joined with it, so events can meet the wrong rows. RECOMPUTE {tables} now, or "
    "compute it in a subquery of the join"
)
TERMINATED_TABLE: Final = (
    "a table of this join lacks versions of its rows, and the query that has computed it is terminated, so old events "
    "can meet the wrong rows. Compute the table in a subquery of the join"
)
OUTDATED_READER: Final = (
    "{name} was planned before this query wrote one of its sources, so it can take this query's rows in the wrong "
    "order. RECOMPUTE it"
)


async def history_warnings(
    started: Sequence[Query], catalog: Catalog, admin: Admin, visible_ids: Collection[str]
) -> list[str]:
    """Return the warnings about the queries that a statement has just created."""
    joined = [join.right for query in started for join in table_lookups(query.plan) if not join.current]
    lacking = [writer for table in joined for writer in catalog.delays().lacking_writers(table)]
    replaying = [query for query in started if query.settings.get(OFFSET_RESET) != "latest"]
    lineage = Lineage(catalog.queries.values())
    warnings = [warning for query in started for warning in timing_warnings(query.plan, lineage, catalog.delays())]
    warnings += [OUTDATED_READER.format(name=name) for name in outdated_readers(started, catalog)]
    tables = [join.right for query in replaying for join in table_lookups(query.plan) if not join.current]
    topics = {topic for table in tables for topic in lineage.topics_before(table)}
    incomplete = {topic for topic in topics if not catalog.past_results.get(topic, True)}
    if incomplete and await _count_records(incomplete, admin):
        warnings.append(TERMINATED_TABLE)
    for writer in lineage.looked_up_by(*replaying).values():
        if writer in started:  # It is recomputed together with the join, and keeps every update from the beginning.
            continue
        if not writer.plan.merges_updates and not writer.plan.sorts_on_demand:
            continue
        count = await _count_records(lineage.topics_before(writer.plan.root), admin)
        if writer.plan.sorts_on_demand and count:
            lacking.append(writer)
        elif count > UNCOALESCED_RECORDS:
            warnings.append(MERGED_UPDATES)
    if lacking or any(lacks_versions(query.plan, catalog) for query in started):
        warnings.insert(0, MISSING_VERSIONS.format(tables=_tables_to_recompute(lacking, lineage, visible_ids)))
    return list(dict.fromkeys(warnings))


def _tables_to_recompute(lacking: Sequence[Query], lineage: Lineage, visible_ids: Collection[str]) -> str:
    """Name the first of the results that lack versions, since RECOMPUTE includes those behind them."""
    first = [query for query in lacking if not any(writer in lacking for writer in lineage.upstream_of(query.plan))]
    if not first or any(query.id not in visible_ids for query in first):
        return "that query's table"
    return ", then ".join(dict.fromkeys(f"TABLE {query.sink.name}" for query in first if query.sink is not None))


def lacks_versions(plan: steps.Plan, catalog: Catalog) -> bool:
    """Return True if the running queries do not compute all versions that the stream-table joins of a plan need."""
    delays = catalog.delays()
    return any(delays.lacks_versions(join.right) for join in table_lookups(plan) if not join.current)


def outdated_readers(started: Sequence[Query], catalog: Catalog) -> list[str]:
    """Return the results of older queries that would be planned differently, or warned of, behind these new ones."""
    earlier = [query for query in catalog.queries.values() if query not in started]
    lineage = Lineage(catalog.queries.values())

    def assessed(plan: steps.Plan, name: str, queries: Collection[Query]) -> object:
        delays = Delays(queries, catalog.past_results)
        lacking = [delays.lacks_versions(join.right) for join in table_lookups(plan) if not join.current]
        return delays.planned(plan, name), lacking, timing_warnings(plan, Lineage(queries), delays)

    names = []
    for query in earlier:
        plan = query.plan
        if query.sink is None or not any(writer in started for writer in lineage.upstream_of(plan)):
            continue
        name = query.sink.name
        by_time = (join.right for join in table_lookups(plan) if join.grace_ms and not join.by_offset)
        topics = {relation.topic for table in by_time for relation in steps.relations_of(table)}
        has_changed = assessed(plan, name, earlier) != assessed(plan, name, catalog.queries.values())
        if has_changed or not topics.isdisjoint(catalog.combined_topics):
            names.append(name)
    return list(dict.fromkeys(names))


async def _count_records(topics: set[str], admin: Admin) -> float:
    """Return how many records topics have ever had; ``inf`` if that is unknown."""
    count = 0
    try:
        for topic in (await admin.find_topics(topics)).values():
            count += sum(end for _, end in (await admin.offsets(topic)).values())
    except (KafkaError, OSError):  # The statement has succeeded anyway.
        return inf
    return count
