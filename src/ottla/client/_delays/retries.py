"""Stores a job as a retry for one share group."""

from ottla.client._admin.delay_topics import ensure_retry_topic
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._producer.batch import Receipt
from ottla.client._producer.producer import Producer, batcher_of
from ottla.model.delays import DELAY_MS_MAX, Retry, retry_topic, wrap_retry


async def send_retry(
    producer: Producer,
    group_id: str,
    job: ConsumerRecord[bytes, bytes],
    *,
    delay_ms: float,
    attempts: int = 0,
    tries: int = 0,
    crashes: int = 0,
) -> Receipt:
    """Queue a job that ``group_id`` gets again after the delay. Raises ``KafkaError`` and ``ConfigError``."""
    cluster = batcher_of(producer).sender.cluster
    name = retry_topic(group_id, job.topic)
    if cluster.known_topic(name) is None:
        await ensure_retry_topic(cluster, name, job.topic)
    retry = Retry(
        topic=job.topic,
        partition=job.partition,
        offset=job.offset,
        timestamp=job.timestamp,
        timestamp_type=job.timestamp_type,
        attempts=attempts,
        tries=tries,
        crashes=crashes,
    )
    # Never without a delay: only the workers know when the group has its start offset in the retry topic.
    delay_ms = min(max(delay_ms, 1), DELAY_MS_MAX)
    headers = wrap_retry(job.headers, retry)
    return await producer.send_soon(name, job.value, key=job.key, partition=0, headers=headers, delay_ms=delay_ms)
