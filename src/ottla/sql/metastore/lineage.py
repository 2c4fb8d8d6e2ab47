"""How the persistent queries of a catalog depend on each other through their topics."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query


class Lineage:
    """The graph of some queries. It follows topics, since several streams and tables may have the same one."""

    def __init__(self, queries: Iterable[Query]) -> None:
        self._writers: dict[str, list[Query]] = defaultdict(list)
        for query in queries:
            if query.sink is not None:
                self._writers[query.sink.topic].append(query)

    def writers_of(self, topic: str) -> Sequence[Query]:
        return self._writers.get(topic, ())

    def upstream_of(self, plan: steps.Plan) -> list[Query]:
        """Return the queries that write to the sources of a plan, directly or through other queries."""
        found = self._reaching(source.topic for source in plan.sources)
        # A query may feed itself through others.
        return [query for query in found.values() if query.plan is not plan]

    def looked_up_by(self, *queries: Query) -> dict[str, Query]:
        """Return by id the queries that must be told of the stream-table joins of these.

        They write every version from then on, and warn of those that they could not compute.
        """
        found = self._reaching(topic for query in queries for topic in looked_up_topics(query.plan)).values()
        tables = (query for query in found if query.plan.is_table or query.plan.merges_updates)
        return {query.id: query for query in tables if steps.computes_rows(query.plan.root)}

    def is_looked_up(self, name: str) -> bool:
        """Return True if a stream-table join depends on the versions of the result with this name."""
        queries = (query for writers in self._writers.values() for query in writers)
        found = self._reaching(topic for query in queries for topic in looked_up_topics(query.plan)).values()
        return any(query.sink is not None and query.sink.name == name for query in found)

    def steps_before(self, step: steps.Step) -> list[steps.Step]:
        """Return a step and all whose rows reach it, in its own query and in others."""
        own = list(steps.walk(step))
        writers = self._reaching(part.relation.topic for part in own if isinstance(part, steps.Scan))
        return [*own, *(part for writer in writers.values() for part in steps.walk(writer.plan.root))]

    def topics_before(self, step: steps.Step) -> set[str]:
        return {part.relation.topic for part in self.steps_before(step) if isinstance(part, steps.Scan)}

    def unordered_topics(self, plan: steps.Plan) -> tuple[str, ...]:
        """Return the topics of the tables in a plan that producers write, or that queries only copy or filter."""
        scans = (step for step in steps.walk(plan.root) if isinstance(step, steps.Scan))
        tables = (scan for scan in scans if scan.relation.kind == "TABLE" and scan.relation.window is None)
        unordered = (scan for scan in tables if not any(map(steps.computes_rows, self.steps_before(scan))))
        return tuple(dict.fromkeys(scan.relation.topic for scan in unordered))

    def _reaching(self, topics: Iterable[str]) -> dict[str, Query]:
        found: dict[str, Query] = {}
        pending = list(topics)
        while pending:
            for writer in self.writers_of(pending.pop()):
                if writer.id not in found:
                    found[writer.id] = writer
                    pending += [source.topic for source in writer.plan.sources]
        return found


def looked_up_topics(plan: steps.Plan) -> list[str]:
    """Return the topics from which a plan computes the tables of its stream-table joins."""
    tables = [join.right for join in table_lookups(plan) if not join.current]
    return [relation.topic for table in tables for relation in steps.relations_of(table)]


def table_lookups(plan: steps.Plan) -> list[steps.Join]:
    """Return the stream-table joins of a plan."""
    return [step for step in steps.walk(plan.root) if isinstance(step, steps.Join) and steps.is_table_lookup(step)]
