"""Draws a graph: which operator reads which relations, and which relations are subqueries.

Any operator follows any other whose result it can read. A result that depends on when records arrive is checked within
its ``Tolerance``, and has no readers.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import NamedTuple

from harness.event_time.inputs import START_MS, Event
from harness.graphs import arrival, joins, operators, oracle
from harness.graphs.graph import Graph, Kind, Query
from harness.graphs.inputs import Partitioner, Source, closing_events, draw_events, place
from harness.graphs.relations import Drawing, Operation, Relation

QUERIES_MAX = 4
SUBQUERIES_MAX = 2
HORIZON_MS = 500_000
_SOURCE_KINDS: tuple[Kind, ...] = ("stream", "table", "expiring table")


class Operator(NamedTuple):
    draw: Callable[..., Operation]
    inputs: tuple[Kind, ...]
    weight: int


OPERATORS = (
    Operator(operators.filter_rows, ("stream",), 3),
    Operator(operators.filter_rows, ("table",), 4),
    Operator(operators.rekey, ("stream",), 2),
    Operator(operators.explode, ("stream",), 1),
    Operator(operators.aggregate_stream, ("stream",), 4),
    Operator(operators.aggregate_table, ("table",), 4),
    Operator(operators.window, ("stream",), 5),
    Operator(operators.window, ("final windows",), 3),
    Operator(operators.over, ("stream",), 2),
    Operator(operators.over, ("final windows",), 1),
    Operator(operators.top, ("stream",), 1),
    Operator(operators.top, ("table",), 1),
    Operator(operators.filter_rows, ("windows",), 2),
    Operator(operators.filter_rows, ("final windows",), 1),
    Operator(operators.aggregate_table, ("windows",), 4),
    Operator(operators.aggregate_table, ("final windows",), 1),
    Operator(operators.top, ("windows",), 1),
    Operator(operators.top, ("final windows",), 1),
    Operator(arrival.over_arrival, ("stream",), 2),
    Operator(arrival.aggregate_by_offset, ("stream",), 1),
    Operator(arrival.aggregate_expiring, ("stream",), 1),
    Operator(arrival.copy_expiring, ("expiring table",), 2),
    Operator(joins.join_expiring, ("stream", "expiring table"), 1),
    Operator(joins.join_windows, ("windows", "windows"), 2),
    Operator(joins.union, ("stream", "stream"), 2),
    Operator(joins.join_streams, ("stream", "stream"), 5),
    Operator(joins.join_as_of, ("stream", "table"), 5),
    Operator(joins.join_current, ("stream", "table"), 2),
    Operator(joins.join_tables, ("table", "table"), 5),
)


class Shape(NamedTuple):
    subquery_share: float
    reuse_share: float
    """How often the second input of an operator is a relation that the graph has already."""
    operators: tuple[Operator, ...]
    requires: Callable[[Operator, Relation], bool] = lambda operator, last_input: True
    """What at least one operator of each graph must satisfy."""


def _goes_back(relation: Relation) -> bool:
    source = relation.source
    return source is not None and source.disorder_ms > 0 and not source.has_rising_keys


CHAINS = Shape(0.2, 0.4, OPERATORS)
DIAMONDS = Shape(0.7, 0.9, (*OPERATORS, Operator(joins.union, ("stream", "stream"), 20)))
"""Many of its queries read a source on several paths."""
DELAYED_TABLES = Shape(
    0.6,
    0.4,
    (*OPERATORS, Operator(joins.join_tables, ("table", "table"), 15)),
    lambda operator, table: operator.draw is joins.join_as_of and table.delays > 0,
)
"""A stream is joined with a table that is computed from delayed rows, so the steps between them sort."""
TABLE_AGGREGATES = Shape(
    0.2,
    0.4,
    (*OPERATORS, Operator(operators.aggregate_table, ("table",), 30)),
    lambda operator, table: operator.draw is operators.aggregate_table and _goes_back(table),
)
"""The timestamps of an aggregated table go back, so a row's subtraction can be older than its addition."""
SHAPES = {"chains": CHAINS, "diamonds": DIAMONDS, "delayed-tables": DELAYED_TABLES}


def generate_graph(seed: int, records: int, start_ms: int = START_MS, shape: Shape = CHAINS) -> Graph:
    """Draw a graph whose names begin with ``g`` and the seed. It has up to so many ``records`` that are compared."""
    random = Random(seed)
    while True:
        if graph := _Generator(random, f"g{seed}", start_ms, shape).graph(records):
            return graph


class _Generator:
    def __init__(self, random: Random, prefix: str, start_ms: int, shape: Shape) -> None:
        self._shape = shape
        self._random = random
        self._prefix = prefix
        self._start_ms = start_ms
        self._drawing = Drawing(random=random, grace_ms=random.choice((0, 7, 60)), horizon_ms=start_ms + HORIZON_MS)
        self._partitions = random.choice((1, 2, 3, 3, 4))
        self._grows_while_running = random.random() < 0.5
        self._has_nulls = random.random() < 0.4
        self._delays_max = 0
        self._has_shape = False
        self._sources: list[Source] = []
        self._relations: list[Relation] = []
        self._queries: list[Query] = []
        self._views: list[str] = []
        self._operators: list[str] = []
        self._unwritten: list[Operation] = []
        """The operations of the statement that is being drawn."""

    def graph(self, records: int) -> Graph | None:
        """Return None if it has too many queries or another shape, or if the input leaves results waiting."""
        random = self._random
        count = random.randint(2, QUERIES_MAX)
        latest = self._source(random.choices(_SOURCE_KINDS, (12, 6, 1))[0])
        while len(self._queries) < count:
            # Some graphs fork.
            if latest.subquery is None and (latest not in self._relations or random.random() < 0.1):
                latest = random.choice(self._relations)
            latest = self._add(self._operation(latest))
        if len(self._queries) > QUERIES_MAX or not self._has_shape:
            return None
        return self._with_input(random.randint(records // 2, records))

    def _operation(self, source: Relation) -> Operation:
        random = self._random
        fitting = [operator for operator in self._shape.operators if source.kind in operator.inputs]
        if source.order is None:
            fitting = [operator for operator in fitting if operator.draw is not operators.over]
        if source.subquery is not None:  # A second table with the same windows may not exist.
            fitting = [operator for operator in fitting if operator.draw is not joins.join_windows]
        (operator,) = random.choices(fitting, [operator.weight for operator in fitting])
        position = random.choice([index for index, kind in enumerate(operator.inputs) if kind == source.kind])
        inputs = [
            source if index == position else self._other(kind, source) for index, kind in enumerate(operator.inputs)
        ]
        self._has_shape |= self._shape.requires(operator, inputs[-1])
        self._operators.append(f"{operator.draw.__name__} of {' and '.join(operator.inputs)}")
        return operator.draw(self._drawing, self._new_name(), *inputs)

    def _other(self, kind: Kind, first: Relation) -> Relation:
        """Return the second input of an operator. An existing one makes a diamond or a self-join."""
        if kind == "windows":
            return self._random.choice([relation for relation in self._relations if relation.extent == first.extent])
        existing = [relation for relation in self._relations if relation.kind == kind]
        if existing and self._random.random() < self._shape.reuse_share:
            return self._random.choice(existing)
        return self._source(kind)

    def _source(self, kind: Kind) -> Relation:
        random = self._random
        partitioners: list[Partitioner] = ["murmur2", "crc32", "crc32", "mixed"]
        if kind == "stream":
            partitioners.append("keyless")
        source = Source(
            name=self._new_name(),
            is_table=kind != "stream",
            partitioner=random.choice(partitioners),
            partitions=self._partition_count(self._partitions),
            added_partitions=random.choice((1, 2)) if random.random() < 0.12 else 0,
            extracts_time=kind == "stream" and random.random() < 0.3,
            disorder_ms=self._drawing.grace_ms,
            has_rising_keys=random.random() < 0.3,
            has_nulls=self._has_nulls,
            ttl_ms=self._drawing.size_ms() if kind == "expiring table" else None,
        )
        relation = Relation(
            name=source.name,
            kind=kind,
            source=source,
            partitions=source.partitions + (0 if self._grows_while_running else source.added_partitions),
            is_keyed=source.partitioner != "keyless",
            reads=frozenset({source.name}),
            unordered=frozenset({source.name}),
            versions=oracle.versions_view(source.name) if source.is_table else None,
        )
        self._sources.append(source)
        self._relations.append(relation)
        self._add_view(source.name, oracle.source_view(source.name, is_table=source.is_table))
        return relation

    def _add(self, operation: Operation) -> Relation:
        """Make an operation a subquery of the next one, or a query of its own."""
        result = operation.result
        self._add_view(result.name, operation.view)
        self._unwritten.append(operation)
        self._delays_max = max(self._delays_max, result.delays)
        has_readers = operation.tolerance is None
        may_nest = has_readers and operation.inserted is None and len(self._unwritten) <= SUBQUERIES_MAX
        if may_nest and self._random.random() < self._shape.subquery_share:
            if result.kind == "final windows":
                result = replace(result, kind="stream", extent=None, history=None)
            return replace(result, subquery=operation.select)
        order = "WINDOWEND" if result.kind == "final windows" else "ROWTIME"
        result = replace(result, order=order, partitions=self._partition_count(result.partitions))
        if has_readers and result.history is None and result.keys == ("k",) and self._random.random() < 0.15:
            result = replace(result, declared=f"{result.name}_declared")
        self._add_queries(operation, result)
        if has_readers:
            self._relations.append(result)
        self._unwritten.clear()
        return result

    def _add_queries(self, operation: Operation, result: Relation) -> None:
        key_format = "KAFKA" if len(result.keys) == 1 else "JSON"
        kind = "STREAM" if result.kind == "stream" else "TABLE"
        ttl = "" if operation.ttl_ms is None else f", TTL='{operation.ttl_ms} MILLISECONDS'"
        create = (
            f"CREATE {kind} {result.name} WITH "
            f"(KAFKA_TOPIC='{result.name}', PARTITIONS={result.partitions}, KEY_FORMAT='{key_format}'{ttl}) AS"
        )
        key, time = ("KEY", ", at_ms BIGINT") if kind == "STREAM" else ("PRIMARY KEY", "")
        declaration = result.declared and (
            f"CREATE {kind} {result.declared} (k STRING {key}, id BIGINT, who STRING, zone STRING{time}) "
            f"WITH (KAFKA_TOPIC='{result.name}', VALUE_FORMAT='JSON');"
        )
        query = Query(
            result=result.name,
            kind=result.kind,
            partitions=result.partitions,
            statement=f"{create} {operation.select};",
            properties={"ottla.join.repartition": "true"} if self._random.random() < 0.1 else {},
            reads=result.reads - {result.name},
            draft=operation.draft and f"{create} {operation.draft};",
            needs_order=any(part.needs_order for part in self._unwritten),
            tolerance=operation.tolerance,
            declaration=declaration,
        )
        self._queries.append(query)
        if operation.inserted is not None:
            statement = f"INSERT INTO {result.name} {operation.inserted};"
            self._queries.append(replace(query, statement=statement, declaration=None))

    def _with_input(self, records: int) -> Graph | None:
        random, drawing = self._random, self._drawing
        sources = [
            replace(source, disorder_ms=0) if source.name in drawing.ordered else source for source in self._sources
        ]
        rounds = self._delays_max
        events = draw_events(random, sources, records, self._start_ms)
        events += closing_events(sources, rounds, drawing.horizon_ms, all_pairs=drawing.has_composite_join)
        history, live = self._history_and_rest(events)
        events = history + live
        growth = random.randint(len(history) if self._grows_while_running else 0, len(events))
        graph = Graph(
            sources=sources,
            queries=self._queries,
            views=self._views,
            operators=self._operators,
            events=place(random, sources, events, growth),
            history=len(history),
            growth=growth,
            grows_while_running=self._grows_while_running,
            becomes_idle=drawing.becomes_idle,
            horizon_ms=drawing.horizon_ms,
        )
        return graph if not rounds or oracle.is_closed(graph, drawing.delayed, rounds) else None

    def _history_and_rest(self, events: list[Event]) -> tuple[list[Event], list[Event]]:
        """Separate the events that must be there before the first query."""
        early = set(self._drawing.current)
        for _ in self._drawing.coupled:
            early = early.union(*(relations for relations in self._drawing.coupled if relations & early))
        return [e for e in events if e.topic in early], [e for e in events if e.topic not in early]

    def _add_view(self, name: str, select: str) -> None:
        self._views.append(f"CREATE TEMP TABLE {name} AS {select}")

    def _partition_count(self, usual: int) -> int:
        return self._random.choice((1, 2, 5)) if self._random.random() < 0.15 else usual

    def _new_name(self) -> str:
        return f"{self._prefix}_{len(self._views)}"
