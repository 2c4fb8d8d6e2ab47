"""What ShareFetch and ShareAcknowledge do on a broker: keep sessions, apply acknowledgements, start fetches.

A session ends with its final request, or with the connection that opened it. Both release the member's records.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from ottla.broker.shares.delivery.dead_letter_topics import DeadLetterTopics
from ottla.broker.shares.delivery.fetch import Fetched, ShareFetch, ShareFetchLimits
from ottla.broker.shares.delivery.led_partitions import LedPartitions, MayRead
from ottla.broker.shares.delivery.metrics import add_counters, add_partition_gauges
from ottla.broker.shares.delivery.parts import DeliveryParts
from ottla.broker.shares.service import Shares
from ottla.config.groups.values import broker_value
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.net.connection import Connection
from ottla.net.deferred import Deferred, all_of
from ottla.runtime.metrics import Exposition
from ottla.shares.delivery.acknowledgements import AcknowledgementBatch, AcknowledgeType, read_acknowledgements
from ottla.shares.delivery.sessions import Member, SessionEnd, ShareSession, ShareSessions, member_of
from ottla.shares.state import DeliveryState, SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.in_flight import DeliveryWait

type Acknowledged = dict[SharePartitionKey, KafkaError | None]


class ShareDelivery:
    def __init__(self, shares: Shares, dead_letter_topics: DeadLetterTopics) -> None:
        self._parts = DeliveryParts(shares, dead_letter_topics)
        self.partitions = LedPartitions(self._parts)
        self.sessions = ShareSessions(broker_value(shares.parts.config().properties, "group.share.max.share.sessions"))
        self._stop_watching: dict[ShareSession, Callable[[], None]] = {}
        self._fetches: dict[ShareSession, ShareFetch] = {}

    def acquired_count(self, key: SharePartitionKey) -> int:
        """Return the number of offsets that members have locked now."""
        led = self.partitions.get(key)
        return 0 if led is None else led.count(DeliveryState.ACQUIRED)

    def dead_letter_error(self, key: SharePartitionKey) -> str | None:
        """Return the reason why records wait for their dead-letter topic, or None if the last write has succeeded."""
        led = self.partitions.get(key)
        return None if led is None else led.dead_letter_error

    def wait(self, key: SharePartitionKey) -> DeliveryWait | None:
        """Return for how long members have had a backlog without progress, or None if they have none."""
        led = self.partitions.get(key)
        return None if led is None else led.observe_wait()

    def completion_age_ms(self, key: SharePartitionKey) -> int | None:
        """Return the time since a member has last completed a record, or None if this leader has seen none."""
        led = self.partitions.get(key)
        return None if led is None else led.completion_age_ms()

    def add_metrics(self, exposition: Exposition) -> None:
        exposition.gauge("ottla_share_sessions", "Open share sessions.").add(len(self.sessions))
        add_counters(exposition, self._parts.counters)
        add_partition_gauges(exposition, self.partitions)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        self.partitions.on_image(delta)

    def close(self) -> None:
        self.partitions.close()
        self._parts.drop_log.close()

    # -- sessions ----------------------------------------------------------------------------------------------------

    def admit(self, group_id: str | None, member_id: str | None) -> Member:
        """Return the sender of a request. Raises ``KafkaError``, also if the cluster has no share groups."""
        if not self._parts.node.partitions.image.features.get("share.version"):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "Share groups need the feature share.version=1.")
        return member_of(group_id, member_id)

    def open_session(self, member: Member, connection: Connection | None) -> ShareSession:
        """Begin a session. If it replaces one, the member keeps its records. Raises ``KafkaError``."""
        if (previous := self.sessions.get(member)) is not None:
            self._end(previous)
        session = self.sessions.open(member)
        if connection is not None:
            self._stop_watching[session] = connection.watch_close(partial(self._disconnected, session, connection))
        return session

    def update_session(
        self, session: ShareSession, requested: Iterable[SharePartitionKey], forgotten: Collection[SharePartitionKey]
    ) -> None:
        """Change the partitions of a session. Raises ``KafkaError``."""
        for key in session.update(requested, forgotten):
            # The group may have been empty until now, and only an empty group can be reset or deleted.
            if (led := self.partitions.get(key)) is not None:
                led.stored.check()
        for key in forgotten:
            if (led := self.partitions.get(key)) is not None:
                led.forget_member(session.member.member_id)

    def load(self, session: ShareSession, may_read: MayRead) -> None:
        """Begin to load the session's partitions, which fixes their start offsets. A later fetch reports errors."""
        for key in session.partitions():
            with suppress(KafkaError):
                self.partitions.require(key, may_read).stored.refresh()

    def close_session(self, session: ShareSession, cause: SessionEnd = SessionEnd.CLOSED) -> None:
        """End a session and release its records."""
        self._end(session)
        for led in self.partitions.of_group(session.member.group_id):
            led.release_member(session.member.member_id, cause)

    def _disconnected(self, session: ShareSession, connection: Connection) -> None:
        self.close_session(session, SessionEnd.DISMISSED if connection.has_hung_up else SessionEnd.LOST)

    def _end(self, session: ShareSession) -> None:
        self.sessions.close(session)
        if session in self._stop_watching:
            self._stop_watching.pop(session)()
        if session in self._fetches:
            self._fetches[session].answer()

    # -- records -----------------------------------------------------------------------------------------------------

    def acknowledge(
        self,
        session: ShareSession,
        batches: Mapping[SharePartitionKey, Sequence[AcknowledgementBatch]],
        may_read: MayRead,
        *,
        may_renew: bool,
    ) -> Deferred[Acknowledged]:
        """Apply acknowledgements at once. The result resolves when those of each partition are committed or failed."""
        outcomes: list[Deferred[KafkaError | None]] = []
        for key, own in batches.items():
            outcome: Deferred[KafkaError | None] = Deferred()
            outcomes.append(outcome)
            try:
                acknowledgements = read_acknowledgements(own, may_renew=may_renew)
                led = self.partitions.require(key, may_read)
                if acknowledgements:
                    led.acknowledge(session.member.member_id, acknowledgements, outcome.set)
                    count = sum(end - first for first, end, kind in acknowledgements if kind != AcknowledgeType.RENEW)
                    session.pace.record_acknowledged(count, self._parts.lock_time_ms())
                else:
                    outcome.set(None)
            except KafkaError as error:
                outcome.set(error.with_traceback(None))
        return all_of(outcomes).map(lambda errors: dict(zip(batches, errors, strict=True)))

    def fetch(self, session: ShareSession, limits: ShareFetchLimits, may_read: MayRead) -> Deferred[Fetched]:
        """Acquire records for an open session. An earlier fetch of it that still waits is answered without any."""
        if session in self._fetches:
            self._fetches[session].answer()
        find = partial(self.partitions.require, may_read=may_read)
        fetch = self._fetches[session] = ShareFetch(session, limits, find, self._parts)
        result = fetch.result.map(partial(self._fetched, session))
        fetch.start()
        return result

    def _fetched(self, session: ShareSession, fetched: Fetched) -> Fetched:
        del self._fetches[session]
        node = self._parts.node
        for key, outcome in fetched.items():
            if (topic := node.partitions.image.topics_by_id.get(key.topic_id)) is not None:
                size = 0 if isinstance(outcome, KafkaError) else len(outcome.records)
                node.counters.record_fetch(topic.name, size, failed=not size, from_follower=False)
        return fetched
