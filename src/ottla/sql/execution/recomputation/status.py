"""What the status of a query says about recomputations."""

from msgspec.structs import replace

from ottla.sql.execution.query_jobs import QueryStatus
from ottla.sql.execution.recomputation.catch_up import Wait
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.plan.commands import Query


def with_recomputation(
    status: QueryStatus, query: Query, catalog: Catalog, lag: int | None, wait: Wait | None
) -> QueryStatus:
    """Add a query's part in a recomputation. ``catalog`` is the view of a user that may describe the query's topics."""
    if catalog.recomputation_of(query.id) is not None:
        return _warned(replace(status, recomputation="CATCHING_UP"), _progress(query, catalog, lag, wait))
    if query.id in catalog.replaced and query.sink is not None:
        return _warned(
            replace(status, recomputation="REPLACED"),
            f"a recomputation has replaced this query, which only writes the old topic {query.sink.topic!r}. When "
            f"nothing reads that topic any more, TERMINATE {query.id} and delete it",
        )
    if old_topics := query.topics & catalog.replaced_topics.keys():
        return _warned(
            status,
            f"this query uses topic {min(old_topics)!r}, which a recomputation has replaced with another. "
            "RECOMPUTE its result from a stream or table over the new topic",
        )
    return status


def _progress(query: Query, catalog: Catalog, lag: int | None, wait: Wait | None) -> str:
    if query.id in catalog.paused:
        return f"recomputing; readers are not switched before RESUME {query.id}"
    left = "" if lag is None else f", with about {lag:,} records to read"
    cause = "" if wait is None else f". The switch waits for {_cause(wait, catalog)}"
    return f"recomputing{left}; readers are switched when all new queries have caught up{cause}"


def _cause(wait: Wait, catalog: Catalog) -> str:
    query = catalog.queries.get(wait.query_id)
    if query is None or catalog.hides_progress(query):
        return "a query with topics that you may not describe"
    if query.id in catalog.paused:
        return f"{query.id}, which is paused: RESUME it"
    if not wait.lag:
        return f"{query.id}, which has results to emit"
    return f"{query.id}, which has about {wait.lag:,} records to read"


def _warned(status: QueryStatus, warning: str) -> QueryStatus:
    return replace(status, losses=replace(status.losses, warnings=(*status.losses.warnings, warning)))
