"""Finds the jobs that cannot continue from the moment, and all that has to go back to the earlier point with them.

A *job* is a group that commits its offsets in transactions, or that has repartition or changelog topics: a streams
application or a SQL query. Its offsets, its state and its output must be of one time. If the backup lacks a part of
them, all are restored as of the earlier restore point. The job's input stays at the moment, so the job catches up.

    orders -> [job A] -> A-repartition (trimmed) -> [job A] -> totals -> [job B] -> alerts

Here ``totals``, ``alerts`` and the offsets of both jobs go back, and ``orders`` and all other topics do not.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from collections.abc import Set as AbstractSet
from typing import Final

from msgspec import Struct

from ottla.backup.cut.survey import Survey
from ottla.model.internal_topics import application_stem
from ottla.records.batch import NO_PRODUCER_ID

_CONNECT_OFFSETS: Final = re.compile(r".*connect.*offsets?")
"""Source connectors that write exactly once are jobs too, which have their offsets in such a topic."""


class Job(Struct, kw_only=True):
    """``group`` is None for a transactional producer that commits no offsets."""

    group: str | None
    producers: set[int]
    internal_topics: set[str] = set()
    outputs: set[str] = set()


class Rollback(Struct, kw_only=True):
    topics: set[str] = set()
    groups: set[str] = set()
    shared_topics: set[str] = set()
    """The outputs that stay at the moment, because nothing would write the records of their other producers again."""


class Jobs:
    def __init__(self, survey: Survey, topics: Iterable[str]) -> None:
        self._survey = survey
        self._writers: dict[str, set[int]] = defaultdict(set)
        self._earlier_writers: dict[str, set[int]] = defaultdict(set)
        self._earlier_transactions: dict[str, set[int]] = defaultdict(set)
        self._outputs: dict[int, set[str]] = defaultdict(set)
        for partition, found in survey.partitions.items():
            self._writers[partition.topic] |= found.writers - {NO_PRODUCER_ID}
            self._earlier_writers[partition.topic] |= found.earlier_writers
            self._earlier_transactions[partition.topic] |= found.earlier_transactions
            for producer_id in found.writers:
                self._outputs[producer_id].add(partition.topic)
        internal: dict[str, set[str]] = defaultdict(set)
        for topic in topics:
            if (owner := _owner_of(topic, survey.groups)) is not None:
                internal[owner].add(topic)
        self.needed_topics: set[str] = set()
        """The topics of the jobs of the moment, also those that they have used only later."""
        self.later_topics: set[str] = set()
        """The repartition and changelog topics of the jobs that began after the moment."""
        self._jobs: list[Job] = []
        compacted = survey.compacted_coordinators()
        for name, group in survey.groups.items():
            if not group.existed and group.coordinator not in compacted:
                self.later_topics |= internal[name]
            elif group.producers or internal[name]:
                job = self._job(name, group.producers, internal[name])
                self._jobs.append(job)
                self.needed_topics |= job.internal_topics | job.outputs | group.inputs

    def rollback(
        self, lost_topics: AbstractSet[str], lost_coordinators: AbstractSet[int], undecided: AbstractSet[int]
    ) -> Rollback:
        """Return what goes back, given the topics and the partitions of ``__consumer_offsets`` that lack records.

        ``undecided`` are producers whose transactions cannot be told apart at the moment.
        """
        rollback = Rollback()
        waiting = [job for job in self._jobs if self._is_broken(job, lost_topics, lost_coordinators)]
        for producer_id in undecided:
            waiting += self._jobs_of(producer_id)
            rollback.topics |= self._outputs[producer_id]
        for partition, found in self._survey.partitions.items():
            if partition.topic in lost_topics and found.transactions and _CONNECT_OFFSETS.fullmatch(partition.topic):
                waiting += [job for producer_id in found.transactions for job in self._jobs_of(producer_id)]
                rollback.topics.add(partition.topic)
        producers: set[int] = set()
        outputs: set[str] = set()
        while waiting:
            for job in waiting:
                producers |= job.producers
                outputs |= job.outputs
                rollback.topics |= job.internal_topics
                if job.group is not None:
                    rollback.groups.add(job.group)
            rollback.topics |= {topic for topic in outputs if self._earlier_writers[topic] <= producers}
            waiting = self._dependants(rollback, producers)
        rollback.shared_topics = outputs - rollback.topics
        return rollback

    def _job(self, group: str | None, producers: AbstractSet[int], internal_topics: set[str]) -> Job:
        producers = {*producers, *(writer for topic in internal_topics for writer in self._writers[topic])}
        outputs = {topic for producer_id in producers for topic in self._outputs[producer_id]}
        return Job(group=group, producers=producers, internal_topics=internal_topics, outputs=outputs)

    def _is_broken(self, job: Job, lost_topics: AbstractSet[str], lost_coordinators: AbstractSet[int]) -> bool:
        assert job.group is not None
        if self._survey.groups[job.group].coordinator in lost_coordinators:
            return True
        # Without state of its own, a job goes back for its output only if no intact topic has to go with it.
        if job.internal_topics:
            return not lost_topics.isdisjoint(job.internal_topics | job.outputs)
        return bool(job.outputs) and job.outputs <= lost_topics

    def _dependants(self, rollback: Rollback, producers: AbstractSet[int]) -> list[Job]:
        """Return the further jobs that have read the topics, or whose transactions a rollback of them would split."""
        jobs = [
            job
            for job in self._jobs
            if job.group is not None
            and job.group not in rollback.groups
            and not (
                rollback.topics.isdisjoint(self._survey.groups[job.group].inputs)
                and producers.isdisjoint(job.producers)
            )
        ]
        writers = {writer for topic in rollback.topics for writer in self._earlier_transactions[topic]}
        return jobs + [job for writer in writers - producers for job in self._jobs_of(writer)]

    def _jobs_of(self, producer_id: int) -> list[Job]:
        return [job for job in self._jobs if producer_id in job.producers] or [self._job(None, {producer_id}, set())]


def _owner_of(topic: str, groups: Collection[str]) -> str | None:
    """Return the group with the longest name that begins the name of a repartition or changelog topic."""
    prefix = application_stem(topic) or ""
    while prefix := prefix.rpartition("-")[0]:
        if prefix in groups:
            return prefix
    return None
