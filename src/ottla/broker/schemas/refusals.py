"""Counts and logs the batches that schema validation refuses. Most clients show their users only the error code."""

from typing import Final

from msgspec import Struct

from ottla.broker.schemas.errors import Undecided
from ottla.broker.server.request_context import RequestContext
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.metrics import Exposition, labels
from ottla.wire.errors import KafkaError

log = get_logger(__name__)

LOG_INTERVAL_SECONDS: Final = 10.0


class _Counts(Struct):
    invalid: int = 0
    undecided: int = 0
    silent_until: float = 0.0


class Refusals:
    """By topic."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._topics: dict[str, _Counts] = {}

    def add_topic(self, topic: str) -> None:
        """Report zeros for a topic, without which ``rate`` would miss its first refusals."""
        self._topics.setdefault(topic, _Counts())

    def remove_topic(self, topic: str) -> None:
        self._topics.pop(topic, None)

    def record(self, topic: str, context: RequestContext, error: KafkaError) -> None:
        counts = self._topics.setdefault(topic, _Counts())
        if isinstance(error, Undecided):
            counts.undecided += 1
        else:
            counts.invalid += 1
        now = self._clock.monotonic()
        if now >= counts.silent_until:
            counts.silent_until = now + LOG_INTERVAL_SECONDS
            # The details after the colon may quote the record.
            reason = (error.message or "").partition(": ")[0]
            log.warning("batch refused", topic=topic, client=context.client_id, user=context.principal, reason=reason)

    def add_metrics(self, exposition: Exposition) -> None:
        refused = exposition.counter(
            "ottla_schema_validation_refused_batches_total", "Batches that were invalid, or got a retriable error."
        )
        for topic, counts in self._topics.items():
            refused.add(counts.invalid, labels(topic=topic, reason="invalid"))
            refused.add(counts.undecided, labels(topic=topic, reason="undecided"))
