"""The sessions of brokers: the time of the last heartbeat of each. Kept in memory; a new controller starts new ones."""

from msgspec import Struct

from ottla.model import Uuid


class BrokerSession(Struct, kw_only=True):
    epoch: int
    last_contact_ms: int
    metadata_offset: int = -1
    full_dirs: frozenset[Uuid] = frozenset()
    shutdown_offset: int | None = None
    """During a controlled shutdown: the metadata offset that all other brokers must reach before this one may stop."""


class LastContact(Struct, frozen=True, kw_only=True):
    """The time of the last answer of a node."""

    node_id: int
    at_ms: int


class BrokerSessions:
    """The sessions of all brokers that sent a heartbeat, or were unfenced when this controller started.

    The session of the broker in the controller's own process never expires: the broker runs if the controller runs, and
    a machine that was suspended must not fence itself when it wakes up.
    """

    def __init__(self, timeout_ms: int, *, own_broker_id: int) -> None:
        self._timeout_ms = timeout_ms
        self._own_broker_id = own_broker_id
        self._sessions: dict[int, BrokerSession] = {}

    def touch(self, broker_id: int, epoch: int, now_ms: int, *, metadata_offset: int = -1) -> BrokerSession:
        session = self._sessions.get(broker_id)
        if session is None or session.epoch != epoch:
            session = self._sessions[broker_id] = BrokerSession(epoch=epoch, last_contact_ms=now_ms)
        session.last_contact_ms = now_ms
        session.metadata_offset = max(session.metadata_offset, metadata_offset)
        return session

    def backdate(self, contact: LastContact) -> None:
        """Count a new session from an earlier contact. Half of it remains, for a broker to find this controller."""
        session = self._sessions.get(contact.node_id)
        if session is not None:
            session.last_contact_ms = max(contact.at_ms, session.last_contact_ms - self._timeout_ms // 2)

    def forget(self, broker_id: int) -> None:
        self._sessions.pop(broker_id, None)

    def session(self, broker_id: int) -> BrokerSession | None:
        return self._sessions.get(broker_id)

    def is_valid(self, broker_id: int, epoch: int, now_ms: int) -> bool:
        session = self._sessions.get(broker_id)
        return session is not None and session.epoch == epoch and now_ms < session.last_contact_ms + self._timeout_ms

    def has_heartbeat(self, broker_id: int) -> bool:
        """Return True if this controller has received a heartbeat in the broker's present session."""
        session = self._sessions.get(broker_id)
        return session is not None and session.metadata_offset >= 0

    def has_full_dirs(self) -> bool:
        """Return True if any broker has reported a full disk."""
        return any(session.full_dirs for session in self._sessions.values())

    def expired(self, now_ms: int) -> list[int]:
        """Return the brokers whose session has expired, the one with the oldest heartbeat first."""
        silent = [
            (session.last_contact_ms, broker_id)
            for broker_id, session in self._sessions.items()
            if broker_id != self._own_broker_id and now_ms >= session.last_contact_ms + self._timeout_ms
        ]
        return [broker_id for _, broker_id in sorted(silent)]

    def next_expiry(self) -> int | None:
        contacts = (
            session.last_contact_ms for broker_id, session in self._sessions.items() if broker_id != self._own_broker_id
        )
        earliest = min(contacts, default=None)
        return None if earliest is None else earliest + self._timeout_ms
