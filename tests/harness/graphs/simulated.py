"""Runs a graph in the simulation of ``harness.event_time``: all queries exist from the start, in their final form."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from harness.event_time.inputs import partition_of
from harness.event_time.simulation import Simulation
from harness.graphs.graph import OLDER_ROWS, Graph, Record, Row
from harness.sql_log import CommandLog
from ottla.sql.health.history import lacks_versions
from ottla.sql.health.timing import EARLY_UNMATCHED, timing_warnings
from ottla.sql.metastore.delays import Delays
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.operators.environment import Environment, ignore
from ottla.sql.operators.topology import build_query
from ottla.sql.plan.commands import Query
from ottla.streams import App
from ottla.streams.partitioning.inputs import keyed_parts, with_repartitioned
from ottla.streams.partitioning.placement import Placement

STEP_MS = 600_000
"""How fast the wall clock runs. A few steps exceed the short IDLE."""


class Outcome(NamedTuple):
    rows: dict[str, Counter[Row]]
    """Of each result that CREATE has not warned of."""
    late_records: int
    has_older_rows: bool
    """Whether a query has warned of them."""


def planned(graph: Graph) -> list[Query]:
    """Return the queries, after the RECOMPUTE that CREATE advises for a joined table which lacks versions."""
    log = CommandLog("\n".join(source.statement for source in graph.sources))
    for query in graph.queries:
        log.run(query.statement, dict(query.properties))
        if query.declaration is not None:
            log.run(query.declaration)
    queries = list(log.catalog.queries.values())
    if any(lacks_versions(query.plan, log.catalog) for query in queries):
        # The results keep their topics here, which a real recomputation cannot.
        for query in queries:
            plan = log.catalog.delays().planned(query.plan, query.sink.name)
            log.catalog.queries[query.id] = replace(query, plan=plan)
    assert not any(lacks_versions(query.plan, log.catalog) for query in log.catalog.queries.values())
    return list(log.catalog.queries.values())


def builds(
    queries: Iterable[Query], on_warning: Callable[[str, str], None] = ignore
) -> dict[str, Callable[[App], None]]:
    """Return for each query the function that builds its topology."""
    queries = list(queries)
    looked_up = Lineage(queries).looked_up_by(*queries)
    return {
        query.application: partial(
            _build, query, Environment(on_warning=on_warning, keeps_versions=query.id in looked_up)
        )
        for query in queries
    }


def with_passing_joins(
    builds: Mapping[str, Callable[[App], None]], queries: Sequence[Query], random: Random
) -> dict[str, Callable[[App], None]]:
    """Let each instance of a table that no stream is joined with start as if one were, or not.

    A server restarts the query in this way when such a join is created or terminated.
    """

    def build(query: Query, app: App) -> None:
        _build(query, Environment(keeps_versions=random.random() < 0.5), app)

    looked_up = Lineage(queries).looked_up_by(*queries)
    tables = (query for query in queries if query.plan.is_table and query.id not in looked_up)
    return {**builds, **{query.application: partial(build, query) for query in tables}}


async def simulate(graph: Graph, random: Random, *, has_passing_joins: bool = False) -> Outcome:
    queries = planned(graph)
    warned = [own for own, query in zip(graph.queries, queries, strict=True) if _is_inexact(query, queries)]
    assert all(query.needs_order for query in warned), warned
    inexact = graph.with_dependants({query.result for query in warned})
    counts = {source.name: source.partitions + source.added_partitions for source in graph.sources}
    counts |= {query.result: query.partitions for query in graph.queries}
    misplaced = {
        event.topic
        for event in graph.events
        if event.key is not None and event.partition != partition_of(event.key, counts[event.topic])
    }
    warnings: list[str] = []
    topologies = builds(queries, lambda _, message: warnings.append(message))
    if has_passing_joins:
        topologies = with_passing_joins(topologies, queries, random)
    applications = {name: partial(build_for_inputs, build, counts, misplaced) for name, build in topologies.items()}
    simulation = Simulation(applications, counts, graph.events, random, step_ms=STEP_MS if graph.becomes_idle else 0)
    await simulation.run(graph.queries[-1].result, history=graph.history, may_wait=True)
    records: dict[str, list[Record]] = {result: [] for result in graph.results if result not in inexact}
    for (topic, partition), entries in simulation.log.partitions.items():
        if topic in records:
            committed = (entry for entry in entries if entry.transaction.state == "committed")
            records[topic] += [Record(partition, entry.key, entry.value, entry.timestamp) for entry in committed]
    rows = {result: graph.rows(result, written) for result, written in records.items()}
    return Outcome(rows, simulation.dropped["late"], any(OLDER_ROWS in warning for warning in warnings))


def _is_inexact(query: Query, queries: Sequence[Query]) -> bool:
    """The rows that are emitted as unmatched too early are within the result's tolerance."""
    warnings = set(timing_warnings(query.plan, Lineage(queries), Delays(queries, {})))
    return bool(warnings - {EARLY_UNMATCHED})


def build_for_inputs(build: Callable[[App], None], counts: Mapping[str, int], misplaced: set[str], app: App) -> None:
    """Repartition the inputs as a worker does when it finds them misplaced. The simulation has no workers."""
    build(app)
    placements = {}
    for part in keyed_parts(app.topology):
        count = part.partition_count(counts)
        if not misplaced.isdisjoint(part.keyed_topics) or any(counts[topic] != count for topic in part.sources):
            placements |= {topic: Placement(source, count, "default") for topic, source in part.sources.items()}
    app.topology = with_repartitioned(app.topology, placements)


def _build(query: Query, environment: Environment, app: App) -> None:
    build_query(query, app.topology, environment)
