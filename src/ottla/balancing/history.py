"""The size and the traffic of each partition, from samples of its leader's log.

Retention and compaction make a log's size a sawtooth. A log that is still written counts with the size that it had
before its last deletion, because it will grow back to it; so plans do not chase the teeth. Traffic is the log's growth,
as an exponential average that begins at zero: a burst, or a balancer that has just started, shows little of it.
"""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from ottla.model import Uuid

Key = tuple[Uuid, int]
"""A topic's id, and a partition."""

PEAK_MS: Final = 3_600_000
"""A log that has not grown for this long counts with its present size."""


class _Log(Struct, gc=False):
    broker: int
    size: int
    sampled_ms: int
    grown_ms: int
    peak: int = 0
    bytes_per_second: float = 0


class LoadHistory:
    """It is kept in memory. A new controller has the sizes after one report, and learns the rest again."""

    def __init__(self) -> None:
        self._logs: dict[Uuid, dict[int, _Log]] = {}

    def record(self, key: Key, broker: int, size: int, now_ms: int, *, window_ms: int) -> None:
        """Take a sample of the leader ``broker``. ``window_ms`` is the time constant of the average."""
        logs = self._logs.setdefault(key[0], {})
        log = logs.get(key[1])
        if log is None:
            logs[key[1]] = _Log(broker, size, now_ms, now_ms)
            return
        # The logs of two replicas differ in their segments, so a new leader's first sample says nothing of growth.
        if broker == log.broker and size < log.size:
            log.peak = log.size
        elif broker == log.broker and now_ms > log.sampled_ms:
            elapsed_ms = now_ms - log.sampled_ms
            growth = (size - log.size) * 1000 / elapsed_ms
            log.bytes_per_second += (growth - log.bytes_per_second) * min(1, elapsed_ms / window_ms)
            if growth:
                log.grown_ms = now_ms
        if now_ms - log.grown_ms > PEAK_MS:
            log.peak = 0
        log.broker = broker
        log.size = size
        log.sampled_ms = now_ms

    def load_of(self, key: Key) -> tuple[int, int] | None:
        """Return the bytes and the bytes per second with which a partition counts, or None without a sample."""
        log = self._logs.get(key[0], {}).get(key[1])
        return None if log is None else (max(log.size, log.peak), round(log.bytes_per_second))

    def keep_topics(self, exists: Callable[[Uuid], bool]) -> None:
        self._logs = {topic_id: logs for topic_id, logs in self._logs.items() if exists(topic_id)}
