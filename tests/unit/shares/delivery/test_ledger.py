"""The ledger of a share partition against a model with one entry for each offset.

The histories have several members, logs with gaps and markers, and writes that are lost, repeated or late.
"""

from collections import Counter
from dataclasses import dataclass
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from harness.share_state import StateModel
from harness.work import lines_at_most
from ottla.config.groups.share import ShareGroupConfig
from ottla.records.batch import CONTROL_FLAG, LENGTH_OVERHEAD, TRANSACTIONAL_FLAG, BatchHeader
from ottla.shares.coordinator.batches import combine
from ottla.shares.coordinator.commands import Initialize, Read
from ottla.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType, read_acknowledgements
from ottla.shares.delivery.batches import BatchCursor
from ottla.shares.delivery.ledger import ShareLedger, Undeliverable
from ottla.shares.delivery.selection import OFFSET_MAX, PENDING_DEAD_LETTERS_MAX, SPAN_MAX, Demand
from ottla.shares.delivery.sessions import SessionEnd
from ottla.shares.state import DeliveryState, ShareState, StateBatch
from ottla.wire.errors import KafkaError
from ottla.wire.messages.share_acknowledge_request import AcknowledgementBatch

AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = DeliveryState
GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType
DEFAULTS = ShareGroupConfig.resolve({}, {})
BATCH_BYTES = 100
MEMBERS = "abc"


def header(first, size, kind="records"):
    attributes = {"marker": CONTROL_FLAG, "aborted": TRANSACTIONAL_FLAG}.get(kind, 0)
    count = 0 if kind == "empty" else size
    return BatchHeader(first, BATCH_BYTES - LENGTH_OVERHEAD, 0, 2, 0, attributes, size - 1, 0, 0, 7, 0, 0, count)


def cursor(headers):
    positioned = ((index * BATCH_BYTES, batch) for index, batch in enumerate(headers))
    return BatchCursor(positioned, len(headers) * BATCH_BYTES, lambda _: True)


def new_ledger(*batches, **settings):
    return ShareLedger(ShareState(state_epoch=1, start_offset=0, batches=batches), 0, replace(DEFAULTS, **settings))


@dataclass
class Offset:
    batch: int | None
    """The index of the batch, if it has a record for the group at this offset."""
    state: DeliveryState = AVAILABLE
    count: int = 0
    member: str = ""
    deadline: int = 0

    @property
    def is_complete(self):
        return self.state in (ACKNOWLEDGED, ARCHIVED)


class History:
    def __init__(self, rng):
        self.rng = rng
        self.now = 0
        self.config = replace(
            DEFAULTS,
            delivery_count_limit=rng.randint(2, 7),
            record_locks_max=rng.choice((10, 40, 2000)),
            dead_letter_topic=rng.choice(("", "dlq.jobs")),
        )
        self.headers = []
        self.offsets = []
        for index in range(25):
            self.offsets += [Offset(None) for _ in range(rng.choice((0, 0, 0, 4)))]
            kind = rng.choice(["records"] * 6 + ["marker", "aborted", "empty"])
            size = rng.randint(1, 9)
            self.headers.append(header(len(self.offsets), size, kind))
            self.offsets += [Offset(index if kind == "records" else None) for _ in range(size)]
        self.coordinator = StateModel()
        self.coordinator.run(Initialize(state_epoch=1, start_offset=0))
        self.late_updates = []
        self.confirmed = set()
        self.leader_epoch = 0
        self.fail_over()

    @property
    def start(self):
        return next((number for number, offset in enumerate(self.offsets) if not offset.is_complete), len(self.offsets))

    def having(self, state):
        return [number for number, offset in enumerate(self.offsets) if offset.state is state]

    def fetch(self):
        rng = self.rng
        demand = Demand(
            member_id=rng.choice(MEMBERS),
            records_max=rng.randint(1, 25),
            batch_size=rng.randint(0, 25),
            is_strict=rng.random() < 0.5,
            share=rng.choice((OFFSET_MAX, rng.randint(1, 25))),
        )
        locks = sum(offset.state in (AVAILABLE, ACQUIRED) for offset in self.offsets[: self.end])
        room = max(0, self.config.record_locks_max - locks)
        candidates = [n for n in self.having(AVAILABLE) if self.offsets[n].batch is not None and (room or n < self.end)]
        selection = self.ledger.acquire(cursor(self.headers), demand, self.now)
        taken = {n: count for first, last, count in selection.acquired for n in range(first, last + 1)}
        assert list(taken) == candidates[: max(1, selection.count)]
        self.check_limits(list(taken), candidates, demand, room)
        for number, count in taken.items():
            offset = self.offsets[number]
            assert number not in self.confirmed
            assert count == offset.count + 1 <= self.config.delivery_count_limit
            assert count < self.config.delivery_count_limit or len(taken) == 1
            deadline = self.now + self.config.lock_duration_ms
            self.offsets[number] = Offset(offset.batch, ACQUIRED, count, demand.member_id, deadline)
            self.end = max(self.end, number + 1)
        if taken:
            assert selection.position == self.offsets[min(taken)].batch * BATCH_BYTES
            assert selection.end_position == (self.offsets[max(taken)].batch + 1) * BATCH_BYTES
        for first, end in selection.skipped:
            self.end = max(self.end, end)
            for offset in self.offsets[first:end]:
                assert offset.batch is None
                offset.state = ARCHIVED

    def check_limits(self, taken, candidates, demand, room):
        """A fetch gets all that its limits allow, and beyond them at most the rest of a batch."""
        old = [number for number in candidates if number < self.end]
        allowed = candidates[: min(demand.records_max, demand.share, len(old) + room)]
        assert len(taken) <= demand.share
        if all(self.offsets[number].count < self.config.delivery_count_limit / 2 for number in allowed):
            assert len(taken) >= len(allowed)
        for number in taken[len(allowed) :]:
            assert not demand.is_strict
            assert self.offsets[number].batch == self.offsets[allowed[-1]].batch

    def acknowledge(self):
        rng, member, start = self.rng, self.rng.choice(MEMBERS), self.start
        held = [number for number in self.having(ACQUIRED) if self.offsets[number].member == member]
        numbers = set(held[rng.choice((0, 0, 2)) : rng.randint(1, 30)])
        if rng.random() < 0.15:
            numbers.add(rng.randrange(self.end + 3))
        kinds = rng.choice(([ACCEPT], [RELEASE], [RELEASE], list(AcknowledgeType)))
        verdicts = {number: rng.choice(kinds) for number in sorted(numbers)}
        batches = []
        for number, kind in verdicts.items():
            if number - 1 not in verdicts:
                batches.append(AcknowledgementBatch(first_offset=number))
            batches[-1].last_offset = number
            batches[-1].acknowledge_types.append(kind)
        acknowledgements = read_acknowledgements(batches, may_renew=True)
        if any(number >= start and number not in held for number in numbers):
            with pytest.raises(KafkaError):
                self.ledger.acknowledge(member, acknowledgements, self.now)
            return
        self.ledger.acknowledge(member, acknowledgements, self.now)
        for number in numbers.intersection(held):
            self.apply(self.offsets[number], verdicts[number])

    def apply(self, offset, kind):
        if kind is RENEW:
            offset.deadline = self.now + self.config.lock_duration_ms
        elif kind is REJECT or (kind is RELEASE and offset.count == self.config.delivery_count_limit):
            offset.state = ARCHIVING if self.config.dead_letter_topic else ARCHIVED
        else:
            offset.state = {ACCEPT: ACKNOWLEDGED, RELEASE: AVAILABLE, GAP: ARCHIVED}[kind]

    def release(self, condition):
        released = [offset for offset in self.offsets if offset.state is ACQUIRED and condition(offset)]
        for offset in released:
            self.apply(offset, RELEASE)
        return len(released)

    def pass_time(self):
        self.now += self.rng.choice((5000, 15_000))
        assert self.ledger.expire_locks(self.now) == self.release(lambda offset: offset.deadline <= self.now)

    def close_session(self):
        member = self.rng.choice(MEMBERS)
        cause = self.rng.choice([SessionEnd.LOST, *SessionEnd])
        for offset in self.offsets:
            if cause is not SessionEnd.LOST and offset.state is ACQUIRED and offset.member == member:
                offset.count -= 1
        # The time stands still, so no clean close counts.
        released = self.ledger.release_member(member, cause, 0)
        assert released == self.release(lambda offset: offset.member == member)

    def write_dead_letters(self):
        for first, end, count, _ in self.ledger.undeliverable():
            self.ledger.archive(first, end)
            for offset in self.offsets[first:end]:
                assert (offset.state, offset.count) == (ARCHIVING, count)
                offset.state = ARCHIVED

    def delete_records(self):
        log_start = min(self.rng.randint(0, self.start + 15), len(self.offsets))
        self.ledger.follow_log_start(log_start)
        self.end = max(self.end, log_start)
        for offset in self.offsets[:log_start]:
            offset.state = ARCHIVED

    def write(self):
        if self.ledger.is_dirty:
            self.coordinator.run(self.ledger.take_update())
        self.confirmed = {number for number, offset in enumerate(self.offsets) if offset.is_complete}
        assert self.coordinator.start_offset == self.start
        assert self.coordinator.complete_count == len(self.confirmed) - self.start
        for number in range(self.start, self.end):
            offset = self.offsets[number]
            count, state = self.coordinator.offsets.get(number, (0, AVAILABLE))
            assert state is (ARCHIVED if offset.is_complete else AVAILABLE)
            assert offset.is_complete or count == offset.count - (offset.state is ACQUIRED)
        assert self.ledger.continues(self.coordinator.run(Read(leader_epoch=self.leader_epoch)))

    def time_out(self):
        self.late_updates.append(self.ledger.take_update())
        self.ledger.mark_unstored()

    def arrive_late(self):
        if self.late_updates:
            self.coordinator.run(self.rng.choice(self.late_updates[-3:]))

    def fail_over(self):
        self.leader_epoch += 1
        state = self.coordinator.run(Read(leader_epoch=self.leader_epoch))
        self.ledger = ShareLedger(state, self.leader_epoch, self.config)
        self.end = max([state.start_offset, *(batch.last_offset + 1 for batch in state.batches)])
        for number, offset in enumerate(self.offsets):
            offset.count, offset.state = self.coordinator.offsets.get(number, (0, AVAILABLE))
            if number < state.start_offset:
                offset.state = ARCHIVED
            elif offset.state is AVAILABLE:
                self.apply(offset, RELEASE)

    def step(self):
        weights = {
            self.fetch: 12,
            self.acknowledge: 14,
            self.pass_time: 3,
            self.write: 4,
            self.write_dead_letters: 2,
            self.time_out: 2,
            self.arrive_late: 2,
            self.close_session: 1,
            self.fail_over: 0.5,
            self.delete_records: 0.5,
        }
        self.rng.choices(list(weights), list(weights.values()))[0]()
        locked = self.having(ACQUIRED)
        assert self.ledger.start_offset == self.start
        assert self.ledger.count(ACQUIRED) == len(locked)
        assert self.ledger.count(ARCHIVING) == len(self.having(ARCHIVING))
        assert self.ledger.next_deadline() == min((self.offsets[number].deadline for number in locked), default=None)


@pytest.mark.parametrize(
    "histories", [pytest.param(25, marks=pytest.mark.slow), pytest.param(1000, marks=pytest.mark.soak)]
)
def test_the_ledger_equals_its_model_and_completes_every_offset(histories):
    for seed in seeds.several(histories):
        history = History(Random(seed))
        for _ in range(20_000):
            history.step()
            if history.start == len(history.offsets):
                break
        else:
            pytest.fail(f"seed {seed} is stuck at offset {history.start}")


@pytest.mark.parametrize("limit", range(2, 11))
def test_records_that_crash_their_consumer_take_no_other_record_with_them(limit):
    poison = set(Random(seeds.seed(limit)).sample(range(200), 3))
    ledger = new_ledger(delivery_count_limit=limit)
    deliveries, accepted = Counter(), set()
    demand = Demand(member_id="a", records_max=500, batch_size=500)
    while acquired := ledger.acquire(cursor([header(0, 100), header(100, 100)]), demand, 0).acquired:
        offsets = {offset for first, last, _ in acquired for offset in range(first, last + 1)}
        deliveries.update(offsets)
        if offsets & poison:
            ledger.release_member("a", SessionEnd.LOST, 0)
        else:
            ledger.acknowledge("a", [Acknowledgement(first, last + 1, ACCEPT) for first, last, _ in acquired], 0)
            accepted |= offsets
    assert accepted == set(range(200)) - poison
    assert {deliveries[offset] for offset in poison} == {limit}


def deliver(ledger: ShareLedger, *batches: BatchHeader, now_ms: int = 0) -> list[tuple[int, int, int]]:
    demand = Demand(member_id="a", records_max=100_000, batch_size=100_000)
    return list(ledger.acquire(cursor(batches), demand, now_ms).acquired)


@pytest.mark.parametrize("held_count", [1, 300])
def test_state_and_work_stay_bounded_while_millions_complete_behind_held_records(held_count: int) -> None:
    rng = Random(seeds.seed())
    ledger = new_ledger()
    stored: tuple[StateBatch, ...] = ()
    size = 20_000
    for first in range(0, 400 * size, size):
        # The first record of a batch may stay locked. The others end in every way, and a marker follows them.
        last = first + size - 2
        second = first + 1 if first < held_count * size else first
        middle = rng.randrange(first + 2, last - 1)
        kinds = [(second, middle, ACCEPT), (middle, last, REJECT), (last, last + 1, RELEASE)]
        with lines_at_most(1500):
            assert deliver(ledger, header(first, size - 1), header(last + 1, 1, "marker")) == [(first, last, 1)]
            ledger.acknowledge("a", [Acknowledgement(*kind) for kind in kinds], 0)
            update = ledger.take_update()
            stored = combine(stored, update.batches, update.start_offset)
        assert deliver(ledger, header(first, size - 1)) == [(last, last, 2)]
        ledger.acknowledge("a", [Acknowledgement(last, last + 1, ACCEPT)], 0)
    update = ledger.take_update()
    stored = combine(stored, update.batches, update.start_offset)
    assert (len(stored), update.delivery_complete_count) == (held_count, 400 * size - held_count)
    assert ledger.continues(ShareState(state_epoch=1, start_offset=0, batches=stored))
    successor = new_ledger(*stored)
    assert (successor.next_offset(), successor.count(AVAILABLE)) == (0, held_count)


def test_the_complete_count_fits_its_field() -> None:
    ledger = new_ledger(StateBatch(1, 2**32, ACKNOWLEDGED, 1))
    assert ledger.take_update().delivery_complete_count == 2**31 - 1


def test_a_response_does_not_have_the_bytes_between_distant_records() -> None:
    ledger = new_ledger(StateBatch(1, SPAN_MAX, ACKNOWLEDGED, 1))
    log = [header(0, 1), header(1, SPAN_MAX), header(SPAN_MAX + 1, 1)]
    assert [deliver(ledger, *log), deliver(ledger, *log)] == [[(0, 0, 1)], [(SPAN_MAX + 1, SPAN_MAX + 1, 1)]]


def test_dead_letters_that_wait_take_no_locks_but_have_a_bound() -> None:
    ledger = new_ledger(dead_letter_topic="dlq.jobs", record_locks_max=100)
    while (first := ledger.next_offset()) is not None:
        deliver(ledger, header(first, 1000))
        ledger.acknowledge("a", [Acknowledgement(first, first + 1000, REJECT)], 0)
    assert ledger.count(ARCHIVING) == PENDING_DEAD_LETTERS_MAX
    ledger.archive(0, 1)
    assert ledger.next_offset() == PENDING_DEAD_LETTERS_MAX


@pytest.mark.parametrize(
    ("cause", "closes", "pause_ms", "is_given_up"),
    [
        pytest.param(SessionEnd.CLOSED, 200, 10, False, id="all workers stop"),
        pytest.param(SessionEnd.CLOSED, 20, 3_600_000, False, id="deployments"),
        pytest.param(SessionEnd.CLOSED, 200, 1000, True, id="a program closes its consumer whenever it fails"),
        pytest.param(SessionEnd.DISMISSED, 200, 60_000, False, id="broker restarts"),
        pytest.param(SessionEnd.LOST, 5, 10, True, id="crashes"),
    ],
)
def test_the_ends_of_sessions_give_up_only_a_record_that_may_have_caused_them(
    cause: SessionEnd, closes: int, pause_ms: int, is_given_up: bool
) -> None:
    ledger = new_ledger()
    for number in range(closes):
        deliver(ledger, header(0, 1))
        ledger.release_member("a", cause, number * pause_ms)
    assert ledger.take_update().losses.offsets == ((0,) if is_given_up else ())


def test_the_dead_letters_that_apache_kafka_left_pending_are_resumed():
    ledger = new_ledger(StateBatch(0, 1, ARCHIVING, 1), StateBatch(4, 4, ARCHIVING, 5), dead_letter_topic="dlq.jobs")
    assert ledger.undeliverable() == [Undeliverable(0, 2, 1, True), Undeliverable(4, 5, 5, False)]
    assert ledger.next_offset() == 2


def test_the_work_does_not_grow_with_the_records_of_a_batch():
    ledger = new_ledger()
    with lines_at_most(500):
        ledger.acquire(cursor([header(0, 1_000_000)]), Demand(member_id="a", records_max=500, batch_size=500), 0)
        ledger.acknowledge("a", [Acknowledgement(1, 1_000_000, ACCEPT)], 0)
        assert ledger.take_update().delivery_complete_count == 999_999
