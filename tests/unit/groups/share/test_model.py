"""Random histories of a share group, against a plain model of its clients and of the share coordinator."""

from contextlib import suppress
from random import Random

import pytest

from harness import seeds
from harness.share_shard import GROUP, ShareShard
from ottla.groups.share.assignor import partitions_of
from ottla.groups.share.commands import PartitionId
from ottla.wire.errors import ErrorCode, KafkaError

TOPICS = ("t", "u", "v")
REJOIN = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)
SESSION_MS = 45_000


@pytest.mark.parametrize("seed", seeds.several(12))
def test_a_random_history(seed):
    model = Model(Random(seed))
    for _ in range(6):
        for _ in range(40):
            model.step()
        model.check_replay()
        model.check_convergence()
    model.check_deletion()


class Client:
    def __init__(self, topics):
        self.topics = topics
        self.has_sent_topics = False
        self.epoch = 0
        self.assigned = set()


class Model:
    def __init__(self, random):
        self.random = random
        self.bench = ShareShard()
        self.clients = {}
        self.change = None
        self.stored = {}
        """The state epoch of each partition in the share coordinator."""
        self.consumed = set()
        """The partitions that a client was given. Only an administrator may discard their state."""

    @property
    def state(self):
        return self.bench.shard.share.state

    def step(self):
        weights = {
            self.subscribe: 4,
            self.any_heartbeat: 12,
            self.leave: 1,
            self.grow_topic: 3,
            self.delete_topic: 1,
            self.complete_change: 6,
            self.administer: 2,
            self.fail_over: 1,
            self.wait: 3,
        }
        [action] = self.random.choices(list(weights), list(weights.values()))
        self.bench.append_fails = self.random.random() < 0.1
        with suppress(KafkaError):
            action()
        self.bench.append_fails = False
        if self.change is None:
            self.state.abandon(GROUP, self.bench.now_ms)

    def subscribe(self):
        topics = tuple(self.random.sample(TOPICS, self.random.randint(1, 3)))
        client = self.clients.setdefault(self.random.choice("abcde"), Client(topics))
        client.topics = topics
        client.has_sent_topics = False

    def any_heartbeat(self):
        if self.clients:
            self.heartbeat(self.random.choice(list(self.clients)), is_lost=self.random.random() < 0.2)

    def heartbeat(self, name, *, is_lost=False):
        client = self.clients[name]
        try:
            result = self.bench.heartbeat(name, client.epoch, None if client.has_sent_topics else client.topics)
        except KafkaError as error:
            if error.code not in REJOIN:
                raise
            self.clients[name] = Client(client.topics)
            return
        # After a failed request, a member sends all fields again (KIP-848).
        client.has_sent_topics = not is_lost
        if not is_lost:
            client.epoch = result.member_epoch
            if result.assignment is not None:
                client.assigned = set(partitions_of(result.assignment))
                assert client.assigned <= self.stored.keys() & self.partitions(client.topics)
                assert self.change is None or client.assigned.isdisjoint(self.change.start_offsets)
                self.consumed |= client.assigned
            assert client.assigned == set(partitions_of(self.bench.shard.share.groups[GROUP].current[name].assigned))
        if result.needs_initialization:
            assert self.change is None
            self.change = self.bench.carry_out(self.state.begin_initialization(GROUP, self.bench.now_ms))
            assert self.consumed.isdisjoint(self.change.start_offsets)

    def leave(self):
        if self.clients:
            self.bench.heartbeat(self.clients.popitem()[0], -1)

    def grow_topic(self):
        name = self.random.choice(TOPICS)
        self.bench.put_topic(name, len(self.partitions([name])) + self.random.randint(1, 2))

    def delete_topic(self):
        self.bench.delete_topic(self.random.choice(TOPICS))

    def administer(self):
        if self.change is not None:
            return
        self.clients.clear()
        self.bench.wait(SESSION_MS)
        chosen = sorted(self.partitions([self.random.choice(TOPICS)]))[:2]
        if self.random.random() < 0.5:
            decision = self.state.begin_reset(GROUP, dict.fromkeys(chosen, 7), self.bench.now_ms)
        else:
            decision = self.state.begin_deletion(GROUP, {topic_id for topic_id, _ in chosen}, self.bench.now_ms)
        self.change = self.bench.carry_out(decision)
        self.consumed -= set(partitions_of(self.change.deleted))

    def complete_change(self, failure_rate=0.2):
        change = self.change
        if change is not None:
            failed = self.send_change(failure_rate)
            self.bench.carry_out(self.state.finish(change, failed, self.bench.now_ms))

    def send_change(self, failure_rate):
        change, self.change = self.change, None
        failed = set()
        for partition in [*change.start_offsets, *partitions_of(change.deleted)]:
            if self.random.random() < failure_rate:
                failed.add(partition.topic_id)
            elif change.deleted:
                self.stored.pop(partition, None)
            else:
                assert change.state_epoch > self.stored.get(partition, 0)
                self.stored[partition] = change.state_epoch
        return failed

    def fail_over(self):
        if self.change is not None:
            self.send_change(0.5)
        self.bench.shard = self.bench.replay(self.bench.log)

    def wait(self):
        self.bench.wait(self.random.choice((100, 1_000, 30_000)))

    def partitions(self, names):
        topics = filter(None, map(self.bench.topics.named, names))
        return {PartitionId(topic.topic_id, index) for topic in topics for index in range(topic.partitions)}

    def check_replay(self):
        log = self.bench.log
        last = {key: offset for offset, (key, _) in enumerate(log)}
        compacted = [log[offset] for offset in sorted(last.values())]
        assert stored_fields(self.bench.replay(log)) == stored_fields(self.bench.shard)
        assert stored_fields(self.bench.replay(compacted)) == stored_fields(self.bench.shard)

    def check_convergence(self):
        """Without faults, the live clients get all subscribed partitions, and heartbeats stop writing records."""
        for _ in range(8):
            written = len(self.bench.log)
            self.bench.wait(SESSION_MS // 3)
            self.complete_change(failure_rate=0)
            for name in self.clients:
                self.heartbeat(name)
        assert len(self.bench.log) == written
        clients = self.clients.values()
        assigned = {partition for client in clients for partition in client.assigned}
        assert assigned == self.partitions({name for client in clients for name in client.topics})
        assert all(client.assigned for client in clients if self.partitions(client.topics))

    def check_deletion(self):
        self.bench.wait(SESSION_MS)
        self.change = self.bench.carry_out(self.state.begin_deletion(GROUP, None, self.bench.now_ms))
        self.complete_change(failure_rate=0)
        assert self.bench.carry_out(self.bench.shard.delete_groups([GROUP])) == [(GROUP, ErrorCode.NONE)]
        assert not any(dict(self.bench.log).values())
        assert self.partitions(TOPICS).isdisjoint(self.stored)


def stored_fields(shard):
    not_stored = dict.fromkeys(("is_settled", "initialize_after_ms", "awaited_topics"))
    return [vars(group) | not_stored for group in shard.share.groups.values()]
