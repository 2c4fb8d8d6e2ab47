"""Follows reassignments to their end, for `ottla partition`."""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.cli.output.printing import Progress, say, size_text
from ottla.client import Admin, ErrorCode, Reassignment
from ottla.model import TopicPartition
from ottla.operations.partitions import ClusterSnapshot, moves_in_progress, replica_sizes
from ottla.operations.reassignment_plan import Plan

POLL_SECONDS: Final = 0.5
STALLED_SECONDS: Final = 30.0


def sizes_text(picture: ClusterSnapshot, plan: Plan) -> str:
    """Return each broker's bytes before and after a plan: ``1: 12 MiB -> 9 MiB, 2: ...``."""
    before: Counter[int] = Counter()
    after: Counter[int] = Counter()
    for partition, placed in picture.partitions.items():
        before.update(dict.fromkeys(placed.replicas, placed.size))
        after.update(dict.fromkeys(plan.get(partition, placed.replicas), placed.size))
    brokers = sorted({*before, *after})
    return ", ".join(f"{broker}: {size_text(before[broker])} -> {size_text(after[broker])}" for broker in brokers)


async def follow(admin: Admin, partitions: Iterable[TopicPartition]) -> None:
    """Show the progress of moves until they have ended. Then let the preferred replicas lead."""
    watched = set(partitions)
    copied = _CopyProgress()
    progress: Progress | None = None
    done, left, changed_at = 0, len(watched), time.monotonic()
    try:
        while moves := {
            partition: move for partition, move in (await moves_in_progress(admin)).items() if partition in watched
        }:
            before, done = done, await copied.update(admin, moves)
            if progress is None:
                progress = Progress("moved", unit="partition", total=max(copied.total, 1))
            progress.add(left - len(moves), done - before, done - before)
            if done != before or left != len(moves):
                changed_at = time.monotonic()
            elif time.monotonic() - changed_at > STALLED_SECONDS:
                changed_at = float("inf")
                waits_for = ", ".join(map(str, sorted({broker for move in moves.values() for broker in move.adding})))
                say(f"no progress for {STALLED_SECONDS:.0f} s. Check that these brokers are running: {waits_for}")
                say("`ottla partition cancel` cancels the reassignment")
            left = len(moves)
            await asyncio.sleep(POLL_SECONDS)
    finally:
        if progress is not None:
            progress.end()
    await prefer(admin, watched)


async def not_moved(admin: Admin, plan: Plan) -> list[TopicPartition]:
    """Return the partitions that are not where the plan puts them, because their moves were refused or cancelled.

    A broker hears of the end of a move, and of the new leader, a little later than the controller.
    """
    differing: list[TopicPartition] = []
    for _ in range(20):
        now = {
            TopicPartition(topic.name, partition.partition): partition
            for topic in await admin.list_topics(internal=True)
            for partition in topic.partitions.values()
        }
        differing = [
            partition
            for partition, replicas in plan.items()
            if partition not in now or now[partition].replicas != replicas
        ]
        if not differing and all(now[partition].leader == replicas[0] for partition, replicas in plan.items()):
            break
        await asyncio.sleep(0.1)
    return differing


async def prefer(admin: Admin, partitions: Iterable[TopicPartition]) -> None:
    """Elect the preferred leaders of these partitions, where others lead."""
    outcomes = await admin.elect_leaders(sorted(partitions))
    expected = (ErrorCode.ELECTION_NOT_NEEDED, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    for partition, error in outcomes.items():
        if error is not None and error.code not in expected:
            say(f"{partition} keeps its leader: {error}")


class _CopyProgress:
    """Counts the bytes that new replicas have copied, and those that they will have copied in the end."""

    def __init__(self) -> None:
        self._wanted: dict[TopicPartition, int] = {}

    @property
    def total(self) -> int:
        return sum(self._wanted.values())

    async def update(self, admin: Admin, moves: Mapping[TopicPartition, Reassignment]) -> int:
        """Return the bytes copied so far. Moves that have ended count in full."""
        sizes = await replica_sizes(admin, sorted(moves))
        missing = 0
        for partition, move in moves.items():
            largest = max((sizes.get((partition, replica), 0) for replica in move.replicas), default=0)
            self._wanted[partition] = wanted = largest * len(move.adding)
            missing += wanted - sum(sizes.get((partition, replica), 0) for replica in move.adding)
        return self.total - missing
