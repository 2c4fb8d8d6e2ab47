"""Find the offset at which a share group begins to read a partition (``share.auto.offset.reset``)."""

from ottla.broker.logs.missing_bucket import RemoteReadRefusals
from ottla.broker.replicas.partition import Partition
from ottla.broker.shares.service import ShareParts
from ottla.settings.values import iso_duration_seconds


async def initial_offset(strategy: str, partition: Partition, parts: ShareParts) -> int:
    """Return the start offset for ``latest``, ``earliest`` or ``by_duration:...``. Raises ``KafkaError``."""
    log, end = partition.log, partition.high_watermark
    name, _, duration = strategy.lower().partition(":")
    if name == "earliest":
        return log.log_start_offset
    if name == "latest":
        return end
    timestamp = int(max(0, parts.clock.now_ms() - iso_duration_seconds(duration) * 1000))
    if log.log_start_offset >= log.local_start_offset:
        found = log.offset_for_timestamp(timestamp, upper=end)
    elif parts.tiered is None:
        raise RemoteReadRefusals().refuse(partition.topic_partition.topic)
    else:
        found = await parts.tiered.offsets.look_up(partition, timestamp, end, timeout_ms=0)
    return end if found is None else found.offset
