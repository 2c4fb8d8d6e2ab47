"""Warns when a new query needs history that the topics before it may no longer have."""

from collections.abc import Sequence
from math import inf
from typing import Final

from ottla.client import Admin, KafkaError
from ottla.sql.health.timing import timing_warnings
from ottla.sql.metastore.catalog import Catalog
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
    "computed it before a stream was joined with it, so events can meet the wrong rows. RECOMPUTE that query's table "
    "now, or compute it in a subquery of the join"
)
TERMINATED_TABLE: Final = (
    "a table of this join lacks versions of its rows, and the query that has computed it is terminated, so old events "
    "can meet the wrong rows. Compute the table in a subquery of the join"
)


async def history_warnings(started: Sequence[Query], catalog: Catalog, admin: Admin) -> list[str]:
    """Return the warnings about the queries that a statement has just created."""
    warnings = [MISSING_VERSIONS] if any(lacks_versions(query.plan, catalog) for query in started) else []
    replaying = [query for query in started if query.settings.get(OFFSET_RESET) != "latest"]
    lineage = Lineage(catalog.queries.values())
    warnings += dict.fromkeys(warning for query in started for warning in timing_warnings(query.plan, lineage))
    tables = [join.right for query in replaying for join in table_lookups(query.plan) if not join.current]
    topics = {topic for table in tables for topic in lineage.topics_before(table)}
    incomplete = {topic for topic in topics if not catalog.past_results.get(topic, True)}
    if incomplete and await _count_records(incomplete, admin):
        warnings.append(TERMINATED_TABLE)
    for writer in lineage.looked_up_by(*replaying).values():
        if writer in started:  # It is recomputed together with the join, and keeps every update from the beginning.
            continue
        count = await _count_records(lineage.topics_before(writer.plan.root), admin)
        if writer.plan.sorts_on_demand and count:
            warnings.append(MISSING_VERSIONS)
        elif count > UNCOALESCED_RECORDS:
            warnings.append(MERGED_UPDATES)
    return list(dict.fromkeys(warnings))


def lacks_versions(plan: steps.Plan, catalog: Catalog) -> bool:
    """Return True if the running queries do not compute all versions that the stream-table joins of a plan need."""
    delays = catalog.delays()
    return any(delays.lacks_versions(join.right) for join in table_lookups(plan) if not join.current)


async def _count_records(topics: set[str], admin: Admin) -> float:
    """Return how many records topics have ever had; ``inf`` if that is unknown."""
    count = 0
    try:
        for topic in (await admin.find_topics(topics)).values():
            count += sum(end for _, end in (await admin.offsets(topic)).values())
    except (KafkaError, OSError):  # The statement has succeeded anyway.
        return inf
    return count
