"""What a started consumer skips: the offsets of deleted records, and transaction markers. Not a public interface."""

from collections.abc import Callable, Mapping
from typing import Any

from ottla.client._consumer.consumer import Consumer
from ottla.client._consumer.decode import Fetched
from ottla.model import TopicPartition


def skipped_offsets(consumer: Consumer[Any, Any]) -> Mapping[str, int]:
    """Return by topic how many offsets were skipped."""
    return consumer._fetcher.skipped_offsets  # noqa: SLF001 - not public


def watch_fetches(consumer: Consumer[Any, Any], on_fetched: Callable[[Fetched], None]) -> None:
    """Show a function the fetched batches, including the control batches, before their records are returned."""
    consumer._delivered.on_fetched = on_fetched  # noqa: SLF001 - not public


def reads_committed(consumer: Consumer[Any, Any]) -> bool:
    """Return True if a consumer skips aborted records, which one without an ``isolation_level`` may begin to do."""
    return consumer._fetcher.settings.read_committed  # noqa: SLF001 - not public


def take_skipped_ranges(consumer: Consumer[Any, Any], partition: TopicPartition, position: int) -> list[range]:
    """Return and forget the ranges below a position that were skipped since the partition's last seek."""
    reading = consumer._fetcher.readings.get(partition)  # noqa: SLF001 - not public
    if reading is None or not reading.skipped:
        return []
    passed = [skipped for skipped in reading.skipped if skipped.stop <= position]
    reading.skipped = tuple(skipped for skipped in reading.skipped if skipped.stop > position)
    return passed
