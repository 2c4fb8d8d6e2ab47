"""The wait of produced batches for their write and their acknowledgement, and the responses that depend on it.

The batches that share a write, ``acks`` and a timeout share one ``Acknowledgement``: one entry in the purgatory, one
timeout and one update of the metrics. It ends in the turn of its write if the batches need no flush and no follower.

``acknowledgement.pxd`` has the types with which this module is compiled.
"""

from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.partition_protocols import Acknowledging
from ottla.broker.replicas.timeouts import Timeouts
from ottla.net.deferred import Deferred
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse


class PendingResponse:
    """The response to one Produce request. ``complete`` is set to it when none of its batches waits any more."""

    __slots__ = ("complete", "response", "waiting")

    def __init__(self, response: ProduceResponse) -> None:
        self.response = response
        self.complete: Deferred[ProduceResponse] = Deferred()
        self.waiting = 0

    def end_wait(self) -> None:
        """Count that one batch has its final result."""
        self.waiting -= 1
        if not self.waiting:
            self.complete.set(self.response)

    def fail(self, error: Exception) -> None:
        """End the request with an error that is not one of Kafka's. The batch keeps waiting, so nothing is set."""
        if not self.complete.is_over:
            self.complete.fail(error)


class Acknowledgement:
    """Batches of one partition that are acknowledged together. ``add`` them, and call ``on_written`` once."""

    __slots__ = (
        "_acks",
        "_batches",
        "_bytes",
        "_counters",
        "_error",
        "_is_over",
        "_last_offset",
        "_partition",
        "_records",
        "_results",
        "_timeout_ms",
        "_timeouts",
    )

    def __init__(
        self, partition: Acknowledging, acks: int, timeout_ms: int, timeouts: Timeouts, counters: BrokerCounters
    ) -> None:
        self._partition = partition
        self._acks = acks
        self._timeout_ms = timeout_ms
        self._timeouts = timeouts
        self._counters = counters
        self._results: list[tuple[PendingResponse, PartitionProduceResponse]] = []
        self._last_offset = -1
        self._batches = self._records = self._bytes = 0
        self._is_over = False
        self._error: Exception | None = None

    def is_shared_by(self, acks: int, timeout_ms: int) -> bool:
        """Return True if a new batch with these settings may join. Duplicates and conflicts wait by themselves."""
        return self._batches > 0 and acks == self._acks and timeout_ms == self._timeout_ms

    def add(self, pending: PendingResponse, result: PartitionProduceResponse, last_offset: int) -> None:
        """Let ``pending`` wait for the records up to ``last_offset``. An error is recorded in ``result``."""
        pending.waiting += 1
        self._results.append((pending, result))
        self._last_offset = last_offset

    def count(self, records: int, size: int) -> None:
        """Count a new batch for the metrics, which get it with the outcome of its write."""
        self._batches += 1
        self._records += records
        self._bytes += size

    def on_written(self, error: Exception | None) -> None:
        topic = self._partition.topic_partition.topic
        if error is not None:
            self._counters.record_failed_produce(topic, self._batches)
            self._resolve(error)
            return
        self._counters.record_produce(topic, self._records, self._bytes, self._batches)
        if self._partition.on_acknowledged(self._last_offset, self._on_acknowledged, self._acks):
            self._resolve(None)
        elif not self._is_over:
            self._timeouts.add(self._timeout_ms, self._expire)

    def _on_acknowledged(self, error: KafkaError | None) -> None:
        self._timeouts.discard(self._timeout_ms, self._expire)
        self._resolve(error)

    def _expire(self) -> None:
        self._resolve(KafkaError(ErrorCode.REQUEST_TIMED_OUT, "not acknowledged in time"))

    def _resolve(self, error: Exception | None) -> None:
        if not self._is_over:
            self._is_over = True
            self._error = error
            # Consumers are answered before the producers. The high watermark has just moved, and the waiting fetches
            # read at the end of this turn.
            self._timeouts.turn.at_last(self._respond)

    def _respond(self) -> None:
        # After a timeout the purgatory still refers to this object.
        results = self._results
        self._results = []
        for pending, result in results:
            if self._error is None:
                pending.end_wait()
            elif isinstance(self._error, KafkaError):
                record_late_error(result, self._error)
                pending.end_wait()
            else:
                pending.fail(self._error)


def record_late_error(result: PartitionProduceResponse, error: KafkaError) -> None:
    """Record an error that came after the batch was accepted. Its records may or may not stay, so it has no offset."""
    result.error_code = int(error.code)
    result.error_message = error.message
    result.record_errors = []
    result.base_offset = -1
    result.log_append_time_ms = -1
    result.log_start_offset = -1
