"""Ask the transaction coordinator before the first records of a transaction are appended (KIP-890).

The coordinator of the transactional id may be this broker or another one.

Clients below transaction version 2 add the partition to the transaction themselves, and the coordinator confirms that.
For clients of version 2 the same request adds the partition. ``Asking`` derives this, and the errors that the client
understands, from the version of the request.
"""

import asyncio
from collections.abc import Callable, Sequence
from enum import Enum
from functools import cache
from typing import Protocol

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.model import TopicPartition
from ottla.runtime.supervisor import Supervisor
from ottla.transactions.commands import AddPartitions
from ottla.transactions.transaction import FIRST_VERSION_WITH_EPOCH_BUMP
from ottla.wire.errors import ErrorCode, KafkaError

Refusals = dict[TopicPartition, ErrorCode]


class Asking(Enum):
    """The abilities of a client: it knows only the old errors, also TRANSACTION_ABORTABLE, or all of version 2."""

    OLD_ERRORS = "old errors"
    ABORTABLE_ERROR = "abortable error"
    ADDING = "adding"

    @property
    def adds_partition(self) -> bool:
        return self is Asking.ADDING

    @classmethod
    def of_produce(cls, api_version: int) -> "Asking":
        return _asking(api_version, abortable_from=11, adding_from=12)

    @classmethod
    def of_txn_offset_commit(cls, api_version: int) -> "Asking":
        return _asking(api_version, abortable_from=4, adding_from=5)


class OtherCoordinator(Protocol):
    """The transaction coordinator on another broker."""

    async def ask(self, command: AddPartitions, /, *, verify_only: bool) -> Refusals:
        """Add partitions, or only verify them. Return the error of each partition, which may be ``NONE``."""
        ...


class TransactionVerification(Struct, frozen=True, kw_only=True):
    """Asks the coordinator and waits ``seconds_max`` for the answer.

    ``enabled`` returns True if the partitions of clients that add them themselves are verified. ``others`` returns the
    coordinator on another broker; a cluster of one broker needs none.
    """

    coordinator: TransactionCoordinator
    enabled: Callable[[], bool]
    seconds_max: float
    others: Callable[[int], OtherCoordinator] | None = None

    def is_needed(self, asking: Asking) -> bool:
        return asking.adds_partition or self.enabled()

    async def ask(
        self, transactional_id: str, producer: tuple[int, int], partitions: Sequence[TopicPartition], asking: Asking
    ) -> Refusals:
        """Return the error of each partition that must not be written to. ``producer`` is id and epoch."""
        command = AddPartitions(
            transactional_id=transactional_id,
            producer_id=producer[0],
            producer_epoch=producer[1],
            partitions=tuple(partitions),
            client_version=FIRST_VERSION_WITH_EPOCH_BUMP,
        )
        try:
            async with asyncio.timeout(self.seconds_max):
                found = await (self._add(command) if asking.adds_partition else self._verify(command))
        except TimeoutError:
            found = dict.fromkeys(partitions, ErrorCode.NETWORK_EXCEPTION)
        except KafkaError as error:
            found = dict.fromkeys(partitions, error.code)
        return {key: _in_words_of(asking, code) for key, code in found.items() if code is not ErrorCode.NONE}

    async def _add(self, command: AddPartitions) -> Refusals:
        transactional_id = command.transactional_id
        other = self._other(transactional_id)
        if other is not None:
            return await self.coordinator.repeat(transactional_id, lambda: _add_at(other, command))
        await self.coordinator.ask_patiently(
            transactional_id, lambda shard, now_ms, _token: shard.add_partitions(command, now_ms)
        )
        return {}

    async def _verify(self, command: AddPartitions) -> Refusals:
        other = self._other(command.transactional_id)
        if other is not None:
            return await other.ask(command, verify_only=True)
        found: Refusals = await self.coordinator.ask(
            command.transactional_id, lambda shard, _now_ms, _token: shard.verify_partitions(command)
        )
        return found

    def _other(self, transactional_id: str) -> OtherCoordinator | None:
        """Return the coordinator of ``transactional_id``, or None if it is this broker."""
        if self.others is None:
            return None
        node_id = self.coordinator.topic.elsewhere(transactional_id)
        return None if node_id is None else self.others(node_id)


def other_coordinators(brokers: BrokerChannel, supervisor: Supervisor) -> Callable[[int], OtherCoordinator]:
    """Return the function for the coordinator on another broker."""

    @cache
    def coordinator(node_id: int) -> OtherCoordinator:
        # A cluster of one broker does not need this module.
        from ottla.broker.coordinators.transaction.remote_verification import RemoteCoordinator  # noqa: PLC0415

        return RemoteCoordinator(node_id, brokers, supervisor)

    return coordinator


async def _add_at(other: OtherCoordinator, command: AddPartitions) -> Refusals:
    found = await other.ask(command, verify_only=False)
    if ErrorCode.CONCURRENT_TRANSACTIONS in found.values():
        raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
    return found


def _asking(api_version: int, *, abortable_from: int, adding_from: int) -> Asking:
    if api_version >= adding_from:
        return Asking.ADDING
    return Asking.ABORTABLE_ERROR if api_version >= abortable_from else Asking.OLD_ERRORS


def _in_words_of(asking: Asking, code: ErrorCode) -> ErrorCode:
    if code is ErrorCode.PRODUCER_FENCED:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if code is ErrorCode.TRANSACTION_ABORTABLE and asking is Asking.OLD_ERRORS:
        return ErrorCode.INVALID_TXN_STATE
    return code
