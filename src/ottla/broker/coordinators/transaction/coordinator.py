"""The transactions that this broker coordinates: one machine for each partition of ``__transaction_state`` that it
leads.

A command goes to the shard of its transactional id. Errors of the log are answered with the errors of a coordinator.
When the record of a decided transaction is committed, its markers are sent. When all markers are written, the machine
completes the transaction. After a partition is loaded, the same is done for each transaction that was decided but not
completed, also by the previous leader. A broker that loses the partition stops at once.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ottla.broker.coordinators.coordinator_topic import (
    CoordinatorTopic,
    CreateTopic,
    LedPartitions,
    as_coordinator,
    is_lost,
)
from ottla.broker.coordinators.machine_driver import DrivenPartition, DriverState, MachineDriver, ProducerMarker
from ottla.broker.coordinators.transaction.markers import RETRY_SECONDS_MAX, MarkerSender
from ottla.broker.coordinators.transaction.producer_ids import ProducerIds
from ottla.config.broker import TransactionsConfig
from ottla.metadata.features import TRANSACTION_VERSION
from ottla.metadata.image import ClusterImage
from ottla.model import Decision
from ottla.model.internal_topics import TRANSACTION_STATE
from ottla.records.batch import Codec
from ottla.records.control import EndTransaction
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.transactions.settings import TransactionSettings
from ottla.transactions.transaction import PREPARED, Transaction
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.transactions.records import TransactionRecord
    from ottla.transactions.shard import TransactionDecision, TransactionShard

log = get_logger(__name__)

COMMIT_SECONDS_MAX = 30.0
"""An answer waits at most this long until its records are replicated. Clients wait as long for a response."""

type TransactionCommand = "Callable[[TransactionShard, int, int], TransactionDecision]"
"""Arguments: shard, steady clock in milliseconds, token for a later answer (not used by transaction shards)."""
type TransactionDriver = "MachineDriver[TransactionShard, TransactionRecord]"


class TransactionCoordinator:
    """Sends commands to shards, and ends the transactions that the shards have decided."""

    def __init__(
        self,
        *,
        node_id: int,
        config: TransactionsConfig,
        partitions: LedPartitions,
        create_topic: CreateTopic,
        producer_ids: ProducerIds,
        markers: MarkerSender,
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self._config = config
        self._producer_ids = producer_ids
        self._markers = markers
        self._clock = clock
        self._supervisor = supervisor
        self._settings = _settings(config, 0)
        self._ends: dict[str, asyncio.Future[None]] = {}
        """The requests that wait for the end of a transaction, by transactional id."""
        self._ending: dict[int, set[asyncio.Task[None]]] = {}
        """The tasks that end transactions, by partition."""
        self._topic: CoordinatorTopic[TransactionDriver] = CoordinatorTopic(
            name=TRANSACTION_STATE,
            node_id=node_id,
            coordinators=self,
            partitions=partitions,
            create=create_topic,
            supervisor=supervisor,
        )

    # -- for handlers ------------------------------------------------------------------------------------------------

    async def ask(self, transactional_id: str, command: TransactionCommand) -> Any:
        """Return the answer of the shard of ``transactional_id``. It decides before the first await. Raises
        ``KafkaError``."""
        if not self._topic.exists:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        try:
            driver = self._topic.driver(self._topic.partition_of(transactional_id))
            answer = await driver.submit(command)
        except KafkaError as error:
            raise as_coordinator(error, ErrorCode.UNKNOWN_SERVER_ERROR) from None
        return driver.on_wall_clock(answer) if isinstance(answer, Transaction) else answer

    async def ask_patiently(self, transactional_id: str, command: TransactionCommand) -> Any:
        """Do the same for a command that begins a transaction, and wait if the previous one is just ending."""
        return await self.repeat(transactional_id, lambda: self.ask(transactional_id, command))

    async def repeat[T](self, transactional_id: str, ask: Callable[[], Awaitable[T]]) -> T:
        """Return the answer of ``ask``, which begins a transaction here or at another coordinator. Call it again while
        the previous transaction is ending.

        CONCURRENT_TRANSACTIONS would make the client pause for longer than it takes to write the markers.
        """
        give_up_at = self._clock.monotonic() + self._config.add_retry_ms_max / 1000
        while True:
            try:
                return await ask()
            except KafkaError as error:
                if error.code is not ErrorCode.CONCURRENT_TRANSACTIONS or self._clock.monotonic() >= give_up_at:
                    raise
            await self._end_of(transactional_id, self._config.add_retry_backoff_ms / 1000)

    def check_timeout(self, timeout_ms: int) -> None:
        """Raise ``KafkaError`` for an invalid timeout, also if another broker coordinates the transactional id."""
        self._settings.check_timeout(timeout_ms)

    async def ask_with_producer_id(self, transactional_id: str, command: TransactionCommand) -> Any:
        """Do the same for a command that may need a new producer id."""
        with suppress(KafkaError):
            # Most commands need none. The shard refuses one that does.
            await self._producer_ids.refill()
        return await self.ask(transactional_id, command)

    async def ask_all(self, command: TransactionCommand) -> list[Any]:
        """Return the answers of all shards of this broker. Raises COORDINATOR_LOAD_IN_PROGRESS while one of them
        loads."""
        drivers = [driver for _, driver in self._topic if driver.state is not DriverState.CLOSED]
        futures = [driver.submit(command) for driver in drivers]
        return [answer for answer in await asyncio.gather(*futures, return_exceptions=True) if not is_lost(answer)]

    @property
    def topic(self) -> CoordinatorTopic[TransactionDriver]:
        """The partitions of the coordinator's topic and their leaders."""
        return self._topic

    # -- life --------------------------------------------------------------------------------------------------------

    def on_image(self, image: ClusterImage) -> None:
        """Apply a new image. Call ``Partitions.on_image`` before."""
        settings = _settings(self._config, image.features.get(TRANSACTION_VERSION, 0))
        if settings != self._settings:
            self._settings = settings
            for _, driver in self._topic:
                driver.reconfigure(lambda shard: shard.reconfigure(settings))
        self._topic.on_image(image)

    def close(self) -> None:
        """Close all shards. Waiting requests fail with NOT_COORDINATOR, so that clients look for the new
        coordinator."""
        self._topic.close()

    def new_driver(self, partition: DrivenPartition, leader_epoch: int) -> TransactionDriver:
        # These modules are imported with the first partition, because most starts do not need them.
        from ottla.broker.coordinators.transaction.codec import TransactionCodec  # noqa: PLC0415
        from ottla.transactions.shard import TransactionShard  # noqa: PLC0415

        driver: TransactionDriver = MachineDriver(
            machine=TransactionShard(settings=self._settings, next_producer_id=self._producer_ids.take),
            codec=TransactionCodec(self._transaction_version),
            partition=partition,
            clock=self._clock,
            load_bytes=self._config.state_log_load_buffer_bytes,
            compression=Codec.NONE,
            fail=self._supervisor.fail,
            on_committed=lambda records: self._committed(driver, leader_epoch, records),
            commit_seconds_max=COMMIT_SECONDS_MAX,
        )
        return driver

    def on_loaded(self, index: int, driver: TransactionDriver) -> None:
        epoch = self._topic.epoch(index)
        if driver.state is DriverState.ACTIVE and epoch is not None:
            # Read before any command can decide more transactions. The driver reports those itself.
            prepared: list[Transaction] = []
            driver.reconfigure(lambda shard: prepared.extend(shard.prepared()))
            if prepared:
                self._spawn(index, self._resume(driver, epoch, prepared), f"resume {TRANSACTION_STATE}-{index}")

    def on_resigned(self, index: int) -> None:
        for task in self._ending.pop(index, ()):
            task.cancel()

    # -- private -----------------------------------------------------------------------------------------------------

    def _transaction_version(self) -> int:
        return self._settings.transaction_version

    def _spawn(self, index: int, coroutine: Coroutine[Any, Any, None], name: str) -> None:
        """Start a task that ends when this broker no longer leads the partition."""
        task = self._supervisor.spawn(coroutine, name=name)
        ending = self._ending.setdefault(index, set())
        ending.add(task)
        task.add_done_callback(ending.discard)

    async def _resume(self, driver: TransactionDriver, leader_epoch: int, prepared: list[Transaction]) -> None:
        """End the transactions that were decided before this broker led the partition, once their records are
        committed."""
        while True:
            try:
                # This is answered when all records of the log are committed.
                await driver.submit(lambda _shard, _now_ms, _token: Decision(response=True))
                break
            except KafkaError as error:
                if driver.state is not DriverState.ACTIVE:
                    return
                log.warning(
                    "transactions not resumed yet", partition=driver.partition.topic_partition, error=str(error)
                )
        for transaction in prepared:
            log.info("transaction resumed", transactional_id=transaction.transactional_id, state=transaction.state.name)
            self._spawn_end(driver, leader_epoch, transaction)

    def _committed(self, driver: TransactionDriver, leader_epoch: int, records: "Sequence[TransactionRecord]") -> None:
        for _, transaction in records:
            if transaction is not None and transaction.state in PREPARED:
                self._spawn_end(driver, leader_epoch, transaction)

    def _spawn_end(self, driver: TransactionDriver, leader_epoch: int, prepared: Transaction) -> None:
        name = f"end transaction of {prepared.transactional_id}"
        self._spawn(driver.partition.topic_partition.partition, self._end(driver, leader_epoch, prepared), name)

    async def _end_of(self, transactional_id: str, seconds_max: float) -> None:
        end = self._ends.get(transactional_id)
        if end is None:
            end = self._ends[transactional_id] = asyncio.get_running_loop().create_future()
        await asyncio.wait((end,), timeout=seconds_max)
        if self._ends.get(transactional_id) is end:
            del self._ends[transactional_id]

    def _ended(self, transactional_id: str) -> None:
        end = self._ends.pop(transactional_id, None)
        if end is not None:
            end.set_result(None)

    async def _end(self, driver: TransactionDriver, leader_epoch: int, prepared: Transaction) -> None:
        marker = ProducerMarker(
            producer_id=prepared.producer_id,
            producer_epoch=prepared.producer_epoch,
            end=EndTransaction(committed=prepared.commits, coordinator_epoch=leader_epoch),
            transaction_version=prepared.client_version,
        )

        def wanted() -> bool:
            return driver.state is DriverState.ACTIVE

        if not await self._markers.send(marker, prepared.partitions, wanted):
            return
        while wanted():
            try:
                await driver.submit(lambda shard, now_ms, _token: shard.complete(prepared, now_ms))
            except KafkaError as error:
                log.warning("transaction not completed", transactional_id=prepared.transactional_id, error=str(error))
                await asyncio.sleep(RETRY_SECONDS_MAX)
            else:
                self._ended(prepared.transactional_id)
                return


def _settings(config: TransactionsConfig, transaction_version: int) -> TransactionSettings:
    return TransactionSettings(
        transaction_version=transaction_version,
        max_timeout_ms=config.timeout_ms_max,
        abort_interval_ms=config.abort_interval_ms,
        id_expiration_ms=config.id_expiration_ms,
        expiration_interval_ms=config.expiration_interval_ms,
    )
