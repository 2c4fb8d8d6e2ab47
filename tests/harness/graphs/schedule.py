"""The order of a graph's statements, writes, pauses and kills on a server."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from random import Random
from typing import Literal

from harness.graphs.graph import Graph, Query


@dataclass(frozen=True)
class Run:
    """Run a statement that starts or changes a query."""

    query: int
    statement: str

    def __str__(self) -> str:
        return f"{self.statement.partition(' WITH ')[0][:40]} (query {self.query})"


@dataclass(frozen=True)
class Control:
    verb: Literal["PAUSE", "RESUME", "TERMINATE"]
    query: int


@dataclass(frozen=True)
class Write:
    """Write these events."""

    start: int
    end: int


Step = Run | Control | Write | Literal["add partitions", "wait for rest", "wait for results", "kill"]


def draw_schedule(random: Random, graph: Graph, *, kills: bool) -> list[Step]:
    """Whatever the schedule, the results are those of the graph's final statements."""
    creations, changes = _statements(random, graph)
    earlier, meanwhile, later = _writes(random, graph)
    if not changes and not later and random.random() < 0.2:
        return _with_terminated_writer(graph, [*earlier, *meanwhile], creations)
    # UNION ALL refuses topics that have grown apart.
    if later and not any("UNION ALL" in query.statement for query in graph.queries) and random.random() < 0.7:
        first, *others = creations + changes
        steps = [*earlier, *_merged(random, [first], meanwhile), *_interleaved(random, others, later)]
    else:
        steps = [*earlier, *_merged(random, creations + changes, meanwhile), *later]
    return _disturbed(random, steps, kills=kills)


def _disturbed(random: Random, steps: list[Step], *, kills: bool) -> list[Step]:
    _insert_pauses(random, steps)
    first = next(index for index, step in enumerate(steps) if isinstance(step, Run)) + 1
    for _ in range(random.randint(0, 2)):
        steps.insert(random.randint(first, len(steps)), "wait for rest")
    if kills:
        steps.insert(random.randint(first, len(steps)), "kill")
    return steps


def _statements(random: Random, graph: Graph) -> tuple[list[Step], list[Step]]:
    """Return the statements that create the queries, and those that change them afterwards."""
    statements = [query.statement for query in graph.queries]
    changes: list[Step] = []
    recomputed = []
    # What is declared over a result's topic would stay on the old one.
    if any(query.declaration for query in graph.queries):
        return [Run(index, statement) for index, statement in enumerate(statements)], []
    for index, query in enumerate(graph.queries):
        if query.draft is None or random.random() < 0.3:
            continue
        if query.kind == "table" and random.random() < 0.7:
            statements[index] = query.draft
            changes.append(Run(index, query.statement.replace("CREATE", "CREATE OR REPLACE", 1)))
            # A stream keeps the rows that it has got from the former table.
            if any(other.kind == "stream" and query.result in other.reads for other in graph.queries):
                recomputed.append(Run(index, _recompute(query)))
        elif random.random() < 0.5:
            statements[index] = query.draft
            recomputed.append(Run(index, query.statement.replace("CREATE", "RECOMPUTE", 1)))
    if not recomputed and random.random() < 0.1:
        index = random.randrange(len(statements))
        recomputed.append(Run(index, _recompute(graph.queries[index])))
    return [Run(index, statement) for index, statement in enumerate(statements)], [*changes, *recomputed]


def _recompute(query: Query) -> str:
    return f"RECOMPUTE {'STREAM' if query.kind == 'stream' else 'TABLE'} {query.result};"


def _writes(random: Random, graph: Graph) -> tuple[list[Step], list[Step], list[Step]]:
    """Return the writes that precede all statements, those that need not, and those of partitions added later."""
    grows = any(source.added_partitions for source in graph.sources)
    end = len(graph.events)
    first = max(graph.history, graph.growth) if grows and not graph.grows_while_running else graph.history
    last = graph.growth if grows and graph.grows_while_running else end
    cuts = {0, first, last, graph.growth, end, *(random.randint(0, end) for _ in range(random.randint(0, 2)))}
    earlier: list[Step] = []
    meanwhile: list[Step] = []
    later: list[Step] = []
    for start, stop in pairwise(sorted(cuts)):
        phase = earlier if stop <= first else meanwhile if stop <= last else later
        phase.append(Write(start, stop))
    if grows and graph.grows_while_running:
        later.insert(0, "add partitions")
    elif grows:
        earlier.insert(sorted(cuts).index(graph.growth), "add partitions")
    return earlier, meanwhile, later


def _merged(random: Random, statements: Sequence[Step], writes: Sequence[Step]) -> list[Step]:
    """Keep the order of each. A third of the graphs get only a backlog, and a third only live input."""
    sides = [0] * len(statements) + [1] * len(writes)
    sides = random.choice((sides, sides[::-1], random.sample(sides, len(sides))))
    remaining = (iter(statements), iter(writes))
    return [next(remaining[side]) for side in sides]


def _interleaved(random: Random, statements: Sequence[Step], writes: Sequence[Step]) -> list[Step]:
    """Like ``_merged``, but the first write precedes a statement."""
    position = random.randrange(len(statements))
    return [*statements[:position], writes[0], *_merged(random, statements[position:], writes[1:])]


def _with_terminated_writer(graph: Graph, writes: list[Step], creations: list[Step]) -> list[Step]:
    """The first query has finished and gone before its readers are created. SQL refuses that for final windows."""
    if graph.queries[0].kind == "final windows":
        return [*writes, *creations]
    count = sum(query.result == graph.queries[0].result for query in graph.queries)
    return [*writes, *creations[:count], "wait for results", Control("TERMINATE", 0), *creations[count:]]


def _insert_pauses(random: Random, steps: list[Step]) -> None:
    """Pause single queries over random spans, which end before a RECOMPUTE, because that refuses paused ones."""
    runs = [(index, step) for index, step in enumerate(steps) if isinstance(step, Run)]
    for query in sorted({step.query for _, step in runs}):
        if random.random() < 0.4:
            first = steps.index(next(step for _, step in runs if step.query == query)) + 1
            recomputations = (step for _, step in runs if step.statement.startswith("RECOMPUTE"))
            last = min(map(steps.index, recomputations), default=len(steps))
            start = random.choice((first, random.randint(first, last)))
            end = random.choice((last, random.randint(start, last)))
            steps[end:end] = ["wait for rest", Control("RESUME", query)]
            steps.insert(start, Control("PAUSE", query))
