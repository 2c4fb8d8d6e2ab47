"""Gives up the jobs of a worker: writes the dead letter, and tells how to acknowledge the job.

A job whose dead letter the worker has written is accepted, because for a rejected one the broker would write another.
With ``dead_letter_topic``, a job is rejected only if the broker then keeps it until it has written the dead letter.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Final, NamedTuple

from ottla.client._admin.configs import ConfigResource
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import is_retriable, pause_seconds
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._dead_letters import topics
from ottla.client._dead_letters.content import Content, cause_of, class_name, contents, message_of
from ottla.client._errors import ConfigError, InvalidRecordError, RecordTooLargeError, UnknownTopicError, error_of
from ottla.client._producer.producer import Producer
from ottla.client._share.ledger import AckType
from ottla.client._share.requests import ShareSettings
from ottla.wire.dead_letters import COPY_RECORD, TOPIC_NAME
from ottla.wire.errors import ErrorCode, KafkaError

CACHE_SECONDS: Final = 1.0
"""How long the group's settings and the topic's state are cached. Both can change while a worker runs."""
BACKOFF_SECONDS_MAX: Final = 10.0


class Destination(NamedTuple):
    topic: str
    has_copy: bool


class DeadLetters:
    """The dead letters of one call of ``run``. Without ``topic``, the group's settings decide where they go."""

    def __init__(self, cluster: Cluster, settings: ShareSettings, topic: str | None) -> None:
        if topic is not None:
            topics.check_name(topic, settings.topics)
        self._cluster = cluster
        self._settings = settings
        self._topic = topic
        self._producer: Producer | None = None
        self._configured: Destination | None = None
        self._configured_at = -inf
        self._writable_at: dict[str, float] = {}
        self._lock = asyncio.Lock()
        """Jobs that fail together share one producer, and one look at the group's settings."""
        self._last_problem = ""

    async def prepare(self) -> None:
        """Set up the topic, if there is one. Raises ``ConfigError`` and ``KafkaError``."""
        if self._topic is None:
            return
        group_id = self._settings.group_id
        for_broker = await topics.broker_writes_dead_letters(self._cluster)
        if for_broker:
            # No topic is created under a name that the broker refuses.
            await topics.configure_broker(self._cluster, group_id, self._topic, validate_only=True)
        await self._prepare_topic(self._topic, for_broker=for_broker)
        if for_broker:
            await topics.configure_broker(self._cluster, group_id, self._topic, validate_only=False)
        else:
            await topics.register(self._cluster, group_id, self._topic)

    async def give_up(
        self,
        job: ConsumerRecord[bytes, bytes],
        *,
        attempts: int,
        error: BaseException | None,
        is_lost: Callable[[], bool],
    ) -> AckType:
        """Write the dead letter of a job, and return the acknowledgement to send.

        This waits for an outage to end, unless the job's lock ``is_lost``: its next delivery would write another.
        """
        failures = 0
        while not (failures and is_lost()):
            try:
                destination = await self._destination()
                if destination is None:
                    self._log(job, attempts, error, "the worker writes no dead letter")
                    return AckType.REJECT
                letters = contents(
                    self._settings.group_id, job, attempts=attempts, error=error, has_copy=destination.has_copy
                )
                await self._write(destination.topic, letters)
            except (ConnectionError, ConfigError, KafkaError) as failure:
                if await self._is_left_to_broker(failure):
                    self._log(job, attempts, error, f"its dead letter is left to the broker: {failure}")
                    return AckType.REJECT
                self._report(failure)
                await asyncio.sleep(
                    pause_seconds(self._cluster.rng, failures, initial=0.1, longest=BACKOFF_SECONDS_MAX)
                )
                failures += 1
            else:
                self._last_problem = ""
                self._log(job, attempts, error, f"its dead letter is in {destination.topic}")
                return AckType.ACCEPT
        return AckType.RELEASE

    async def close(self) -> None:
        producer, self._producer = self._producer, None
        if producer is not None:
            await producer.close(flush=False)

    async def _destination(self) -> Destination | None:
        if self._topic is not None:
            return Destination(self._topic, has_copy=True)
        return await self._configured_destination()

    async def _configured_destination(self) -> Destination | None:
        """Return the topic in the group's settings; None also if the user may not see them."""
        now = asyncio.get_running_loop().time
        async with self._lock:
            if now() - self._configured_at > CACHE_SECONDS:
                settings = await topics.visible_settings(
                    self._cluster, ConfigResource("group", self._settings.group_id)
                )
                name = settings.get(TOPIC_NAME)
                self._configured = Destination(name, settings.get(COPY_RECORD) == "true") if name else None
                self._configured_at = now()
            return self._configured

    async def _write(self, topic: str, letters: list[Content]) -> None:
        """Write the first of these records that the topic takes."""
        await self._require_writable(topic)
        for letter in letters[:-1]:
            with suppress(InvalidRecordError, RecordTooLargeError):
                return await self._send(topic, letter)
        return await self._send(topic, letters[-1])

    async def _require_writable(self, topic: str) -> None:
        """Create the topic again if it was deleted. A producer would wait for it until its timeout."""
        now = asyncio.get_running_loop().time
        async with self._lock:
            if now() - self._writable_at.get(topic, -inf) <= CACHE_SECONDS:
                return
            is_writable = await topics.may_write(self._cluster, topic)
            if is_writable is None and self._topic is not None:
                await self._prepare_topic(topic, for_broker=await topics.broker_writes_dead_letters(self._cluster))
            elif is_writable is None:
                raise ConfigError(f"the topic {topic} does not exist")
            elif not is_writable:
                raise error_of(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"this client's user needs Write on Topic:{topic}")
            self._writable_at = {topic: now()}

    async def _send(self, topic: str, letter: Content) -> None:
        producer = await self._started_producer()
        try:
            await producer.send(topic, letter.value, key=letter.key, headers=letter.headers)
        except KafkaError as error:
            if error.fatal and self._producer is producer:
                await self.close()
            raise

    async def _prepare_topic(self, topic: str, *, for_broker: bool) -> None:
        settings = self._settings
        await topics.prepare_topic(
            self._cluster, topic, settings.topics, for_broker=for_broker, seconds=settings.api_seconds
        )

    async def _started_producer(self) -> Producer:
        async with self._lock:
            if self._producer is None:
                producer = topics.copying_producer(self._cluster)
                await producer.start()
                self._producer = producer
            return self._producer

    async def _is_left_to_broker(self, failure: ConnectionError | ConfigError | KafkaError) -> bool:
        """Return True if retries do not help, and the broker will write the dead letter of a rejected job."""
        if not isinstance(failure, ConfigError | UnknownTopicError) and is_retriable(failure):
            return False
        if self._topic is None:
            # The program has asked only for the broker's dead letters.
            return True
        try:
            has_settings = await self._configured_destination() is not None
            return has_settings and await topics.broker_writes_dead_letters(self._cluster)
        except ConnectionError, KafkaError:
            return False

    def _report(self, failure: Exception) -> None:
        if str(failure) != self._last_problem:
            self._last_problem = str(failure)
            logger.error(
                "share group %s: a dead letter cannot be written, so its job stays in the queue; trying again: %s",
                self._settings.group_id,
                failure,
            )

    def _log(self, job: ConsumerRecord[bytes, bytes], attempts: int, error: BaseException | None, outcome: str) -> None:
        cause = cause_of(error)
        logger.error(
            "share group %s: gave up %s-%d at offset %d after attempt %d (%s); %s",
            self._settings.group_id,
            job.topic,
            job.partition,
            job.offset,
            attempts,
            "no result" if cause is None else f"{class_name(cause)}: {message_of(cause):.200}",
            outcome,
        )
