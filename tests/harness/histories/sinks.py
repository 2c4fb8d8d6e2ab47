"""Feeds topics to a sink's tasks in this process: in a random order, with kills, and until they have committed all."""

import re
from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack
from random import Random

from harness.histories.tasks import is_permanent, reject_defect
from harness.histories.topics import Record, Topics
from ottla.client import ProducerRecord, TopicPartition
from ottla.connect.tasks.contexts import owner_of
from ottla.connect.testing import SinkTester
from ottla.services.errors import describe

FUTILE_RESTARTS_MAX = 3
KILLS_MAX = 2
IDLE_ROUNDS_MAX = 8

Attend = Callable[[str, float], None]
"""Follows the advice in a status, and lets some seconds pass."""


class Sink:
    def __init__(
        self, config: Mapping[str, str], topics: Topics, subscribed: Collection[str], rng: Random, task_count: int = 1
    ) -> None:
        self._config = config
        self._topics = topics
        self._ends = topics.ends(subscribed)
        self._rng = rng
        self._task_count = task_count
        self._arrived = Topics(topics.partitions)
        """What a task finds if it reads a topic itself. The source is not far ahead, so a backfill may be running."""
        self._kills_left = rng.randint(0, KILLS_MAX)
        self._committed: dict[TopicPartition, int] = dict.fromkeys(self._ends, 0)

    def consume(self, attend: Attend, batch_sizes: range, place: str) -> str | None:
        """Return None once all is committed, or else the error or the status that restarts do not get past."""
        futile_restarts = 0
        problem = None
        while self._committed != self._ends:
            if futile_restarts == FUTILE_RESTARTS_MAX:
                return problem or ""
            before = dict(self._committed)
            try:
                problem = self._run_tasks(attend, batch_sizes)
            except Exception as error:
                reject_defect(error, place)
                problem = describe(error)
                if is_permanent(error):
                    return problem
            if self._committed == before and problem != "killed":
                futile_restarts += 1
        return None

    @property
    def unfinished_topics(self) -> set[str]:
        return {partition.topic for partition, end in self._ends.items() if self._committed[partition] != end}

    def leave_out(self, topics: Collection[str]) -> None:
        others = "".join(f"(?!{re.escape(topic)}$)" for topic in topics)
        self._config = {**self._config, "topics.regex": others + self._config["topics.regex"]}
        self._ends = {partition: end for partition, end in self._ends.items() if partition.topic not in topics}
        self._committed = {partition: self._committed[partition] for partition in self._ends}

    def move_past_keyless_records(self, topic: str) -> None:
        for record in self._topics.records(topic):
            partition = TopicPartition(topic, record.partition)
            if record.key is None:
                self._committed[partition] = max(self._committed[partition], record.offset + 1)

    def _run_tasks(self, attend: Attend, batch_sizes: range) -> str | None:
        """Run tasks from the committed offsets until they are killed or have got all records. Return their status."""
        with ExitStack() as stack:
            testers = [stack.enter_context(self._tester(task)) for task in range(self._task_count)]
            for batch in self._topics.batches(self._rng, dict(self._committed), batch_sizes):
                self._arrive(batch)
                for task, tester in enumerate(testers):
                    tester.consume([record for record in batch if self._owner(record.topic, record.partition) == task])
                if self._kills_left and self._rng.random() < 0.2:
                    self._kills_left -= 1
                    return "killed"  # The batch is written, but its offsets are not committed.
                if self._rng.random() < 0.7:
                    self._commit(testers)
                if self._rng.random() < 0.2:
                    attend("", 15)
            for _ in range(IDLE_ROUNDS_MAX):
                attend(_status(testers), 61)
                for tester in testers:
                    tester.flush()
                self._commit(testers)
                if self._committed == self._ends:
                    break
            return _status(testers) or None

    def _tester(self, task: int) -> SinkTester:
        offsets = {
            partition: offset for partition, offset in self._committed.items() if self._owner(*partition) == task
        }
        return SinkTester(self._config, offsets=offsets, topics=self._arrived, task=task, task_count=self._task_count)

    def _owner(self, topic: str, partition: int) -> int:
        return owner_of(topic, partition, self._task_count)

    def _commit(self, testers: list[SinkTester]) -> None:
        for tester in testers:
            self._committed |= tester.offsets

    def _arrive(self, batch: list[Record]) -> None:
        """Let the topics grow, in the order in which they were written, until they have a batch."""
        for topic in sorted({record.topic for record in batch}):
            written = self._topics.records(topic)
            places = {(record.partition, record.offset) for record in batch if record.topic == topic}
            end = max(index + 1 for index, record in enumerate(written) if (record.partition, record.offset) in places)
            for record in written[len(self._arrived.records(topic)) : end]:
                self._arrived.append(
                    ProducerRecord(topic, record.value, record.key, record.partition, record.headers, record.timestamp)
                )


def _status(testers: list[SinkTester]) -> str:
    return "; ".join(tester.waiting for tester in testers if tester.waiting)
