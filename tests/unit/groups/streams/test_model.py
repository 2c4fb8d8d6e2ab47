"""Random histories of a streams group. The checks use the tasks that the threads run, not the coordinator's indexes."""

from collections import Counter
from contextlib import suppress
from itertools import count
from random import Random

import pytest

from harness import seeds
from harness.streams_group_model import Coordinator, Thread, random_topology
from ottla.groups.streams.tasks import Task
from ottla.groups.streams.topology import input_topics
from ottla.wire.errors import ErrorCode, KafkaError

REJOIN = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.UNRELEASED_INSTANCE_ID,
)


@pytest.mark.parametrize(
    "seed", [*seeds.several(20), *(pytest.param(seeds.seed(n), marks=pytest.mark.soak) for n in range(20, 600))]
)
def test_a_group_is_always_safe_and_converges(seed):
    History(seed).run()


class History:
    def __init__(self, seed):
        self.random = random = Random(seed)
        sources = {f"in-{number}": random.randint(1, 6) for number in range(3)}
        self.topology = random_topology(random, list(sources), "app", size=random.randint(1, 4))
        self.standbys = random.randint(0, 2)
        self.coordinator = Coordinator(sources, {"group.streams.num.standby.replicas": str(self.standbys)})
        self.threads = []
        self.numbers = count()

    def run(self):
        weights = {self.beat: 50, self.revoke: 20, self.wait: 12, self.start: 4, self.stop: 4, self.reload: 2}
        for step in self.random.choices(list(weights), list(weights.values()), k=300):
            self.coordinator.is_log_failing = self.random.random() < 0.05
            step()
            if not self.threads:
                self.start()
            self.check_safety()
        self.coordinator.is_log_failing = False
        # Long enough for the sessions of dead threads to end.
        for _ in range(18):
            self.coordinator.wait(5_000)
            for thread in self.threads:
                self.send(thread)
                thread.revoke()
                self.check_safety()
        self.check_result()

    def start(self, instance_id=None):
        number = next(self.numbers)
        instance_id = instance_id or self.random.choice([None, f"instance-{number}"])
        process_id = f"process-{self.random.randrange(4)}"
        self.threads.append(Thread(self.coordinator, self.topology, f"member-{number}", process_id, instance_id))

    def stop(self):
        for thread in self.pick():
            self.threads.remove(thread)
            if self.random.random() < 0.8:
                with suppress(KafkaError):
                    thread.leave()
            if thread.instance_id is not None:
                self.start(thread.instance_id)

    def beat(self):
        for thread in self.pick():
            self.send(thread, loses_response=self.random.random() < 0.15)

    def send(self, thread, **options):
        try:
            thread.heartbeat(**options)
        except KafkaError as error:
            if error.code not in REJOIN:
                raise
            thread.abandon_tasks()

    def revoke(self):
        for thread in self.pick():
            thread.revoke()

    def wait(self):
        self.coordinator.wait(self.random.choice([100, 1_000, 1_000, 3_000, 15_000]))

    def reload(self):
        if self.coordinator.log:
            before = self.stored_state()
            self.coordinator.compact(self.random.randint(0, len(self.coordinator.log)))
            self.coordinator.reload()
            assert self.stored_state() == before

    def pick(self):
        return self.random.sample(self.threads, min(1, len(self.threads)))

    def stored_state(self):
        group = self.coordinator.described()
        return group.state, group.epoch, group.assignment_epoch, group.topology, self.coordinator.members()

    def inputs(self, task):
        [subtopology] = (found for found in self.topology.subtopologies if found.subtopology_id == task.subtopology_id)
        return input_topics(subtopology)

    def check_safety(self):
        """A thread that the group has removed may still run its tasks, but cannot commit for them."""
        members = self.coordinator.members()
        active = Counter()
        copies = Counter()
        for thread in self.threads:
            if thread.member_id in members:
                active.update(thread.running.active)
                copies.update((thread.process_id, task) for task in thread.running.all)
            if thread.running.active and self.random.random() < 0.2:
                task = self.random.choice(sorted(thread.running.active))
                is_accepted = self.coordinator.commit(thread, self.inputs(task)[0], task.partition)
                assert is_accepted == (thread.member_id in members)
        assert set(active.values()) <= {1}
        assert set(copies.values()) <= {1}

    def check_result(self):
        assert self.coordinator.described().state == "Stable"
        named = self.coordinator.topics.named
        replicas = min(self.standbys, len({thread.process_id for thread in self.threads}) - 1)
        active = Counter()
        standby = Counter()
        for subtopology in self.topology.subtopologies:
            for partition in range(max(named(name).partitions for name in input_topics(subtopology))):
                active[Task(subtopology.subtopology_id, partition)] = 1
                if subtopology.state_changelog_topics:
                    standby[Task(subtopology.subtopology_id, partition)] = replicas
        assert Counter(task for thread in self.threads for task in thread.running.active) == active
        assert Counter(task for thread in self.threads for task in thread.running.standby) == standby
        loads = [len(thread.running.active) for thread in self.threads]
        assert max(loads) - min(loads) <= 1
        routes = sorted(
            (thread.process_id, topic, task.partition)
            for thread in self.threads
            for task in thread.running.active
            for topic in self.inputs(task)
            if task.partition < named(topic).partitions
        )
        for thread in self.threads:
            assert len(thread.endpoints) == len(self.threads)
            assert routes == sorted(
                (entry.endpoint.host, topic, partition)
                for entry in thread.endpoints
                for topic, partitions in entry.active.items()
                for partition in partitions
            )
