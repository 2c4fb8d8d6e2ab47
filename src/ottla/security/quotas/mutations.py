"""The quota for creating and deleting partitions (KIP-599): a token bucket for each client, on the controller.

A bucket may go into debt, so that a topic of any size can be created. The next one then waits until it is repaid.
"""

from collections.abc import Hashable

from msgspec import Struct

from ottla.security.quotas.entities import Quotas, find_limit
from ottla.security.quotas.keys import CONTROLLER_MUTATION_RATE
from ottla.security.quotas.rates import THROTTLE_MS_MAX
from ottla.wire.errors import ErrorCode, KafkaError


class Mutator(Struct, kw_only=True):
    """The client of one request. ``throttle_ms`` is the result for its response.

    ``strict``: the request's version knows THROTTLING_QUOTA_EXCEEDED. Older ones are carried out and then throttled.
    """

    user: str
    client_id: str
    strict: bool
    throttle_ms: int = 0


class _Bucket(Struct):
    tokens: float
    updated_ms: int
    full_at_ms: float


class MutationBuckets:
    """A bucket holds the partitions of ``burst_seconds``."""

    def __init__(self, burst_seconds: int, service_user: str | None = None) -> None:
        self._service_user = service_user
        self._burst_seconds = burst_seconds
        self._buckets: dict[Hashable, _Bucket] = {}
        self._sweep_at_ms = 0

    def charge(self, quotas: Quotas, mutator: Mutator, now_ms: int, partitions: int) -> None:
        """Take tokens for the partitions of one topic. Raises THROTTLING_QUOTA_EXCEEDED."""
        limit = find_limit(
            quotas,
            CONTROLLER_MUTATION_RATE,
            user=mutator.user,
            client_id=mutator.client_id,
            service_user=self._service_user,
        )
        if limit is None:
            return
        if now_ms >= self._sweep_at_ms:
            self._sweep_at_ms = now_ms + self._burst_seconds * 1000
            self._buckets = {scope: bucket for scope, bucket in self._buckets.items() if bucket.full_at_ms > now_ms}
        tokens = burst = limit.value * self._burst_seconds
        if (bucket := self._buckets.get(limit.scope)) is not None and now_ms < bucket.full_at_ms:
            tokens = min(burst, bucket.tokens + limit.value * (now_ms - bucket.updated_ms) / 1000)
        if mutator.strict and tokens < 0:
            mutator.throttle_ms = _repayment_ms(tokens, limit.value)
            raise KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        tokens -= partitions
        self._buckets[limit.scope] = _Bucket(tokens, now_ms, now_ms + (burst - tokens) * 1000 / limit.value)
        if not mutator.strict and tokens < 0:
            mutator.throttle_ms = _repayment_ms(tokens, limit.value)


def _repayment_ms(tokens: float, per_second: float) -> int:
    return round(min(-tokens * 1000 / per_second, THROTTLE_MS_MAX))
