"""The history of a key, as bytes."""

from collections.abc import AsyncIterator

from ottla.client._cluster.cluster import Cluster
from ottla.client._config.validation import check_admin_options
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import IncompleteHistoryError, error_of
from ottla.client._history.reader import LOG_START, KeyPage, KeyQuery, KeyReader
from ottla.wire.errors import ErrorCode


async def key_reader(
    cluster: Cluster,
    topic: str,
    key: bytes,
    *,
    partition: int | None,
    from_offset: int,
    latest_only: bool,
    page_bytes: int,
) -> KeyReader:
    """Check the arguments of ``Admin.key_history``, and return their reader."""
    check_admin_options(locals())
    if not isinstance(key, bytes):
        raise TypeError(f"the key must be bytes, not {type(key).__name__}: encode it as its producer does")
    if from_offset and (partition is None or latest_only):
        raise ValueError("from_offset needs a partition, and cannot be combined with latest_only")
    # An admin client's metadata can be of any age, and a partition that it lacks would not be asked.
    await cluster.refresh([topic])
    seconds = cluster.limits.request_seconds
    known = await cluster.topic(topic, seconds=seconds)
    if partition is not None and partition not in known.partitions:
        raise error_of(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {topic!r} has no partition {partition!r}")
    starts = dict.fromkeys(known.partitions if partition is None else [partition], from_offset or LOG_START)
    query = KeyQuery(topic=known, key=key, starts=starts, latest_only=latest_only, page_bytes=page_bytes)
    return KeyReader(cluster, query, seconds=seconds)


async def only_record(pages: AsyncIterator[KeyPage]) -> ConsumerRecord | None:
    """Return a key's latest record, given that of each partition."""
    records = [record async for page in pages for record in page.records]
    if len(records) > 1:
        partitions = sorted(record.partition for record in records)
        raise IncompleteHistoryError(
            ErrorCode.INVALID_REQUEST,
            f"the key has records in partitions {partitions} of topic {records[0].topic!r}, and partitions have no "
            "common order: pass partition=",
        )
    return records[0] if records else None
