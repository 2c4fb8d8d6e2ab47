"""Plans for rows that follow newer ones (docs/design/streams.md#delayed-rows-in-sql).

An outer join, final windows, OVER and a foreign-key join delay rows, and a terminated query has left them in no known
order. That matters to two kinds of steps, in the same query or in a later one: those whose result depends on the order
of their rows, and those that compute the table of a stream-table join, which needs every version.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Any, Final, Literal

from msgspec.structs import replace

from ottla.sql.functions.catalog import accumulator_of
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query

_Versions = Literal["never", "on demand", "always"]
"""When the table that a step contributes to must have all its versions."""
_OverRows = steps.Aggregate | steps.Rank | steps.Analytic | steps.Over
_PASSING: Final = (steps.Filter, steps.Project, steps.Rekey, steps.Repartition, steps.Materialize, steps.Changes)
"""They pass the changes of a table on, one for one."""
_CHOICES: Final = ("buffer", "result_buffer", "by_time", "versioned")
"""The fields of steps that this module sets."""


class Completeness(IntEnum):
    """Whether the topic of a result has all versions of its rows."""

    INCOMPLETE = 0
    UNKNOWN = 1
    """It has them if the input was in order. Only the query's consumer group has recorded that."""
    COMPLETE = 2


class Delays:
    """``past_results`` has the topics of terminated queries, each with whether it has all versions of its rows."""

    def __init__(self, queries: Iterable[Query], past_results: Mapping[str, Completeness]) -> None:
        self._lineage = Lineage(queries)
        self._past_results = past_results

    def planned(self, plan: steps.Plan, name: str) -> steps.Plan:
        """Return the plan for the stream or table ``name``, with the steps that make up for the delays before it."""
        versions: _Versions = "never"
        if plan.is_table:
            versions = "always" if self._lineage.is_looked_up(name) else "on demand"
        return replace(plan, root=self._planned(plan.root, versions))

    def takes_rows_as_they_arrive(self, step: steps.Step) -> bool:
        """Return True if the result of a step depends on the order of a table's changes, and some are delayed."""
        if isinstance(step, steps.Aggregate) and steps.is_table(step.input) and step.buffer is None:
            is_ordered = any(accumulator_of(call).depends_on_order for call in step.calls)
            return is_ordered and self._is_delayed(step.input)
        return False

    def expires_delayed_rows(self, step: steps.Step) -> bool:
        """Return True for an aggregation whose TTL can pass before rows of that time have arrived."""
        return isinstance(step, steps.Aggregate) and step.ttl_ms is not None and self._is_delayed(step.input)

    def overtakes_table(self, step: steps.Step) -> bool:
        """Return True for a stream-table join whose events do not wait for the delayed changes of its table."""
        if not isinstance(step, steps.Join) or not steps.is_table_lookup(step):
            return False
        return not step.current and not step.grace_ms and self._must_wait(step)

    def lacks_versions(self, table: steps.Step) -> bool:
        """Return True if delays keep some versions of a table from being computed, even while it is joined."""
        return any(map(self._loses_versions, self._before(table, _table_inputs)))

    def lacking_writers(self, table: steps.Step) -> list[Query]:
        """Return the queries before a table that leave out such versions."""
        before = list(self._before(table, _table_inputs))
        losing = {id(step) for step in before if self._loses_versions(step)}
        topics = dict.fromkeys(step.relation.topic for step in before if isinstance(step, steps.Scan))
        writers = (writer for topic in topics for writer in self._lineage.writers_of(topic))
        return [writer for writer in writers if not losing.isdisjoint(map(id, steps.walk(writer.plan.root)))]

    def completeness(self, plan: steps.Plan) -> Completeness:
        """Return whether a query has written every version of its rows, even if no stream was joined with them."""
        if not plan.is_table:
            return Completeness.COMPLETE
        chain = (plan, *(query.plan for query in self._lineage.upstream_of(plan)))
        if any(each.merges_updates or each.sorts_on_demand for each in chain) or self.lacks_versions(plan.root):
            return Completeness.INCOMPLETE
        before = self._before(plan.root, _table_inputs)
        needs_order = any(isinstance(step, steps.Aggregate | steps.Join | steps.Rank) for step in before)
        own = Completeness.UNKNOWN if needs_order else Completeness.COMPLETE
        return min(own, *(self._past_results.get(topic, own) for topic in self._lineage.topics_before(plan.root)))

    def _planned(self, step: steps.Step, versions: _Versions) -> steps.Step:
        if isinstance(step, steps.Join):
            return self._planned_join(step, versions)
        if isinstance(step, steps.Aggregate | steps.Rank) and steps.is_table(step.input):
            return self._planned_regrouping(step, versions)
        passed = versions if isinstance(step, _PASSING) else "never"
        step = _with_inputs(step, lambda source: self._planned(source, passed))
        if isinstance(step, _OverRows) and self._is_delayed(step.input):
            return self._planned_for_stream(step, versions)
        return step

    def _planned_for_stream(self, step: _OverRows, versions: _Versions) -> steps.Step:
        """Only a step that has no other way waits for delayed rows, since that delays all its results."""
        needs_order = isinstance(step, steps.Analytic) or (isinstance(step, steps.Over) and step.event_time is None)
        if isinstance(step, steps.Aggregate):
            ordered = [each for each in map(accumulator_of, step.calls) if each.depends_on_order]
            needs_order = any(accumulator.by_time is None for accumulator in ordered)
            if ordered and not needs_order:
                step = replace(step, by_time=True, partial=False)
            if step.window is not None and versions == "on demand":
                versions = "never"  # Windows are common behind a delay, and streams are hardly ever joined with them.
        if needs_order:
            versions = "always"
        if versions == "never":
            return step
        return replace(step, buffer=steps.Buffer(name=f"{step.store.name}-order", on_demand=versions == "on demand"))

    def _planned_regrouping(self, step: steps.Aggregate | steps.Rank, versions: _Versions) -> steps.Step:
        if versions != "always":
            return replace(step, input=self._planned(step.input, "never"))
        table = self._planned(step.input, versions)
        if not self._is_delayed(table):
            return replace(step, input=table)
        name = step.store.name
        return replace(step, input=_sorted(table, f"{name}-input-order"), buffer=steps.Buffer(name=f"{name}-order"))

    def _planned_join(self, join: steps.Join, versions: _Versions) -> steps.Step:
        if steps.is_table_lookup(join):
            table = self._planned(join.right, "never" if join.current else "always")
            join = replace(join, left=self._planned(join.left, "never"), right=table)
            # Without versions, events that wait would meet newer rows.
            waits = (join.current or join.grace_ms > 0) and self._must_wait(join)
            return replace(join, buffer=steps.Buffer(name=f"{join.name}-order")) if waits else join
        if versions != "always" or join.within is not None:
            return _with_inputs(join, lambda side: self._planned(side, "never"))
        join = replace(
            join,
            left=self._planned(join.left, versions),
            right=self._planned(join.right, versions),
            versioned=join.foreign_key is not None and not _has_windowed_keys(join.left),
        )
        return _sorted(join, f"{join.name}-result-order") if self._is_delayed(join) else join

    def _must_wait(self, lookup: steps.Join) -> bool:
        """Return True if the events of a stream-table join can arrive before the changes that they must meet."""
        before = list(self._before(lookup.right, _row_inputs))
        if lookup.current:  # The order of a finished table does not matter.
            return any(_delays_rows(step) or _is_cyclic(step) for step in before)
        return self._is_delayed(lookup.right) or any(map(_is_cyclic, before))

    def _is_delayed(self, rows: steps.Step) -> bool:
        return any(_delays_rows(step) or self._is_past(step) for step in self._before(rows, _row_inputs))

    def _is_past(self, step: steps.Step) -> bool:
        return isinstance(step, steps.Scan) and step.relation.topic in self._past_results

    def _loses_versions(self, step: steps.Step) -> bool:
        match step:
            case steps.Aggregate() | steps.Rank():
                return step.buffer is None and self._is_delayed(step.input)
            case steps.Join() if steps.is_table(step):
                return _is_cyclic(step) or (not _is_sorted(step) and self._is_delayed(step))
            case _:
                return False

    def _before(
        self, last: steps.Step, inputs_of: Callable[[steps.Step], Iterable[steps.Step]]
    ) -> Iterator[steps.Step]:
        """Yield a step and those before it, in its own query and in others."""
        topics = set()
        pending = [last]
        while pending:
            step = pending.pop()
            yield step
            pending += inputs_of(step)
            if isinstance(step, steps.Scan) and step.relation.topic not in topics:
                topics.add(step.relation.topic)
                pending += [writer.plan.root for writer in self._lineage.writers_of(step.relation.topic)]


def planned_like(plan: steps.Plan, running: steps.Plan) -> steps.Plan:
    """Return a plan that handles delays as the one whose state it resumes, whatever has changed before the two."""
    earlier = {_identity(step): step for step in steps.walk(running.root)}

    def copied(step: steps.Step) -> steps.Step:
        step = _with_inputs(step, copied)
        model = earlier.get(_identity(step))
        choices: dict[str, Any] = {name: getattr(model, name) for name in _CHOICES if hasattr(model, name)}
        if choices.get("by_time"):
            choices["partial"] = False
        return replace(step, **choices)

    return replace(plan, root=copied(plan.root), unordered_topics=running.unordered_topics)


def _identity(step: steps.Step) -> tuple[type, str | None]:
    if isinstance(step, steps.Join):
        return steps.Join, step.name
    if isinstance(step, steps.Materialize | _OverRows):
        return type(step), step.store.name
    return type(step), None


def _sorted(table: steps.Step, name: str) -> steps.Step:
    """Return a table whose changes are all sorted. Those that meet in its last task share the buffer ``name``."""
    if isinstance(table, steps.Materialize):
        return replace(table, buffer=steps.Buffer(name=name))
    if not isinstance(table, steps.Join) or (table.index is None and table.foreign_key is None):
        return _with_inputs(table, lambda source: _sorted(source, name))
    if _is_cyclic(table):
        return table
    return replace(
        table,
        left=_sorted(table.left, f"{table.name}-left-order"),
        right=_sorted(table.right, f"{table.name}-right-order"),
        buffer=steps.Buffer(name=f"{table.name}-order"),
        result_buffer=steps.Buffer(name=name),
    )


def _has_windowed_keys(side: steps.Step) -> bool:
    """Of the left side of a join of tables. A subquery before it may have added windows, or aggregated them."""
    while not isinstance(side, steps.Materialize):
        side = steps.inputs_of(side)[0]
    return side.key.window is not None


def _is_sorted(table: steps.Step) -> bool:
    if isinstance(table, steps.Materialize):
        return table.buffer is not None
    return all(map(_is_sorted, steps.inputs_of(table)))


def _delays_rows(step: steps.Step) -> bool:
    match step:
        case steps.Join(within=steps.Within() as within):
            return step.kind != "INNER" and not within.eager
        case steps.Join():
            return step.buffer is not None  # Each task releases its rows at another moment.
        case steps.Over():
            return step.event_time is not None
        case _:
            return isinstance(step, steps.FinalRows)


def _is_cyclic(step: steps.Step) -> bool:
    return isinstance(step, steps.Join) and step.foreign_key is not None and not step.versioned


def _row_inputs(step: steps.Step) -> tuple[steps.Step, ...]:
    """Return the inputs whose records cause those of a step."""
    inputs = steps.inputs_of(step)
    return inputs[:1] if steps.is_table_lookup(step) else inputs


def _table_inputs(step: steps.Step) -> tuple[steps.Step, ...]:
    """Return the inputs whose versions those of a step are computed from."""
    is_of_table = isinstance(step, _PASSING) or all(map(steps.is_table, steps.inputs_of(step)))
    return steps.inputs_of(step) if is_of_table and not isinstance(step, steps.FinalRows) else ()


def _with_inputs(step: steps.Step, rewrite: Callable[[steps.Step], steps.Step]) -> steps.Step:
    match step:
        case steps.Scan():
            return step
        case steps.Join():
            return replace(step, left=rewrite(step.left), right=rewrite(step.right))
        case steps.Union():
            return replace(step, inputs=tuple(map(rewrite, step.inputs)))
        case _:
            return replace(step, input=rewrite(step.input))
