"""The share consumer's public class. All coroutines run in the event loop in which it was started."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Literal, Self

from ottla.client._cluster.cluster import Cluster, RecoveryStrategy
from ottla.client._cluster.outage_log import logger
from ottla.client._config.validation import check_share_consumer_options, check_worker_options
from ottla.client._consumer.decode import record_maker
from ottla.client._errors import ClientClosedError
from ottla.client._serde import Deserializer, deserialize_function
from ottla.client._share.deliveries import Deliveries
from ottla.client._share.fetcher import ShareFetcher
from ottla.client._share.ledger import AckType
from ottla.client._share.membership import ShareMembership
from ottla.client._share.preparation import OFFSET_RESET, configure_group, require_support, warn_of_default_start
from ottla.client._share.records import AcknowledgeType, ShareRecord
from ottla.client._share.requests import ShareSettings
from ottla.client._share.worker import Worker, WorkerOptions
from ottla.model import TopicPartition, Uuid
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._security.sasl import Sasl, Tls

CLOSE_SECONDS: Final = 3.0
"""How long ``close`` waits for the end of the sessions, and then for the coordinator."""
YIELD_SECONDS: Final = 0.01
"""How long buffered records are handed out before the event loop may send their acknowledgements."""
_ACK_TYPES: Final = {type_.name.lower(): type_ for type_ in AckType if type_ is not AckType.GAP}


class ShareConsumer[KeyT = bytes, ValueT = bytes]:
    """Reads topics as a work queue: the members of ``group`` share the records, and acknowledge each one.

    Use it as ``async with ShareConsumer("host:port", group=..., topics=[...]) as consumer``, and pass a handler to
    ``run``, or read with ``async for`` or ``get_many``.

    A new group skips the records that exist already, unless ``group_config={"share.auto.offset.reset": "earliest"}``.
    ``group_config`` is stored in the cluster before the consumer joins, and applies to all members.

    With ``acknowledgement_mode="implicit"``, records that were handed out are accepted when the program asks for more,
    commits, or leaves the ``async with`` block without an exception. With ``"explicit"`` only ``acknowledge`` accepts
    a record. With ``acquire_mode="record_limit"``, brokers do not round the number of records up to whole batches.

    The locks of acquired records that were not handed out yet are renewed, as long as the program asks for records
    every ``max_poll_interval_ms``.
    """

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        *,
        group: str,
        topics: Sequence[str],
        group_config: Mapping[str, str | int | bool] | None = None,
        acknowledgement_mode: Literal["implicit", "explicit"] = "implicit",
        acquire_mode: Literal["batch_optimized", "record_limit"] = "batch_optimized",
        max_poll_records: int = 500,
        max_poll_interval_ms: int = 300_000,
        key_deserializer: Deserializer[KeyT] | None = None,
        value_deserializer: Deserializer[ValueT] | None = None,
        fetch_max_wait_ms: int = 500,
        fetch_min_bytes: int = 1,
        fetch_max_bytes: int = 16 * 1024 * 1024,
        check_crcs: bool = True,
        default_api_timeout_ms: int = 60_000,
        metadata_max_age_ms: int = 300_000,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        client_rack: str = "",
        client_id: str = "ottla-share-consumer",
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
    ) -> None:
        check_share_consumer_options(locals())
        self._cluster = Cluster.of_client(locals(), topics=topics)
        self._settings = ShareSettings(
            group_id=group,
            member_id=str(Uuid.random(self._cluster.rng)),
            topics=tuple(dict.fromkeys(topics)),
            rack=client_rack,
            max_wait_ms=fetch_max_wait_ms,
            min_bytes=fetch_min_bytes,
            max_bytes=fetch_max_bytes,
            check_crcs=check_crcs,
            api_seconds=default_api_timeout_ms / 1000,
            metadata_seconds=metadata_max_age_ms / 1000,
            poll_interval_seconds=max_poll_interval_ms / 1000,
        )
        self._group_config = dict(group_config or {})
        self._implicit = acknowledgement_mode == "implicit"
        self._max_poll_records = max_poll_records
        self._fetcher = ShareFetcher(self._cluster, self._settings, record_limit=acquire_mode == "record_limit")
        self._membership = ShareMembership(self._cluster, self._settings, self._fetcher.assign)
        deserializers = (deserialize_function(key_deserializer), deserialize_function(value_deserializer))
        self._deliveries = Deliveries(self._fetcher, record_maker(*deserializers, can_seek=False))
        self._state: Literal["new", "open", "closed"] = "new"
        self._reading = False
        self._yielded_at = 0.0
        self._stopping = asyncio.Event()
        self._heartbeats: asyncio.Task[None]
        self._sessions: asyncio.Task[None]

    @classmethod
    def from_config(cls, config: Mapping[str, Any], **options: Any) -> Self:
        """Make a share consumer from Kafka's configuration names. ``options`` are arguments of this class, such as
        ``topics``. Raises ``ConfigError`` for an unknown key, and for one that belongs to the group.
        """
        from ottla.client._config.translation import client_arguments  # noqa: PLC0415 - for programs that use it

        arguments: dict[str, Any] = {"group": None, "topics": ()}
        return cls(**arguments | client_arguments("share consumer", config, options))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, Exception) and self._state == "open":
            # A record may have caused it. Ottla would not count the delivery of one that is only left to the close.
            self._deliveries.acknowledge_all(AckType.RELEASE)
        await self.close(handed_out_is_done=kind is None)

    async def start(self) -> None:
        """Connect, apply ``group_config``, and join the group. ``async with`` does this.

        Raises ``UnsupportedError`` if the cluster has no share groups.
        """
        if self._state != "new":
            raise RuntimeError("a consumer can be started only once")
        self._state = "closed"
        await self._cluster.__aenter__()
        try:
            require_support(self._cluster, record_limit=self._fetcher.record_limit)
            if self._group_config:
                await configure_group(self._cluster, self._settings, self._group_config)
            if OFFSET_RESET not in self._group_config:
                await warn_of_default_start(self._cluster, self._settings)
            await self._membership.heartbeat()
        except BaseException:
            self._cluster.close()
            raise
        supervisor = Supervisor()
        self._heartbeats = supervisor.spawn(self._report_failure(self._membership.run), name="share heartbeats")
        self._sessions = supervisor.spawn(self._report_failure(self._fetcher.run), name="share sessions")
        self._state = "open"

    async def close(self, *, handed_out_is_done: bool = False) -> None:
        """Send the acknowledgements, release all other records, leave the group and disconnect.

        In implicit mode, ``handed_out_is_done`` accepts the records that were handed out last. Acknowledgements that
        fail are logged; ``commit`` first to get an exception for them.
        """
        if self._state != "open":
            return
        if handed_out_is_done:
            self._acknowledge_implicitly(AckType.ACCEPT)
        self._state = "closed"
        self._fetcher.fail(ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the consumer was closed"))
        self._fetcher.close()
        try:
            await self._fetcher.flush()
            await asyncio.wait([self._sessions], timeout=CLOSE_SECONDS)
            self._heartbeats.cancel()
            async with asyncio.timeout(CLOSE_SECONDS):
                await self._membership.leave()
        except (TimeoutError, KafkaError) as failure:
            logger.warning("closing a share consumer: %s", str(failure) or "the coordinator did not answer")
        finally:
            self._heartbeats.cancel()
            self._sessions.cancel()
            self._cluster.close()
            await asyncio.wait([self._heartbeats, self._sessions])

    # The worker

    async def run(
        self,
        handler: Callable[[ShareRecord[KeyT, ValueT]], Awaitable[object]],
        *,
        concurrency: int = 10,
        max_attempts: int | None = None,
        retry_backoff_ms: float = 1000,
        retry_backoff_max_ms: float = 3_600_000,
        time_limit_ms: float | None = None,
        stop_timeout_ms: float = 30_000,
        dead_letter_topic: str | None = None,
    ) -> None:
        """Call ``handler`` for each record, up to ``concurrency`` at a time, until ``stop``.

        If the handler returns, the job is accepted. ``RejectRecord`` gives it up. After any other exception it is
        retried, without occupying a slot: the backoff doubles from ``retry_backoff_ms`` to ``retry_backoff_max_ms``.
        A job that is given up is logged, and written to ``dead_letter_topic`` with its error.
        The handler also gets the tombstone of an erased key, with the value ``None``. Its dead letter lacks the key.

        A job has as many attempts as the group's ``share.delivery.count.limit``, five by default. A failure counts
        only if other jobs succeed meanwhile. While all jobs fail, the worker backs off and probes. If you set
        ``max_attempts`` or the group's limit, a job that fails alone uses its attempts too. A job that may have
        crashed a worker runs alone. ``ChildProcessError`` stands for such a crash, and needs no other jobs to count.

        A handler is cancelled after ``time_limit_ms``, which is a failure. After ``stop``, Ctrl-C or an error of the
        consumer it is cancelled after ``stop_timeout_ms``, which is not. A thread cannot be cancelled: it is logged,
        its job stays locked until it ends, and a stop waits for it.

        Records are acquired only for free slots, whatever ``acquire_mode`` and ``max_poll_records`` are.
        """
        check_worker_options(locals())
        require_support(self._cluster, record_limit=True)
        options = WorkerOptions(
            concurrency=concurrency,
            max_attempts=max_attempts,
            retry_backoff_ms=retry_backoff_ms,
            retry_backoff_max_ms=retry_backoff_max_ms,
            time_limit_ms=time_limit_ms,
            stop_timeout_ms=stop_timeout_ms,
            dead_letter_topic=dead_letter_topic,
        )
        with self._only_reader():
            await Worker(self._fetcher, self._deliveries, handler, options, stopping=self._stopping).run()

    def stop(self) -> None:
        """Make the current or next ``run`` take no more records, and return when its handlers have finished."""
        self._stopping.set()
        self._fetcher.notify()

    # Reading and acknowledging

    async def __aiter__(self) -> AsyncIterator[ShareRecord[KeyT, ValueT]]:
        """Yield records one by one, without end. Raises the errors of ``get_many``."""
        while True:
            yield await self._next_record()

    async def get_many(
        self, max_records: int | None = None, seconds: float | None = 1.0
    ) -> list[ShareRecord[KeyT, ValueT]]:
        """Return up to ``max_records`` records (default: ``max_poll_records``); wait up to ``seconds`` for the first.

        Raises ``DeserializationError`` for a record that cannot be deserialized. That record is released, and the next
        call continues after it. Raises ``KafkaError`` if a batch is damaged or access is denied.
        """
        count = self._max_poll_records if max_records is None else max_records
        if count < 1:
            raise ValueError(f"max_records must be at least 1, not {count}")
        return await self._read(count, demand=count, seconds=inf if seconds is None else seconds)

    def acknowledge(self, record: ShareRecord[KeyT, ValueT], kind: AcknowledgeType = "accept") -> None:
        """Accept a record, release it for another delivery, reject it permanently, or renew its lock.

        The acknowledgement is sent in the background; ``commit`` tells its outcome. Raises ``ValueError`` unless
        ``record`` is an object that this consumer has handed out, and whose delivery has not been ended.
        """
        self._require_open()
        if kind not in _ACK_TYPES:
            raise ValueError(f"kind={kind!r}: valid values are {', '.join(_ACK_TYPES)}")
        if not self._deliveries.acknowledge(record, _ACK_TYPES[kind]):
            raise ValueError(
                f"{record.topic}-{record.partition} at offset {record.offset} was acknowledged already, or is not the "
                "object that this consumer handed out"
            )

    async def commit(self) -> dict[TopicPartition, list[int]]:
        """Wait for the outcome of all acknowledgements so far. Return the offsets whose acceptance, release or
        rejection was confirmed since the last commit; of more than 50,000, the latest.

        Raises ``AcknowledgementError`` if any has failed since the last commit. After a ``KafkaTimeoutError``, the next
        commit has the outcomes.
        """
        self._require_open()
        self._acknowledge_implicitly(AckType.ACCEPT)
        return self._fetcher.outcomes.take(await self._fetcher.flush())

    def assignment(self) -> frozenset[TopicPartition]:
        """Return the partitions from which this member fetches. Other members may have the same ones."""
        self._require_open()
        return frozenset(partition.by_name for partition in self._fetcher.assigned())

    @property
    def acquisition_lock_timeout_ms(self) -> int | None:
        """The duration of a lock, for programs that renew locks themselves; ``None`` while no record is held."""
        seconds = self._fetcher.lock_seconds()
        return None if seconds is None else round(seconds * 1000)

    async def _next_record(self) -> ShareRecord[KeyT, ValueT]:
        (record,) = await self._read(1, demand=self._max_poll_records, seconds=inf)
        return record

    async def _read(self, count: int, *, demand: int, seconds: float) -> list[ShareRecord[KeyT, ValueT]]:
        """Return records. Nothing is awaited after they are taken, so a cancellation cannot lose them."""
        fetcher = self._fetcher
        now = asyncio.get_running_loop().time
        deadline = now() + seconds
        with self._only_reader():
            if fetcher.buffer and now() - self._yielded_at > YIELD_SECONDS:
                await asyncio.sleep(0)
                self._yielded_at = now()
            try:
                timed_out = False
                while not (records := self._deliveries.take(count)) and not timed_out:
                    fetcher.want(demand)
                    await fetcher.wait_changed(deadline - now())
                    timed_out = now() >= deadline
                return records
            finally:
                fetcher.want(0)
                fetcher.active_at = now()

    @contextmanager
    def _only_reader(self) -> Iterator[None]:
        self._require_open()
        if self._reading:
            raise RuntimeError("another call is reading from this consumer: use run() to handle records concurrently")
        self._acknowledge_implicitly(AckType.ACCEPT)
        self._reading = True
        try:
            yield
        finally:
            self._reading = False

    def _acknowledge_implicitly(self, type_: AckType) -> None:
        # During ``run``, the records that were handed out belong to running handlers.
        if self._implicit and not self._reading:
            self._deliveries.acknowledge_all(type_)

    def _release_unseen(self) -> None:
        """Keep records from being accepted after a blocking call was interrupted, and may have dropped them."""
        self._acknowledge_implicitly(AckType.RELEASE)

    async def _report_failure(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except Exception as failure:
            self._fetcher.fail(failure)

    def _require_open(self) -> None:
        if self._state == "new":
            raise RuntimeError("the consumer is not started: use it as a context manager, or call start()")
        if self._state == "closed":
            raise ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the consumer is closed")
