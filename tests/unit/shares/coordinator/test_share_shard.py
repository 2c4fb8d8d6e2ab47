"""The share coordinator's machine equals a plain model, also when it is loaded from a pruned log."""

from random import Random

import pytest

from harness import seeds
from harness.share_state import StateModel
from ottla.model import Uuid
from ottla.shares.coordinator.commands import Initialize
from ottla.shares.coordinator.records import decode_record, encode_record
from ottla.shares.coordinator.shard import ShareShard
from ottla.shares.state import SharePartitionKey, StateUpdate
from ottla.wire.errors import KafkaError

KEYS = [SharePartitionKey(group, Uuid.ONE, partition) for group in ("a", "b:c") for partition in range(2)]


class LoggedShard:
    def __init__(self, updates_per_snapshot):
        self.updates_per_snapshot = updates_per_snapshot
        self.log = []
        self.existing = set(KEYS)
        self.load(0)

    def load(self, start):
        self.shard = ShareShard(updates_per_snapshot=self.updates_per_snapshot, exists=self.existing.__contains__)
        for offset, stored in enumerate(self.log[start:], start):
            self.shard.apply(decode_record(*stored), offset)
        self.write(self.shard.on_loaded(0))

    def write(self, decision):
        for record in decision.records:
            self.shard.apply(record, len(self.log))
            self.log.append(encode_record(record))
        return decision.response

    def run(self, key, command, now_ms=0):
        try:
            return self.write(self.shard.decide(key, command, now_ms))
        except KafkaError as error:
            return error.code

    def needed_records(self):
        return len(self.log) - self.shard.first_needed_offset()


@pytest.mark.parametrize("seed", seeds.several(12))
def test_the_shard_equals_its_model(seed):
    rng = Random(seed)
    logged = LoggedShard(rng.choice((0, 3, 10, 500)))
    models = {key: StateModel() for key in KEYS}
    for now_ms in range(400):
        key = rng.choice(KEYS)
        command = models[key].random_command(rng)
        assert logged.run(key, command, now_ms) == models[key].run(command), command
        if rng.random() < 0.05:
            logged.write(logged.shard.snapshot_cold(20, now_ms))
        if rng.random() < 0.05:
            # After a crash, the log can start anywhere before the offset to which it was pruned.
            logged.load(max(0, logged.shard.first_needed_offset() - rng.choice((0, 0, 1, 7))))
            for key, model in models.items():
                for command in model.inspections():
                    assert logged.run(key, command) == model.run(command)


def busy_shard(keys, created_ms=0):
    logged = LoggedShard(updates_per_snapshot=10)
    for key in keys:
        logged.run(key, Initialize(state_epoch=1, start_offset=0), created_ms)
    for offset in range(100):
        logged.run(keys[0], StateUpdate(state_epoch=1, leader_epoch=0, start_offset=offset, delivery_complete_count=0))
    return logged


def test_a_busy_key_needs_only_its_latest_records():
    assert busy_shard(KEYS[:1]).needed_records() <= 11


@pytest.mark.parametrize("created_ms", [0, 10**15], ids=["past", "future"])
def test_idle_keys_do_not_pin_the_log_and_an_idle_log_does_not_grow(created_ms):
    logged = busy_shard(KEYS, created_ms)
    assert logged.needed_records() > 100
    logged.write(logged.shard.snapshot_cold(1000, 1000))
    assert logged.needed_records() == len(KEYS)
    assert logged.shard.snapshot_cold(1000, 9000).records == ()


def test_a_load_drops_the_state_of_topics_that_were_deleted_meanwhile():
    logged = busy_shard(KEYS)
    logged.existing.clear()
    logged.load(0)
    assert logged.needed_records() == 0
