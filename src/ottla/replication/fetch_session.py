"""Fetch sessions (KIP-227, with topic ids KIP-516).

The broker remembers the partitions that a client fetches. So a request contains only changed partitions, and an answer
only those with news. A request names a session and an epoch:
- Epoch 0 requests all partitions and a new session.
- Epoch -1 requests all partitions without a session, and closes the named one.
- Any other epoch must be the next one of the session.

Partitions have the key ``(topic id or name, partition)``: ids in sessions of Fetch 13 and later, names before. The
caller finds the names for ids.

A partition of a session is *active* or *idle*. A fetch reads only the active ones. The caller marks a partition as idle
when the client has all of it, and activates it when it changes. A request that names a partition activates it too.

The cache has a limited number of sessions. A new session replaces one that was not used for two minutes, or a settled
one (older than that) of lower worth: a consumer's before a follower's, the smaller before the larger. A follower's
session can also replace a consumer's that is not settled. If no session can be replaced, the client gets session id 0
and fetches without one.
"""

from collections.abc import Callable, Iterable, Mapping
from random import Random
from typing import Final, Protocol

from msgspec import Struct

from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError

__all__ = [
    "FINAL_EPOCH",
    "INITIAL_EPOCH",
    "NO_SESSION",
    "FetchAnswer",
    "FetchContext",
    "FetchPartition",
    "FetchSession",
    "FetchSessionCache",
    "IdleWatch",
    "PartitionKey",
    "PartitionOutcome",
]

NO_SESSION: Final = 0
INITIAL_EPOCH: Final = 0
FINAL_EPOCH: Final = -1
EPOCH_MAX: Final = 2**31 - 1
SLOTS_DEFAULT: Final = 1000
EVICTION_MS_DEFAULT: Final = 120_000
NO_HIGH_WATERMARK: Final = -1
_NEVER_ANSWERED: Final = (NO_HIGH_WATERMARK, -1)

PartitionKey = tuple[Uuid | str, int]


class FetchPartition(Struct, frozen=True, gc=False):
    """One partition of a client's request. -1 stands for no epoch, and for no log start offset in a consumer's
    request."""

    fetch_offset: int
    max_bytes: int
    current_leader_epoch: int = -1
    last_fetched_epoch: int = -1
    log_start_offset: int = -1


class PartitionOutcome(Struct, frozen=True, gc=False):
    """The facts that decide whether an incremental answer includes a partition."""

    records_bytes: int
    high_watermark: int
    log_start_offset: int
    error_code: int = 0
    preferred_replica: bool = False
    diverging_epoch: bool = False


class FetchAnswer(Struct, frozen=True):
    """The session's part of an answer: error, session id, and the partitions to include, in order."""

    error_code: ErrorCode
    session_id: int
    partitions: list[PartitionKey]


class IdleWatch(Protocol):
    """The watch on an idle partition, which activates it at its next change."""

    def cancel(self) -> None:
        """Stop watching, because the partition is no longer idle."""


class FetchSession:
    """The partitions that one client fetches.

    ``partitions`` is in the order in which they are read: those that had data move to the end. ``answered`` has the
    high watermark and the log start offset that the client was last told for each.
    """

    __slots__ = (
        "_active",
        "_idle",
        "_next_rank",
        "_ranks",
        "_terms",
        "answered",
        "created_ms",
        "epoch",
        "from_follower",
        "is_closed",
        "last_used_ms",
        "on_activated",
        "partitions",
        "session_id",
        "settled",
        "size",
        "uses_topic_ids",
    )

    def __init__(
        self,
        session_id: int,
        partitions: dict[PartitionKey, FetchPartition],
        answered: dict[PartitionKey, tuple[int, int]],
        *,
        from_follower: bool,
        uses_topic_ids: bool,
        now_ms: int,
    ) -> None:
        self.session_id = session_id
        self.partitions = partitions
        self.answered = answered
        self.from_follower = from_follower
        self.uses_topic_ids = uses_topic_ids
        self.created_ms = now_ms
        self.last_used_ms = now_ms
        self.epoch = 1
        self.settled = False
        self.size = len(partitions)
        """The number of partitions at the last use. ``settled`` is updated then, too."""
        self.is_closed = False
        self.on_activated: Callable[[PartitionKey], None] | None = None
        """Called when an idle partition becomes active while a fetch waits."""
        self._active = set(partitions)
        self._idle: dict[PartitionKey, IdleWatch] = {}
        self._ranks = {key: rank for rank, key in enumerate(partitions)}
        """Sorts the active partitions into the order of ``partitions`` without a look at the idle ones."""
        self._next_rank = len(partitions)
        self._terms: object = None

    def active(self, terms: object) -> list[PartitionKey]:
        """Return the partitions that a fetch must read, in order.

        ``terms`` are the fields of the request on which the answer for every partition depends. If they differ from
        those of the previous fetch, all partitions become active.
        """
        if terms != self._terms:
            self._terms = terms
            self._activate_all()
        keys = sorted(self._active, key=self._ranks.__getitem__)
        self._active = set(keys)  # A set does not shrink, and iterating it takes as long as when it was largest.
        return keys

    def rank(self, key: PartitionKey) -> int:
        """Return a number that sorts partitions into the order in which they are read."""
        return self._ranks.get(key, -1)

    def set_idle(self, key: PartitionKey, watch: IdleWatch) -> None:
        """Leave an active partition out of all fetches until ``activate`` is called for it."""
        self._active.remove(key)
        self._idle[key] = watch

    def activate(self, key: PartitionKey) -> None:
        """Make fetches read a partition again, if it is idle."""
        watch = self._idle.pop(key, None)
        if watch is not None:
            watch.cancel()
            self._active.add(key)
            if self.on_activated is not None:
                self.on_activated(key)

    def update(self, requested: Mapping[PartitionKey, FetchPartition], forgotten: Iterable[PartitionKey]) -> None:
        """Apply an incremental request. It replaces a fetch that still waits."""
        self.on_activated = None
        for key, position in requested.items():
            is_new = key not in self.partitions
            self.partitions[key] = position
            if is_new:
                self.answered[key] = _NEVER_ANSWERED
                self._active.add(key)
                self.move_to_end(key)
            else:
                self.activate(key)
        for key in forgotten:
            if key in self.partitions:
                self.activate(key)
                self._active.remove(key)
                del self.partitions[key], self.answered[key], self._ranks[key]

    def move_to_end(self, key: PartitionKey) -> None:
        """Read a partition after all others from now on."""
        self.partitions[key] = self.partitions.pop(key)
        self._ranks[key] = self._next_rank
        self._next_rank += 1

    def close(self) -> None:
        """Cancel all watches. A fetch that still waits continues with all partitions."""
        self.is_closed = True
        self._activate_all()

    def _activate_all(self) -> None:
        for key in tuple(self._idle):
            self.activate(key)

    @property
    def worth(self) -> tuple[bool, int, int]:
        return self.from_follower, self.size, self.session_id


class FetchContext:
    """One fetch. The caller reads ``partitions`` in order and then calls ``finish`` once for the contents of the
    answer.

    For an incremental fetch ``partitions`` belongs to the session, and the client's next request changes it. If this
    fetch is not answered by then, its answer is an error.
    """

    __slots__ = ("_cache", "_create", "_session", "from_follower", "partitions", "uses_topic_ids")

    def __init__(
        self,
        cache: "FetchSessionCache",
        partitions: Mapping[PartitionKey, FetchPartition],
        *,
        session: FetchSession | None = None,
        create: bool = False,
        from_follower: bool = False,
        uses_topic_ids: bool = False,
    ) -> None:
        self.partitions = partitions
        self.from_follower = from_follower
        self.uses_topic_ids = uses_topic_ids
        self._cache = cache
        self._session = None if session is None else (session, session.epoch)
        self._create = create

    @property
    def session_id(self) -> int:
        """The id of the continued session. A new session has no id before ``finish``."""
        return NO_SESSION if self._session is None else self._session[0].session_id

    @property
    def session(self) -> FetchSession | None:
        """The continued session, unless it was closed or a later request has replaced this fetch."""
        if self._session is None:
            return None
        session, epoch = self._session
        return session if session.epoch == epoch and not session.is_closed else None

    def told(self, key: PartitionKey) -> tuple[int, int] | None:
        """Return the high watermark and the log start offset in the last answer for a partition, if there was one."""
        return None if self._session is None else self._session[0].answered.get(key)

    def finish(self, outcomes: Mapping[PartitionKey, PartitionOutcome], now_ms: int) -> FetchAnswer:
        """Decide which of ``outcomes`` the answer includes, and remember them."""
        if self._session is None:
            session_id = NO_SESSION
            if self._create:
                session_id = self._cache.create(self, outcomes, now_ms)
            return FetchAnswer(ErrorCode.NONE, session_id, list(outcomes))
        session, epoch = self._session
        if session.epoch != epoch:
            return FetchAnswer(ErrorCode.INVALID_FETCH_SESSION_EPOCH, session.session_id, [])
        included: list[PartitionKey] = []
        answered = session.answered
        for key, outcome in outcomes.items():
            known = answered.get(key)
            if known is None:
                continue
            ends = outcome.high_watermark, outcome.log_start_offset
            if known == ends and not (
                outcome.records_bytes or outcome.error_code or outcome.preferred_replica or outcome.diverging_epoch
            ):
                continue
            included.append(key)
            answered[key] = _answered_offsets(outcome)
            if outcome.records_bytes:
                session.move_to_end(key)
        return FetchAnswer(ErrorCode.NONE, session.session_id, included)

    def throttled(self) -> FetchAnswer:
        """Return an answer without partitions, for a throttled client. Called instead of ``finish``."""
        if self._session is None:
            return FetchAnswer(ErrorCode.NONE, NO_SESSION, [])
        session, epoch = self._session
        error = ErrorCode.NONE if session.epoch == epoch else ErrorCode.INVALID_FETCH_SESSION_EPOCH
        return FetchAnswer(error, session.session_id, [])


class FetchSessionCache:
    """All sessions of a broker. Session ids come from ``rng``."""

    __slots__ = ("_rng", "_sessions", "eviction_ms", "evictions", "partitions_cached", "slots")

    def __init__(self, *, rng: Random, slots: int = SLOTS_DEFAULT, eviction_ms: int = EVICTION_MS_DEFAULT) -> None:
        self.slots = slots
        self.eviction_ms = eviction_ms
        self.evictions = 0
        self.partitions_cached = 0
        self._rng = rng
        self._sessions: dict[int, FetchSession] = {}
        """The sessions by id, the least recently used first."""

    def __len__(self) -> int:
        return len(self._sessions)

    def open(
        self,
        session_id: int,
        session_epoch: int,
        partitions: Mapping[PartitionKey, FetchPartition],
        forgotten: Iterable[PartitionKey] = (),
        *,
        uses_topic_ids: bool,
        from_follower: bool = False,
        now_ms: int,
    ) -> FetchContext:
        """Begin a fetch: continue the session, or request a new one.

        Raises ``KafkaError`` for the whole answer: FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH,
        FETCH_SESSION_TOPIC_ID_ERROR (a session does not change between names and ids).
        """
        if session_epoch in (INITIAL_EPOCH, FINAL_EPOCH):
            if session_id != NO_SESSION:
                self.close(session_id)
            return FetchContext(
                self,
                partitions,
                create=session_epoch == INITIAL_EPOCH,
                from_follower=from_follower,
                uses_topic_ids=uses_topic_ids,
            )
        session = self._continued(session_id, session_epoch, uses_topic_ids)
        session.update(partitions, forgotten)
        if not session.partitions:
            self.close(session_id)
            return FetchContext(self, partitions, from_follower=from_follower, uses_topic_ids=uses_topic_ids)
        self._touch(session, now_ms)
        session.epoch = _next_epoch(session.epoch)
        return FetchContext(
            self,
            session.partitions,
            session=session,
            from_follower=from_follower,
            uses_topic_ids=uses_topic_ids,
        )

    def close(self, session_id: int) -> bool:
        """Remove a session. Return True if it existed."""
        session = self._sessions.pop(session_id, None)
        if session is None:
            return False
        session.close()
        self.partitions_cached -= session.size
        return True

    def create(self, context: FetchContext, outcomes: Mapping[PartitionKey, PartitionOutcome], now_ms: int) -> int:
        """Create a session with the partitions of ``context``. Return its id, or ``NO_SESSION`` if there is no room."""
        if len(self._sessions) >= self.slots and not self._evict(context.from_follower, len(outcomes), now_ms):
            return NO_SESSION
        partitions = {key: context.partitions[key] for key in outcomes}
        answered = {key: _answered_offsets(outcome) for key, outcome in outcomes.items()}
        session_id = self._rng.randrange(1, EPOCH_MAX)
        while session_id in self._sessions:
            session_id = self._rng.randrange(1, EPOCH_MAX)
        self._sessions[session_id] = FetchSession(
            session_id,
            partitions,
            answered,
            from_follower=context.from_follower,
            uses_topic_ids=context.uses_topic_ids,
            now_ms=now_ms,
        )
        self.partitions_cached += len(partitions)
        return session_id

    def _continued(self, session_id: int, session_epoch: int, uses_topic_ids: bool) -> FetchSession:
        session = self._sessions.get(session_id)
        if session is None:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND, f"no fetch session {session_id}")
        if session.epoch != session_epoch:
            raise KafkaError(
                ErrorCode.INVALID_FETCH_SESSION_EPOCH,
                f"fetch session {session_id} expects epoch {session.epoch}, not {session_epoch}",
            )
        if session.uses_topic_ids != uses_topic_ids:
            raise KafkaError(
                ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
                f"fetch session {session_id} {'uses' if session.uses_topic_ids else 'does not use'} topic ids",
            )
        return session

    def _touch(self, session: FetchSession, now_ms: int) -> None:
        del self._sessions[session.session_id]
        self._sessions[session.session_id] = session
        session.last_used_ms = now_ms
        session.settled = now_ms - session.created_ms > self.eviction_ms
        self.partitions_cached += len(session.partitions) - session.size
        session.size = len(session.partitions)

    def _evict(self, from_follower: bool, size: int, now_ms: int) -> bool:
        """Make room for a session of ``size`` partitions. Return True if one was removed."""
        oldest = next(iter(self._sessions.values()), None)
        if oldest is None:
            return False
        if now_ms - oldest.last_used_ms > self.eviction_ms:
            victim = oldest
        else:
            candidates = [
                session
                for session in self._sessions.values()
                if session.settled or (from_follower and not session.from_follower)
            ]
            if not candidates:
                return False
            victim = min(candidates, key=_worth)
            if (from_follower, size, 0) < victim.worth:
                return False
        self.close(victim.session_id)
        self.evictions += 1
        return True


def _answered_offsets(outcome: PartitionOutcome) -> tuple[int, int]:
    """Return the offsets to remember. After an error the next success is included in the answer again."""
    return NO_HIGH_WATERMARK if outcome.error_code else outcome.high_watermark, outcome.log_start_offset


def _worth(session: FetchSession) -> tuple[bool, int, int]:
    return session.worth


def _next_epoch(epoch: int) -> int:
    return 1 if epoch == EPOCH_MAX else epoch + 1
