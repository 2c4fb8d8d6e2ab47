"""Warns when a new query needs history that the topics before it may no longer have."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from ottla.client import Admin, KafkaError
from ottla.sql.health.timing import timing_warnings
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.delays import Completeness, Delays
from ottla.sql.metastore.lineage import Lineage, table_lookups
from ottla.sql.operators.partials import UNCOALESCED_RECORDS
from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query
from ottla.sql.properties import OFFSET_RESET

EndOffsets = Mapping[str, Sequence[int]]
"""For each topic, how many records each partition has ever had."""

MERGED_UPDATES: Final = (
    "a table of this join comes from an aggregation that may have merged or reordered its earlier updates. From "
    "now on it keeps every update, but old events can meet the wrong rows. RECOMPUTE {tables} now, or compute it in a "
    "subquery of the join"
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
UNKNOWN_ORDER: Final = (
    "a terminated query has computed a table of this join. If rows reached it after newer rows with their key, old "
    "events can meet the wrong rows. Compute the table in a subquery of the join, which checks the order of its rows"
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
    warnings += [OUTDATED_READER.format(name=name) for name in outdated_readers(started, catalog, visible_ids)]
    tables = [join.right for query in replaying for join in table_lookups(query.plan) if not join.current]
    topics = {topic for table in tables for topic in lineage.topics_before(table)}
    for completeness, warning in ((Completeness.INCOMPLETE, TERMINATED_TABLE), (Completeness.UNKNOWN, UNKNOWN_ORDER)):
        past = {topic for topic in topics if catalog.past_results.get(topic) is completeness}
        if past and _has_records(await _end_offsets(past, admin)):
            warnings.append(warning)
    merged = []
    for writer in lineage.looked_up_by(*replaying).values():
        if writer in started:  # It is recomputed together with the join, and keeps every update from the beginning.
            continue
        if not writer.plan.merges_updates and not writer.plan.sorts_on_demand:
            continue
        ends = await _end_offsets(lineage.topics_before(writer.plan.root), admin)
        if writer.plan.sorts_on_demand and _has_records(ends):
            lacking.append(writer)
        elif may_have_skipped_versions(writer.plan, ends):
            merged.append(writer)
    if merged:
        warnings.append(MERGED_UPDATES.format(tables=_tables_to_recompute(merged, lineage, visible_ids)))
    if lacking or any(lacks_versions(query.plan, catalog) for query in started):
        warnings.insert(0, MISSING_VERSIONS.format(tables=_tables_to_recompute(lacking, lineage, visible_ids)))
    return list(dict.fromkeys(warnings))


def _tables_to_recompute(lacking: Sequence[Query], lineage: Lineage, visible_ids: Collection[str]) -> str:
    """Name the first of the results that lack versions, since RECOMPUTE includes those behind them."""
    first = [query for query in lacking if not any(writer in lacking for writer in lineage.upstream_of(query.plan))]
    if not first or any(query.id not in visible_ids for query in first):
        return "that query's table"
    return ", then ".join(dict.fromkeys(f"TABLE {query.sink.name}" for query in first if query.sink is not None))


def may_have_skipped_versions(plan: steps.Plan, ends: EndOffsets | None) -> bool:
    """Return True if an aggregation that no stream was joined with has not written each row as it was at each time.

    It merges the updates of a backlog, and it takes several partitions in the order of arrival instead of by time.
    """
    if ends is None or sum(map(sum, ends.values())) > UNCOALESCED_RECORDS:
        return True
    written = {topic: [end for end in offsets if end] for topic, offsets in ends.items()}
    inputs = {relation.topic for relation in steps.relations_of(plan.root) if written.get(relation.topic)}
    return len(inputs) > 1 or any(len(partitions) > 1 for partitions in written.values())


def lacks_versions(plan: steps.Plan, catalog: Catalog) -> bool:
    """Return True if the running queries do not compute all versions that the stream-table joins of a plan need."""
    delays = catalog.delays()
    return any(delays.lacks_versions(join.right) for join in table_lookups(plan) if not join.current)


def outdated_readers(started: Sequence[Query], catalog: Catalog, visible_ids: Collection[str]) -> list[str]:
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
            names.append(name if query.id in visible_ids else "a result that you may not describe")
    return list(dict.fromkeys(names))


async def _end_offsets(topics: set[str], admin: Admin) -> EndOffsets | None:
    """Return None if they are unknown."""
    ends = {}
    try:
        for topic in (await admin.find_topics(topics)).values():
            ends[topic.name] = [end for _, end in (await admin.offsets(topic)).values()]
    except KafkaError, OSError:  # The statement has succeeded anyway.
        return None
    return ends


def _has_records(ends: EndOffsets | None) -> bool:
    return ends is None or any(map(any, ends.values()))
