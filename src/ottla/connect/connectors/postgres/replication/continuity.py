"""Whether the server can stream every change after a stored offset, and still has every change before it.

An LSN alone proves neither. After a failover or a restore, the server writes other transactions at the same LSNs. So
the offset also names the cluster, the timeline, the last transaction and the publications.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from ottla.connect.api import SourceOffset
from ottla.connect.connectors.postgres import pgoutput
from ottla.connect.connectors.postgres.connection import WAIT_SECONDS, Connection
from ottla.connect.connectors.postgres.position import Position, format_lsn
from ottla.connect.connectors.postgres.replication.choice import stored_oids
from ottla.connect.connectors.postgres.replication.setup import Setup
from ottla.connect.connectors.postgres.slot import Slot, SlotState

_MESSAGES_PER_READ: Final = 1024
_UPGRADE_KEEPS_SLOTS_FROM: Final = 17
_TIMELINE: Final = """
SELECT CASE WHEN pg_is_in_recovery() THEN (SELECT min_recovery_end_timeline FROM pg_control_recovery())
    ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END
"""


class GapError(Exception):
    """The topics may differ from the tables in ways that the stream cannot repair."""


class Continuity:
    """The history of the server that a slot is connected to."""

    def __init__(self, slot: Slot, queries: Connection, setup: Setup) -> None:
        self._slot = slot
        self._queries = queries
        self._setup = setup
        self._system = slot.identify()
        self._timeline = self._system.timeline
        self._started: int = queries.value("SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1000)::bigint")

    def offset(self) -> dict[str, Any]:
        """Return the fields that ``resume`` needs besides the position."""
        return {
            "system_id": self._system.id,
            "timeline": self._timeline,
            "server_version": self._queries.version,
            "server_started": self._started,
        }

    def follow_timeline(self) -> None:
        """Notice a promotion: the stream of a standby goes on through it."""
        if self._setup.situation.is_standby:
            self._timeline = max(self._timeline, self._queries.value(_TIMELINE))

    def resume(
        self, stored: SourceOffset, state: SlotState | None, connect: Callable[[], Slot]
    ) -> Generator[bool, None, Position]:
        """Return where to stream from. Raises ``GapError``. ``connect`` opens another connection to the slot."""
        position = Position.restore(stored)
        lsn = format_lsn(position.furthest)
        slot = self._slot.name
        is_upgraded = self._is_upgraded(stored, state, position)
        if stored.get("system_id") not in (None, self._system.id) and not is_upgraded:
            raise GapError(f"the offset {lsn} is from another PostgreSQL cluster")
        if state is None:
            raise GapError(f"the slot {slot} no longer exists, so the changes after {lsn} are lost")
        if state.is_lost:
            raise GapError(f"the server has invalidated the slot {slot}, so the changes after {lsn} are lost")
        self._check_publications(stored, is_upgraded=is_upgraded)
        if is_upgraded:
            # Nothing proves that this is the same slot. The publications are new objects, so all tables are backfilled.
            return Position(state.confirmed)
        is_same_process = stored.get("server_started") == self._started
        if not is_same_process:
            self._check_timeline(stored.get("timeline", self._timeline), position)
        if position.furthest > self._system.wal_end:
            raise GapError(
                f"the offset {lsn} is beyond the server's WAL, as after a restore or a failover that lost commits"
            )
        if state.confirmed > position.furthest and not self._setup.situation.options.trusts_slot:
            raise GapError(
                f"the slot {slot} is at {format_lsn(state.confirmed)}, so the changes after "
                f"{format_lsn(position.furthest)} are lost"
            )
        has_same_publications = stored_oids(stored) == [found.oid for found in self._setup.choice.publications]
        if not is_same_process and has_same_publications:
            yield from self._check_last_transaction(position, state, connect)
        return position

    def _is_upgraded(self, stored: SourceOffset, state: SlotState | None, position: Position) -> bool:
        """Return True after `pg_upgrade`, which makes a new cluster that continues the LSNs and has the slots."""
        if state is None or stored.get("system_id") == self._system.id:
            return False
        is_newer = _UPGRADE_KEEPS_SLOTS_FROM <= stored.get("server_version", 0) < self._queries.version
        return is_newer and state.confirmed >= position.furthest

    def _check_publications(self, stored: SourceOffset, *, is_upgraded: bool) -> None:
        """The server decodes each change with the publications of its time: it fails or skips where one is missing."""
        situation = self._setup.situation
        choice = self._setup.choice
        previous = situation.stored_name
        is_switched = choice.main.name != previous
        if is_switched and situation.options.publication is None:
            raise GapError(f"the publication {previous} has been dropped, so the slot's changes cannot be decoded")
        oids = [] if is_switched or is_upgraded else stored_oids(stored)
        for publication in choice.publications:
            if publication.name not in situation.publications:
                raise GapError(
                    f"the publication {publication.name} does not exist, so the slot's changes cannot be decoded"
                )
            if oids and publication.oid not in oids:
                raise GapError(
                    f"the publication {publication.name} was dropped and created again, so the changes in between "
                    "cannot be decoded"
                )

    def _check_timeline(self, timeline: int, position: Position) -> None:
        """Move a position back to where the server has left its timeline, unless the topics have later commits."""
        if timeline == self._timeline:
            return
        lsn = format_lsn(position.furthest)
        fork = self._slot.timeline_ends(self._timeline).get(timeline)
        if fork is None:
            raise GapError(
                f"the offset {lsn} is on timeline {timeline}, which is not in the history of the server's timeline "
                f"{self._timeline}: this is a former primary, or a restored backup"
            )
        if position.horizon > fork:
            raise GapError(
                f"the offset {lsn} is on timeline {timeline}, which the server left at {format_lsn(fork)}: after a "
                "failover or a restore, it lacks commits that the topics have"
            )
        # What was lost did not concern the captured tables, but the new timeline's commits at those LSNs may.
        position.complete = min(position.complete, fork)

    def _check_last_transaction(
        self, position: Position, state: SlotState, connect: Callable[[], Slot]
    ) -> Generator[bool]:
        """Decode the WAL from the last transaction to the position again. It must have that one, and no other.

        A copy of the data directory that is started without recovery stays on its timeline, so only this reveals it.
        """
        final = position.final_lsn
        start = max(position.read_lsn if final is None else final, state.confirmed)
        end = position.complete if final is None else max(position.complete, final + 1)
        if start >= end:
            return
        expected = [(final, position.commit_micros)] if final == start else []
        found = []
        if end <= self._system.wal_end:
            replay = connect()
            try:
                yield from replay.start(start, self._setup.publication_names)
                found = yield from _transactions_before(replay, end)
            finally:
                replay.close()
            yield from self._slot.wait_until_released()
        if found != expected:
            raise GapError(
                f"the server's WAL before the offset {format_lsn(end)} has other transactions than the topics, as "
                "after a restore from a backup"
            )


def _transactions_before(slot: Slot, end: int) -> Generator[bool, None, list[tuple[int, int]]]:
    """Return the LSN and the time of the first two commits in a stream that are before an LSN."""
    found: list[tuple[int, int]] = []
    while True:
        messages = slot.receive(_MESSAGES_PER_READ, WAIT_SECONDS)
        for data in messages:
            if data[0] == pgoutput.KEEPALIVE:
                if pgoutput.unpack_lsn(data)[0] >= end:
                    return found
            elif data[pgoutput.KIND] == pgoutput.BEGIN:
                final, micros, _ = pgoutput.parse_begin(data)
                if final >= end:
                    return found
                found.append((final, micros))
                if len(found) == 2 or final + 1 == end:
                    return found
        if not messages:
            slot.send_status(reply=True)
        yield bool(messages)
