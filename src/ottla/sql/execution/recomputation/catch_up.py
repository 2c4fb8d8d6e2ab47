"""Decides from offsets when queries have caught up: those of a recomputation, or one that has just started. No I/O.

They have caught up when their results include all input that existed at one recent moment. That is what a reader
behind them finds out with a probe (``streams/runtime/watermarks/probe``): each stage, after its writers, has committed
its input, has emitted what is due, and has advanced its held windows and sort buffers as far as the holds before it
allow. So a window that waits for a quiet partition has caught up, and one that is about to close has not.

Under steady traffic some stage lags at every moment. A probe counts only if no stage has kept it for long, since a
long wait leaves a new backlog.
"""

from collections.abc import Collection, Mapping
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.streams.runtime.watermarks.probe import Probe
from ottla.streams.runtime.watermarks.stages import Graph, Stage, forwarding_stages, with_forwarding
from ottla.streams.runtime.watermarks.upstream import Lookup

_RESULTS: Final = "(results)"
"""No topic has this name. All awaited stages count as its writers."""
_READER: Final = Stage(group="", number=0, inputs=(_RESULTS,), outputs=())


class Offsets(Struct, frozen=True, kw_only=True):
    """They were read in the order of these fields."""

    committed: Mapping[str, Mapping[TopicPartition, OffsetAndMetadata]]
    """By group."""
    ranges: Mapping[str, Mapping[int, tuple[int, int]]]
    """The start and the end offset of each partition of the inputs."""

    def positions(self, group: str, topics: Collection[str]) -> dict[TopicPartition, OffsetAndMetadata]:
        """Return where a group continues in some topics: deleted records are no backlog."""
        positions = {}
        for topic in topics:
            for number, (start, _) in self.ranges.get(topic, {}).items():
                place = TopicPartition(topic, number)
                known = self.committed[group].get(place, OffsetAndMetadata(start))
                positions[place] = OffsetAndMetadata(max(start, known.offset), known.metadata)
        return positions

    def lag(self, group: str, topics: Collection[str]) -> int:
        return sum(
            max(0, self.ranges[place.topic][place.partition][1] - position.offset)
            for place, position in self.positions(group, topics).items()
        )


class Wait(NamedTuple):
    """The first query that has not caught up. Without ``lag``, it has results to emit."""

    query_id: str
    lag: int


class CatchUp:
    """The progress of some stages. None may keep a probe for more than ``wait_seconds_max``.

    Without ``awaits_advances``, results that a hold delays do not count, and the stages before these need not be known.
    """

    def __init__(
        self, stages: Collection[Stage], *, wait_seconds_max: float = inf, awaits_advances: bool = False
    ) -> None:
        self.behind: Stage | None = None
        """The stage that has kept the probe at the last lookup."""
        self._stages = stages
        self._wait_seconds_max = wait_seconds_max
        self._awaits_advances = awaits_advances
        self._probe: Probe | None = None
        self._probed: tuple[set[Stage], dict[str, int]] | None = None
        """The stages and the partition counts for which the probe was made."""
        self._behind_since = 0.0
        self._has_waited_long = False

    def observe(self, offsets: Offsets, now: float, others: Collection[Stage] = ()) -> bool:
        """Return True if the stages have caught up.

        ``others`` are the stages of further applications before them. Only their holds count, and not their backlog.
        """
        own = {stage.group: offsets.committed[stage.group] for stage in self._stages}
        stages = with_forwarding(self._stages, forwarding_stages(own))
        probe = self._probe_of(stages, others, offsets)
        has_passed = probe.observe(_lookup(offsets, stages, others, now)) is not None

        self._has_waited_long |= self.behind is not None and now - self._behind_since > self._wait_seconds_max
        behind = None if probe.behind is None else probe.behind.stage
        if behind != self.behind:
            self.behind = behind
            self._behind_since = now
        if has_passed and self._has_waited_long:
            self._has_waited_long = False
            return self.observe(offsets, now, others)
        return has_passed

    def _probe_of(self, stages: Collection[Stage], others: Collection[Stage], offsets: Offsets) -> Probe:
        counts: dict[str, int] = {}
        for group in {stage.group for stage in others}:
            for place in offsets.committed[group]:
                counts[place.topic] = max(place.partition + 1, counts.get(place.topic, 0))
        counts |= {topic: len(partitions) for topic, partitions in offsets.ranges.items()}
        nodes = {replace(stage, outputs=(*stage.outputs, _RESULTS)) for stage in stages}.union(others)
        if self._probe is None or self._probed != (nodes, counts):
            graph = Graph(nodes, past_outputs=[_RESULTS])  # A probe follows only inputs whose order is unknown.
            self._probe = Probe(_READER, graph, counts, awaits_advances=self._awaits_advances)
            self._probed = nodes, counts
        return self._probe


def _lookup(offsets: Offsets, stages: Collection[Stage], others: Collection[Stage], now: float) -> Lookup:
    committed = {group: dict(known) for group, known in offsets.committed.items()}
    for stage in stages:
        committed[stage.group] |= offsets.positions(stage.group, stage.inputs)
    ends = {
        TopicPartition(topic, number): end
        for topic, partitions in offsets.ranges.items()
        for number, (_, end) in partitions.items()
    }
    # A probe visits its reader too, before it repeats a cycle.
    abandoned = {stage.group for stage in (*others, _READER)}
    return Lookup(began_at=now, known_until={}, committed=committed, ends=ends, abandoned=abandoned)


def only_committed(offsets: Mapping[TopicPartition, object]) -> dict[TopicPartition, OffsetAndMetadata]:
    """Return a group's offsets without the errors among them."""
    return {place: offset for place, offset in offsets.items() if isinstance(offset, OffsetAndMetadata)}
