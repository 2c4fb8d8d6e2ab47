"""Delivers records to a user's function in batches, at least once.

Invariant: an offset is committed only after the function has succeeded for its records. Records wait in memory, and
``flush`` delivers the rest before a commit. No error policy applies: a failed batch ends the task, and is read again.
"""

import asyncio
import sys
import time
from collections.abc import Callable
from functools import partial
from inspect import isawaitable
from typing import Any, Final

import msgspec

from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe, is_retriable
from ottla.streams.batch import Batch, Record
from ottla.streams.errors import SinkError, UnavailableError
from ottla.streams.failures import describe_failure
from ottla.streams.operators.context import Context, Forward, Operator

log = get_logger(__name__)

BACKOFF_SECONDS: Final = (0.1, 2.0)
"""The first and the longest delay between two attempts to deliver one batch."""
RECORD_OVERHEAD_BYTES: Final = 200
"""What Python needs for a record in a batch besides its key and value."""
UNMEASURED_SECONDS: Final = 0.25
"""How long a function is expected to take before its first call."""


class SinkLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The arguments of ``Stream.sink``. A batch is delivered when it reaches any of the three maximums."""

    max_records: int
    max_bytes: int
    max_wait_ms: int
    retries: int


class SinkFunction:
    """A user's function, and how long it has taken for its last batch in any task."""

    def __init__(self, call: Callable[[list[Record[Any, Any]]], object]) -> None:
        self.call = call
        self.seconds = UNMEASURED_SECONDS


class DeliverBatches(Operator):
    """Collects the records of one task, and calls the function with them in order."""

    is_batch_sink = True

    def __init__(self, function: SinkFunction, limits: SinkLimits, context: Context, _: Forward) -> None:
        self._function = function
        self._limits = limits
        self._context = context
        self._records: list[Record[Any, Any]] = []
        self._bytes = 0
        self._record_bytes = 0
        """The memory of one record, as of the beginning of the batch."""

    def process(self, batch: Batch) -> None:
        context, limits = self._context, self._limits
        for record in context.interruption.guard(context.records(batch)):
            size = _size_of(record)
            if self._bytes + size > limits.max_bytes:
                self.flush()
            if not self._records:
                self.holds_until_ms = context.clock() + limits.max_wait_ms
            self._records.append(record)
            self._bytes += size
            if len(self._records) >= limits.max_records or self._bytes >= limits.max_bytes:
                self.flush()
        if not self.held_bytes and self._records:
            self._record_bytes = batch.memory_bytes_per_record()
        self.held_bytes = max(self._bytes, len(self._records) * self._record_bytes)
        self.held_bytes += len(self._records) * RECORD_OVERHEAD_BYTES
        self.flush_seconds = self._function.seconds

    def has_wall_clock_calls(self, now_ms: int) -> bool:
        return bool(self._records) and now_ms >= self.holds_until_ms

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        if now_ms >= self.holds_until_ms:
            self.flush()

    def flush(self) -> None:
        if self._records:
            began = time.monotonic()
            self._deliver()
            self._function.seconds = time.monotonic() - began
            self.close()

    def close(self) -> None:
        self._records = []
        self._bytes = 0
        self.held_bytes = 0
        self.holds_until_ms = 0

    def _deliver(self) -> None:
        """Raises ``SinkError``, and ``UnavailableError`` when the retries are used up."""
        backoff = Backoff(*BACKOFF_SECONDS)
        for retries_left in range(self._limits.retries, -1, -1):
            try:
                result = self._function.call(list(self._records))
                if isawaitable(result):
                    self._context.wait(partial(_identity, result))
            except Exception as error:
                if not is_retriable(error):
                    raise SinkError(f"{self._describe_batch()}: {describe_failure(error)}") from error
                if not retries_left:
                    raise UnavailableError(f"{self._describe_batch()}: {describe_failure(error)}") from error
                log.warning("retrying a batch of a sink", partition=self._context.partition, error=describe(error))
                self._context.wait(partial(asyncio.sleep, backoff.next_seconds()))
            else:
                return

    def _describe_batch(self) -> str:
        first = self._records[0]
        text = f"the sink failed for a batch of {len(self._records)}"
        if first.offset is None:
            return f"{text} in partition {self._context.partition}"
        return f"{text}, from {first.topic}-{first.partition}, offset {first.offset}"


def _identity(value: Any) -> Any:
    return value


def _size_of(record: Record[Any, Any]) -> int:
    """Return about how many bytes a record has. Its values need not be serializable."""
    try:
        return len(_ENCODER.encode((record.key, record.value, record.headers)))
    except TypeError, ValueError, OverflowError, RecursionError:
        return sys.getsizeof(record.key) + sys.getsizeof(record.value)


def _contents(value: object) -> object:
    return getattr(value, "__dict__", None) or bytes(sys.getsizeof(value))


_ENCODER: Final = msgspec.msgpack.Encoder(enc_hook=_contents)
