"""The invariants of the ledger under generated histories, and the outcomes that a commit reports."""

from __future__ import annotations

import random

import pytest

from harness import seeds
from ottla.client import AcknowledgementError, ErrorCode, KafkaError
from ottla.client._share import outcomes
from ottla.client._share.ledger import Ack, AckRange, AckType, Ledger, Lock, TopicIdPartition
from ottla.model import Uuid

PARTITIONS = [TopicIdPartition(Uuid.ZERO, "t", number) for number in range(2)]
REFUSAL = KafkaError(ErrorCode.INVALID_RECORD_STATE)


class History:
    """A program and a broker around a ledger."""

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)
        self.now = 0.0
        self.reported: list[Ack] = []
        self.ledger = Ledger(0, self.reported.extend)
        self.at_broker: dict[tuple[TopicIdPartition, int], Lock] = {}
        self.handed_out: list[Lock] = []
        self.given: dict[Lock, AckType] = {}
        self.applied: set[Lock] = set()

    def deliver(self) -> None:
        key = (self.dice.choice(PARTITIONS), self.dice.randrange(12))
        self.at_broker[key] = self.ledger.acquire(*key, self.now)
        self.handed_out.append(self.at_broker[key])

    def acknowledge(self) -> None:
        if self.handed_out:
            lock = self.dice.choice(self.handed_out)
            type_ = AckType(self.dice.randint(1, 4))
            self.ledger.acknowledge(lock, type_)
            if type_ is not AckType.RENEW:
                self.handed_out.remove(lock)
                self.given[lock] = type_

    def wait(self) -> None:
        self.now += self.dice.choice([5, 31])
        self.ledger.renew_older_than(7, self.now)

    def request(self) -> None:
        request = self.dice.choice([self.ledger.take_final, self.ledger.take_renewals])(self.now)
        self.acknowledge()
        if self.dice.random() < 0.05:
            self.at_broker.clear()
            self.ledger.lose_all(REFUSAL)
            return
        for partition, ranges in request.items():
            sent = [(offset, type_) for first, last, type_ in ranges for offset in range(first, last + 1)]
            assert sent == sorted(dict(sent).items())
            locks = {self.at_broker[partition, offset]: type_ for offset, type_ in sent}
            ((expired, renews),) = {(self.now - lock.locked_at >= 30, locks[lock] is AckType.RENEW) for lock in locks}
            if not renews:
                assert locks.items() <= self.given.items()
            if not renews and not expired:
                self.applied.update(self.at_broker.pop((partition, lock.offset)) for lock in locks)
            self.ledger.answered(partition, REFUSAL if expired else None, self.now)


@pytest.mark.parametrize("seed", seeds.several(20))
def test_each_acknowledgement_is_reported_once_and_confirmed_only_if_applied(seed: int) -> None:
    history = History(seed)
    steps = [history.deliver, history.acknowledge, history.request, history.wait]
    for step in history.dice.choices(steps, [8, 8, 3, 1], k=500):
        step()
    while history.handed_out or history.ledger.has_unsent:
        history.request()
    final = [ack for ack in history.reported if ack.type is not AckType.RENEW]
    assert len(final) == len(history.given)
    assert {ack.lock: ack.type for ack in final} == history.given
    assert {ack.lock for ack in final if ack.error is None} == history.applied != set()
    assert not history.ledger.holds_locks


def test_adjacent_offsets_share_a_range_and_gaps_take_their_place() -> None:
    ledger = Ledger(0, lambda _: None)
    ledger.skip(PARTITIONS[0], [AckRange(2, 5, AckType.GAP)])
    for offset in (8, 1, 6, 0):
        ledger.acknowledge(ledger.acquire(PARTITIONS[0], offset, 0), AckType.ACCEPT)
    assert ledger.take_final(0) == {PARTITIONS[0]: [(0, 1, 1), (2, 5, 0), (6, 6, 1), (8, 8, 1)]}


def test_neither_successes_nor_another_commit_hide_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outcomes, "OUTCOMES_MAX", 2)
    kept = outcomes.Outcomes("g")
    failed, *others = (Ack(Lock(0, PARTITIONS[0], offset, 0), AckType.ACCEPT) for offset in range(5))
    failed.error = REFUSAL
    kept.record([failed])
    kept.record(others)
    with pytest.raises(AcknowledgementError) as raised:
        kept.take([])
    assert raised.value.failed == {PARTITIONS[0].by_name: {0: REFUSAL}}
    assert raised.value.confirmed == {PARTITIONS[0].by_name: [3, 4]}
    with pytest.raises(AcknowledgementError):
        kept.take([failed])
    assert kept.take([]) == {}
