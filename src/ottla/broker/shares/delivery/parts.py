"""The objects that all share partitions of a broker have in common."""

from collections import Counter

from msgspec import Struct, field

from ottla.broker.replicas.fetch import ReadRemote
from ottla.broker.replicas.timeouts import Timeouts
from ottla.broker.shares.delivery.dead_letter_topics import DeadLetterTopics
from ottla.broker.shares.delivery.drop_log import DropLog
from ottla.broker.shares.service import Shares
from ottla.shares.delivery.acknowledgements import AcknowledgeType


class DeliveryCounters(Struct):
    """The counters of the share metrics. They count records, except for the failed writes."""

    acquired: int = 0
    acknowledged: Counter[AcknowledgeType] = field(default_factory=Counter)
    expired_locks: int = 0
    exhausted: int = 0
    dead_letters: int = 0
    failed_dead_letter_writes: int = 0


class DeliveryParts:
    def __init__(self, shares: Shares, dead_letter_topics: DeadLetterTopics) -> None:
        self.dead_letter_topics = dead_letter_topics
        self.shares = shares
        self.node = shares.parts
        self.remote: ReadRemote | None = None if self.node.tiered is None else self.node.tiered.fetches.read
        self.timeouts = Timeouts()
        self.counters = DeliveryCounters()
        self.drop_log = DropLog()

    def lock_time_ms(self) -> int:
        """Return the time for acquisition locks, which a jump of the wall clock must not expire."""
        return int(self.node.clock.monotonic() * 1000)
