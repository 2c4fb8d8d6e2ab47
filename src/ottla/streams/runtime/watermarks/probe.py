"""Finds the event time up to which no delayed record is held by another task, or is on its way. No I/O.

A *probe* begins with the newest timestamp that a reader has seen, and follows all input that exists at that moment
through the stages before the reader, each after its writers. A stage is passed when its tasks have committed what their
inputs had when its turn came. Each record has then been written on, or is covered by the hold of its task
(``event_time/holds``). So when the reader has processed what its own inputs had at the end, it can advance to that
timestamp, or to the lowest of these holds.

The stages of a cycle are visited again for each edge that closes it. A foreign-key join, for example, needs the task of
the left table, then that of the right table, and then the first one again.

A reader that does not wait for holds, such as a join with a table's current rows, would miss the records that a held
operator is about to release. Its probe passes a task only when that has advanced as far as the holds before it allow.
"""

from collections import deque
from collections.abc import Mapping
from math import inf

from msgspec import Struct

from ottla.client import TopicPartition
from ottla.streams.event_time.holds import awaited_time, lowest_hold, reached_time
from ottla.streams.runtime.watermarks.stages import Graph, Stage
from ottla.streams.runtime.watermarks.upstream import Lookup, UpstreamTask
from ottla.streams.windows.closing import has_unfinished_emission


class ProbeResult(Struct, frozen=True, kw_only=True):
    """It applies to a task that has processed its inputs up to ``ends``."""

    hold: float
    ends: Mapping[TopicPartition, int]


class Probe:
    """The probes for one stage, one after another. ``counts`` has the number of partitions of each topic."""

    def __init__(self, reader: Stage, graph: Graph, counts: Mapping[str, int], *, awaits_advances: bool) -> None:
        self.delayed_inputs = [topic for topic in reader.inputs if graph.is_delayed(topic)]
        self.holder: UpstreamTask | None = None
        """The task with the lowest hold in the last probe."""
        self.behind: UpstreamTask | None = None
        """A task that has kept the current probe from going on at the last lookup."""
        self._reader = reader
        self._counts = counts
        self._route = _route(reader, graph) if self.delayed_inputs else []
        self._holding = graph.holding(reader)
        self._advancing = {
            stage: graph.holding(stage)
            for stage in self._route
            if awaits_advances and reader not in graph.ancestors(stage)
        }
        """The stages that must advance, each with those that may hold it."""
        self._awaited: dict[UpstreamTask, int] = {}
        self._stages: deque[Stage] = deque()
        self._targets: dict[int, dict[TopicPartition, int]] = {}
        """For each task of the first stage that has not passed, the offsets that it must commit."""
        self._holds: dict[UpstreamTask, float] = {}

    @property
    def is_running(self) -> bool:
        """False if the next lookup begins a probe."""
        return bool(self._stages)

    def topics(self) -> set[str]:
        """Return the topics that a lookup must include."""
        return {topic for stage in (*self._route, self._reader) for topic in stage.inputs}

    def partitions_by_group(self) -> dict[str, set[TopicPartition]]:
        """Return the partitions whose committed offsets a lookup must include."""
        partitions: dict[str, set[TopicPartition]] = {}
        for stage in self._route:
            partitions.setdefault(stage.group, set()).update(self._inputs_of(stage))
        return partitions

    def observe(self, lookup: Lookup) -> ProbeResult | None:
        """Take the offsets of a lookup. Return the result of the probe if they end it."""
        if not self._stages:
            self._stages.extend(self._route)
            self._holds.clear()
            self._awaited.clear()
        while self._stages:
            if not self._has_passed(self._stages[0], lookup):
                return None
            self._stages.popleft()
        self.behind = None
        self.holder = min(self._holds, key=self._holds.__getitem__, default=None)
        ends = {partition: lookup.end_offset(partition) for partition in self._inputs_of(self._reader)}
        return ProbeResult(hold=min(self._holds.values(), default=inf), ends=ends)

    def place_of(self, task: UpstreamTask) -> TopicPartition:
        """Return a task's input, or for that of another application an input of the reader, which its users know."""
        topic = task.stage.inputs[0] if task.stage.group == self._reader.group else self.delayed_inputs[0]
        return TopicPartition(topic, task.partition % self._counts.get(topic, 1))

    def _has_passed(self, stage: Stage, lookup: Lookup) -> bool:
        if stage.group in lookup.abandoned:
            self._targets.clear()
            return True
        if not self._targets:
            for partition in self._inputs_of(stage):
                self._targets.setdefault(partition.partition, {})[partition] = lookup.end_offset(partition)
        for number, targets in list(self._targets.items()):
            task = UpstreamTask(stage, number)
            processor_metadata = lookup.processor_metadata(task)
            has_backlog = any(lookup.committed_offset(stage.group, place) < end for place, end in targets.items())
            if has_backlog or has_unfinished_emission(processor_metadata) or self._can_advance(task, lookup):
                self.behind = task
                continue
            del self._targets[number]
            if stage in self._holding and (hold := lowest_hold(processor_metadata)) < inf:
                self._holds.setdefault(task, hold)
        return not self._targets

    def _can_advance(self, task: UpstreamTask, lookup: Lookup) -> bool:
        if task.stage not in self._advancing:
            return False
        processor_metadata = lookup.processor_metadata(task)
        reached = reached_time(processor_metadata)
        # The first time counts, or a task with steady traffic would never pass.
        if reached >= self._awaited.setdefault(task, awaited_time(processor_metadata)):
            return False
        holders = {
            UpstreamTask(stage, place.partition)
            for stage in self._advancing[task.stage]
            for place in self._inputs_of(stage)
        }
        return all(reached < lowest_hold(lookup.processor_metadata(holder)) for holder in holders)

    def _inputs_of(self, stage: Stage) -> list[TopicPartition]:
        return [TopicPartition(topic, number) for topic in stage.inputs for number in range(self._counts.get(topic, 1))]


def _route(reader: Stage, graph: Graph) -> list[Stage]:
    """Return stages in an order in which each record passes them on its way to the reader."""
    order: list[Stage] = []
    closing_edges = 0

    def visit(stage: Stage, path: tuple[Stage, ...]) -> None:
        nonlocal closing_edges
        for topic in stage.inputs:
            for writer in graph.writers_of(topic):
                if writer in path:
                    closing_edges += 1
                elif writer not in order:
                    visit(writer, (*path, writer))
        order.append(stage)

    visit(reader, (reader,))
    return (order * (1 + closing_edges))[:-1]
