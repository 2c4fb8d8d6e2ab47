"""The replication slot and its connection: creation, the server's history, and the stream with its feedback."""

import re
import struct
import threading
import time
from collections.abc import Generator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple
from uuid import uuid4

import psycopg
from psycopg import pq

from ottla.connect.api import PermanentError, SourceContext, Values
from ottla.connect.connectors.postgres.connection import Connection, identifier, literal
from ottla.connect.connectors.postgres.pgoutput import EPOCH_MICROSECONDS
from ottla.connect.connectors.postgres.position import format_lsn, parse_lsn
from ottla.connect.connectors.postgres.settings import Options, SetupError

_STATUS: Final = struct.Struct(">cQQQq?")
_HISTORY_ENTRY: Final = re.compile(rb"^\s*(\d+)\s+([0-9A-F]+/[0-9A-F]+)", re.MULTILINE)
_RELEASE_SECONDS: Final = 5.0
"""The server needs a moment to notice that the slot's previous client has gone."""


class System(NamedTuple):
    id: str
    """The identifier of the cluster, which its standbys and backups share."""
    timeline: int
    wal_end: int


class SlotState(NamedTuple):
    confirmed: int
    retained_bytes: int
    is_lost: bool
    is_active: bool


class Slot:
    """While it streams, a thread sends status updates, so that the server does not time out if the task is blocked."""

    def __init__(self, config: Values, context: SourceContext, queries: Connection) -> None:
        self._options = Options.parse(config)
        self.name = self._options.slot
        self._queries = queries
        try:
            self._connection = Connection(config, context, replication=True)
        except psycopg.OperationalError as error:
            # Hosted servers grant the right in other ways, so the attribute only explains a failure.
            if queries.value("SELECT rolsuper OR rolreplication FROM pg_roles WHERE rolname = session_user"):
                raise
            role = self._options.user
            raise SetupError(
                f"the role {role} lacks the attribute REPLICATION ({error}): ALTER ROLE {identifier(role)} REPLICATION"
            ) from error
        self._confirmed = 0
        self._temporary: str | None = None
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._feedback: threading.Thread | None = None

    @property
    def received_bytes(self) -> int:
        return self._connection.received_bytes

    def identify(self) -> System:
        system_id, timeline, lsn, _ = self._connection.query("IDENTIFY_SYSTEM")[0]
        return System(system_id, int(timeline), parse_lsn(lsn))

    def timeline_ends(self, timeline: int) -> dict[int, int]:
        """Return the earlier timelines that led to one, each with the LSN at which the server left it."""
        if timeline == 1:
            return {}
        # The column is `bytea` in some versions, but never escaped. A reason may be in any encoding.
        result = self._connection.libpq.exec_(f"TIMELINE_HISTORY {timeline}".encode())
        if result.status != pq.ExecStatus.TUPLES_OK:
            raise psycopg.errors.error_from_result(result)
        entries = _HISTORY_ENTRY.findall(result.get_value(0, 1) or b"")
        return {int(parent): parse_lsn(lsn.decode()) for parent, lsn in entries}

    def state(self) -> SlotState | None:
        """Return None if the slot does not exist."""
        slot = self._queries.value(
            f"SELECT to_jsonb(slot) FROM pg_replication_slots slot WHERE slot_name = {literal(self.name)}"
        )
        if slot is None:
            return None
        if (slot["plugin"], slot["database"]) != ("pgoutput", self._options.database):
            raise PermanentError(
                f"the slot {self.name} is for the plugin {slot['plugin']} and the database {slot['database']}, but "
                "this connector needs one for pgoutput and its own database: set another slot.name"
            )
        is_lost = slot.get("wal_status") == "lost" or bool(slot.get("conflicting") or slot.get("invalidation_reason"))
        retained = 0 if slot["restart_lsn"] is None else wal_end(self._queries) - parse_lsn(slot["restart_lsn"])
        return SlotState(parse_lsn(slot["confirmed_flush_lsn"] or "0/0"), retained, is_lost, slot["active"])

    def wait_until_released(self) -> Generator[bool, None, SlotState | None]:
        """Return the state once no other client has the slot. Raises ``ConnectionError``."""
        deadline = time.monotonic() + _RELEASE_SECONDS
        while (state := self.state()) is not None and state.is_active:
            if time.monotonic() > deadline:
                raise ConnectionError(f"the slot {self.name} is in use; each connector needs its own slot.name")
            time.sleep(0.01)
            yield False
        return state

    def create(self, *, temporary: bool = False) -> Generator[bool, None, tuple[int, str]]:
        """Create the slot, or a temporary one that lasts until this connection closes.

        Return its LSN, and the name of a snapshot at that LSN, which is valid until the next command.
        """
        name = f"ottla_{uuid4().hex} TEMPORARY" if temporary else identifier(self.name)
        # Debezium also creates an ordinary slot on earlier versions.
        failover = self._options.is_failover_slot and self._connection.version >= 17 and not temporary
        options = "(SNAPSHOT 'export', FAILOVER)" if failover else "EXPORT_SNAPSHOT"
        rows = yield from self._connection.run(
            f"CREATE_REPLICATION_SLOT {name} LOGICAL pgoutput {options}", extended=False
        )
        created, lsn, snapshot, _ = map(str, rows[0])
        self._temporary = created if temporary else None
        return parse_lsn(lsn), snapshot

    def release_snapshot(self) -> None:
        """End the export of a snapshot, once a transaction has imported it."""
        self._connection.query(f"DROP_REPLICATION_SLOT {self._temporary}" if self._temporary else "IDENTIFY_SYSTEM")

    def drop(self) -> None:
        self._queries.query(f"SELECT pg_drop_replication_slot({literal(self.name)})")

    def start(self, lsn: int, publications: Sequence[str]) -> Generator[bool]:
        """Stream the transactions that commit at or after an LSN."""
        timeout_ms = self._connection.value("SELECT setting::int FROM pg_settings WHERE name = 'wal_sender_timeout'")
        names = ",".join(map(identifier, publications))
        options = ["proto_version '1'", f"publication_names {literal(names)}"]
        if self._connection.version >= 14:
            options.append("messages 'true'")
        if self._options.origin is not None:
            options.append(f"origin {literal(self._options.origin)}")
        command = f"START_REPLICATION SLOT {identifier(self.name)} LOGICAL {format_lsn(lsn)} ({', '.join(options)})"
        yield from self._connection.run(command, extended=False)
        seconds = min(timeout_ms / 4 or 10_000, 10_000) / 1000
        self._feedback = threading.Thread(target=self._send_feedback, args=(seconds,), name="feedback", daemon=True)
        self._feedback.start()

    def receive(self, count: int, seconds: float) -> list[bytes]:
        """Return up to ``count`` messages, after waiting up to ``seconds`` for the first."""
        with self._lock:
            messages, ended = self._connection.copy_data(count)
        if ended:
            raise ConnectionError("the server has ended the replication stream")
        if not messages and seconds and self._connection.wait(seconds):
            return self.receive(count, 0)
        return messages

    def confirm(self, lsn: int) -> None:
        """Let the server discard the WAL before an LSN. Only call it with a position that Kafka has committed."""
        if self._options.advances_slot and lsn > self._confirmed:
            self._confirmed = lsn
            if self._feedback is not None:
                with suppress(psycopg.Error):  # The next poll reports it.
                    self.send_status()

    def send_status(self, *, reply: bool = False) -> None:
        """Send a standby status update. With ``reply``, the server answers with a keepalive."""
        lsn, now = self._confirmed, time.time_ns() // 1000 - EPOCH_MICROSECONDS
        with self._lock:
            self._connection.libpq.put_copy_data(_STATUS.pack(b"r", lsn, lsn, lsn, now, reply))
            self._connection.libpq.flush()

    def close(self) -> None:
        self._closing.set()
        if self._feedback is not None:
            self._feedback.join()
        self._connection.close()

    def _send_feedback(self, seconds: float) -> None:
        with suppress(psycopg.Error):  # The next poll reports it.
            while not self._closing.wait(seconds):
                self.send_status()


def wal_end(connection: Connection) -> int:
    """Return the LSN up to which the server can decode."""
    end = "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END"
    return parse_lsn(connection.value(f"SELECT ({end})::text"))
