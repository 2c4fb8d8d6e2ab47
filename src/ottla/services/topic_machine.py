"""A replicated machine whose log is a compacted topic of any Kafka cluster.

The same contract as in `model/machine`: a command decides and changes nothing, its records are appended, ``apply`` is
the only mutator, recovery is replay. This driver reads the topic to its end, keeps following it, and writes for
commands. A command sees all that was written before it, by other instances too, and its answer is returned when its own
records have been read back.

A topic that the driver creates has one partition; of one with more, all are read. Records of aborted transactions do
not count. Records that cannot be applied are logged and skipped: they must not keep a service from starting.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.client import (
    Admin,
    ConfigResource,
    Consumer,
    ErrorCode,
    KafkaError,
    KafkaTimeoutError,
    NewTopic,
    Producer,
    TopicPartition,
)
from ottla.client._internal import set_idle
from ottla.model.machine import Decision
from ottla.runtime.futures import coalesced, wait_for
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.quotas.client_ids import own_clients
from ottla.services.replication import replication_factor

log = get_logger(__name__)


POLL_SECONDS: Final = 1.0


class TopicRecord(Struct, frozen=True):
    """One record of the topic; without a value it deletes its key."""

    key: bytes
    value: bytes | None
    timestamp_ms: int = -1


class TopicMachine(Protocol):
    """What the driver needs of a machine besides its commands."""

    def apply(self, record: TopicRecord, offset: int) -> None:
        """Fold one record into the state. Raises ``ValueError`` for a record that is not understood."""
        ...


class MachineTopic(Struct, frozen=True, kw_only=True):
    """The topic of a machine, and how it is created."""

    name: str
    replicas_max: int = 3
    config: tuple[tuple[str, str], ...] = (("cleanup.policy", "compact"),)
    timeout_seconds: float = 10.0
    """How long a command may wait for the cluster."""


class TopicDriver:
    """Reads the topic of one machine, and writes for its commands."""

    def __init__(self, machine: TopicMachine, topic: MachineTopic, client_config: Mapping[str, Any]) -> None:
        self._machine = machine
        self._topic = topic
        self._config = own_clients(client_config)
        self._consumer = Consumer.from_config(
            self._config, dialect="java", auto_offset_reset="earliest", isolation_level="read_committed"
        )
        self._producer = Producer.from_config(self._config, dialect="java", linger_ms=0)
        self._applied: dict[TopicPartition, int] = {}
        """Of each partition, the offset after the last record that was applied."""
        self._moved = asyncio.Event()
        self._commands = asyncio.Lock()
        self._supervisor: Supervisor | None = None

    async def start(self) -> None:
        """Create the topic if it is missing, and read it to its end."""
        await self._create_topic()
        await self._consumer.start()
        await self._producer.start()
        count = len((await self._producer.partitions_for(self._topic.name)).partitions)
        self._applied = {TopicPartition(self._topic.name, number): 0 for number in range(count)}
        await self._consumer.assign(self._applied)
        self._supervisor = Supervisor()
        self._supervisor.spawn(self._read(), f"reader of {self._topic.name}")
        await self.catch_up()
        if count == 1:  # Of several, a partition that gets a new leader would wait for the fetch in flight there.
            set_idle(self._consumer, is_idle=True)

    async def stop(self) -> None:
        if self._supervisor is not None:
            await self._supervisor.stop()
        await self._consumer.close()
        await self._producer.close()

    @property
    def failure(self) -> BaseException | None:
        """What ended the reading, if it has ended."""
        supervisor = self._supervisor
        return supervisor.failure.result() if supervisor is not None and supervisor.failure.done() else None

    def not_ready(self) -> str | None:
        """Return why commands cannot be carried out, or None if they can."""
        if self._supervisor is None:
            return f"{self._topic.name} has not been read to its end yet"
        return None if self.failure is None else f"{self._topic.name} cannot be read: {self.failure}"

    async def submit[Response](self, command: Callable[[], Decision[TopicRecord, Response]]) -> Response:
        """Run a command on the newest state. Return its response when its records are applied here."""
        async with self._commands:
            await self.catch_up()
            decision = command()
            assert decision.response is not None, "a command on a topic answers at once"
            if decision.records:
                await self._wait_applied(await self.write(decision.records))
            return decision.response

    async def write(self, records: Sequence[TopicRecord]) -> dict[TopicPartition, int]:
        """Append records that depend on no state, and do not wait for them to be applied. Return their end offsets."""
        receipts = [
            await self._producer.send_soon(self._topic.name, record.value, key=record.key) for record in records
        ]
        written = [await receipt for receipt in receipts]
        return {TopicPartition(record.topic, record.partition): record.offset + 1 for record in written}

    async def catch_up(self) -> None:
        """Wait until all that is in the topic now has been applied. Raises ``KafkaTimeoutError``."""
        await self._wait_applied(await self._consumer.end_offsets(self._applied))

    async def _wait_applied(self, offsets: Mapping[TopicPartition, int]) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self._topic.timeout_seconds
        while behind := [place for place, offset in offsets.items() if self._applied[place] < offset]:
            if self.failure is not None:
                raise self.failure
            left = deadline - loop.time()
            if left <= 0:
                raise KafkaTimeoutError(
                    ErrorCode.REQUEST_TIMED_OUT,
                    f"{behind[0]}: read up to {self._applied[behind[0]]} of {offsets[behind[0]]} "
                    f"within {self._topic.timeout_seconds:g} s",
                )
            self._moved.clear()
            await wait_for(self._moved, left)

    async def _read(self) -> None:
        while True:
            for batch in await self._consumer.poll(coalesced(POLL_SECONDS)):
                for record in batch:
                    self._apply(TopicRecord(record.key or b"", record.value, record.timestamp), record.offset)
            self._applied = {place: max(at, self._consumer.position(place)) for place, at in self._applied.items()}
            self._moved.set()

    def _apply(self, record: TopicRecord, offset: int) -> None:
        try:
            self._machine.apply(record, offset)
        except ValueError as error:
            log.warning("record skipped", topic=self._topic.name, offset=offset, key=record.key[:200], reason=error)

    async def _create_topic(self) -> None:
        async with Admin.from_config(self._config) as admin:
            if any(topic.name == self._topic.name for topic in await admin.list_topics(internal=True)):
                await self._keep_records(admin)
                return
            replicas = await replication_factor(admin, self._topic.name, self._topic.replicas_max)
            topic = NewTopic(
                self._topic.name, partitions=1, replication_factor=replicas, config=dict(self._topic.config)
            )
            result = (await admin.create_topics([topic]))[self._topic.name]
            if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise result

    async def _keep_records(self, admin: Admin) -> None:
        """Set the topic's configuration if another program created it: by default old records are deleted."""
        name, wanted = self._topic.name, dict(self._topic.config)
        try:
            found = {one.name: one.value for one in await admin.describe_config(name)}
            wrong = {key: value for key, value in wanted.items() if found.get(key, value) != value}
            if not wrong:
                return
            resource = ConfigResource("topic", name)
            refused = (await admin.alter_configs({resource: wrong}))[resource]
        except KafkaError as error:
            log.info("the topic's configuration cannot be read", topic=name, reason=error)
            return
        if refused is None:
            log.warning(
                "the topic would have lost records", topic=name, now=wrong, was={key: found[key] for key in wrong}
            )
        else:
            log.error("the topic will lose records", topic=name, fix=f"set {wrong}", reason=refused)
