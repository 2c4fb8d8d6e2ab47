"""The tables that are still to be read, and how far each has been read.

Each table has a source partition of its own, so that progress is committed with its rows, and an offset stays small
however many tables there are. The offset remains after the snapshot: it tells a table that the connector has captured
all along from one that was added to the include list.

Reading a whole table is a backfill: besides its ``Request`` it has a ``Backfill``, which remains until the keys
that are only in the topic have been deleted (``backfills``). The field `snapshot` of the offset is then `deleting`.
"""

from collections.abc import Callable, Iterable, Sequence
from hashlib import blake2b
from typing import Final, Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import SourceContext, SourceOffset, SourcePartition
from ottla.connect.connectors.debezium.filters import TableId
from ottla.runtime.logging import get_logger

Mode = Literal["blocking", "incremental"]

SIGNAL_ADVICE: Final = "send an execute-snapshot signal for it"
_INTERRUPTIONS_MAX: Final = 2
_log = get_logger(__name__)


class Request(Struct, frozen=True):
    """A snapshot of one table."""

    table: TableId
    mode: Mode
    condition: str | None = None
    """In SQL: selects the rows."""
    query: str | None = None
    """In SQL: replaces the whole query."""
    last_key: Sequence[str] | None = None
    """Of the last row that was read, in the database's notation."""
    end_key: Sequence[str] | None = None
    """The highest key when an incremental snapshot began. Later rows come from the log."""
    key_order: str | None = None
    """A digest of the columns, types and collations by which those two keys are ordered."""
    has_keyless_rows: bool = False
    """Rows without a key have been emitted, and a restart would emit them again."""
    is_sample: bool = False
    """One row is enough, because it is only to show the table's columns. Any other request replaces it."""
    is_queued: bool = False
    """The queue sets it. It tells the progress of a request, which is a changed copy, from a new request."""

    @property
    def is_whole_table(self) -> bool:
        return not (self.condition or self.query or self.is_sample)

    def in_order(self, columns: Sequence[object]) -> "Request":
        """Return the request for a key with these columns. If they order the rows differently, it starts over."""
        key_order = blake2b(repr(columns).encode(), digest_size=6).hexdigest()
        if self.key_order in (None, key_order):  # The offsets of earlier releases have none.
            return replace(self, key_order=key_order)
        return replace(self, key_order=key_order, last_key=None, end_key=None)


class Baseline(Struct, frozen=True):
    """Where a table's topic ended before the first row of a comparison was read."""

    topic: str
    topic_id: str
    ends: dict[int, int]


class MovedKeys(Struct, frozen=True, omit_defaults=True):
    """Where the last records of a table's old keys are. It is stored as JSON."""

    topic: str
    ends: dict[int, int]
    """The offset after them, by partition."""
    repaired_groups: tuple[str, ...] = ()
    """The consumer groups that have passed these offsets, and for which the rows were then emitted again."""
    only_sinks: bool = False
    """The groups that read the topic then have had the rows. Of later ones, only those of sink connectors get them."""


class Backfill(Struct, kw_only=True, omit_defaults=True, rename={"baseline": "mark", "omission": "doubt"}):
    """The progress of making a topic equal to its table. It is stored as JSON: new fields need a default."""

    reason: str | None = None
    """None for a snapshot that the plan or a signal has asked for."""
    deletes: bool = True
    """Whether the topic may have stale keys."""
    only_differences: bool = False
    """Whether the rows that the topic has already are left out."""
    interruptions: int = 0
    """How often it has started over, because only memory and a temporary file know which rows it has left out."""
    needs_rows: bool = True
    """False if the rows are only read to tell the live keys from the stale ones."""
    is_signalled: bool = False
    """The user has asked for it, which is also how to confirm that copies with unknown keys have been emptied."""
    follows_truncate_event: bool = False
    """It is only needed if that event cannot do its job."""
    baseline: Baseline | None = None
    is_read: bool = False
    """Whether all rows have been read."""
    omission: str | None = None
    """Why a live row may have been neither found in the topic nor written to it. No key is deleted then."""
    reads_again: bool = False
    """A key was deleted that a sink may take for that of a live row."""

    @property
    def needs_baseline(self) -> bool:
        return self.deletes and self.baseline is None

    @property
    def owes_all_rows(self) -> bool:
        return self.reads_again or not (self.only_differences or self.is_read)


class SnapshotQueue:
    """Changes are committed with the records of the current poll."""

    def __init__(self, context: SourceContext, server: str, *, copies_keyless: bool = False) -> None:
        self.pending: dict[TableId, Request] = {}
        self.known: set[TableId] = set()
        """The tables that are pending, or whose topics are complete."""
        self.backfills: dict[TableId, Backfill] = {}
        """Call ``save`` after changing one."""
        self.stale: dict[TableId, dict[str, str]] = {}
        """Why the topic of a table may differ from it, by cause."""
        self.moved_keys: dict[TableId, MovedKeys] = {}
        """The tables whose rows some consumers will need again. Call ``save`` after changing one."""
        self.key_schemas: dict[TableId, str] = {}
        """The text of each table's last ``set_key_schemas``."""
        self.refusal: Callable[[TableId], str | None] = lambda _: None
        """Returns the setting by which the user has chosen no snapshots of a table. The task's loop sets it."""
        self._context = context
        self._server = server
        self._copies_keyless = copies_keyless
        self._later: dict[TableId, list[Request]] = {}
        """The requests for some of a table's rows that wait for the pending one, which is for other rows."""
        self._identities: dict[TableId, str] = {}
        self._read_ends: dict[TableId, str] = {}
        stored = {
            TableId(partition["namespace"], partition["table"]): offset
            for partition, offset in context.offsets()
            if partition.get("server") == server and partition.keys() == {"server", "namespace", "table"}
        }
        for table in sorted(stored):
            self._restore(table, stored[table])
        for request in self.pending.values():
            self._check_interruption(request)
        for table, backfill in list(self.backfills.items()):
            if backfill.only_differences and (backfill.is_read or self.pending[table].last_key is not None):
                self.start_over(table)

    def requests(self, mode: Mode) -> list[Request]:
        return [request for request in self.pending.values() if request.mode == mode]

    def put(self, request: Request, *, is_signalled: bool = False) -> None:
        """Add a request, or record the progress of one that was taken from ``pending``."""
        table = request.table
        if request.is_sample and request.mode == "blocking":
            self.complete(table)  # Without a key, the row would count twice.
        elif request.is_queued:
            self.pending[table] = request
            self.save(table)
        elif request.is_whole_table:
            self.begin(table, Backfill(is_signalled=is_signalled), request.mode)
        else:
            self._put_selection(replace(request, is_queued=True))

    def record_progress(self, request: Request, last_key: Sequence[str] | None, *, has_event_key: bool) -> None:
        """Record that a blocking snapshot has emitted some of its rows. It can only resume after a ``last_key``."""
        self.put(replace(request, last_key=last_key, has_keyless_rows=not last_key and not has_event_key))

    def postpone(self, request: Request) -> None:
        """Leave a table to the incremental snapshot, which reports the error and retries while others are streamed."""
        self.put(replace(request, mode="incremental"))
        self._check_interruption(request)

    def backfill(self, table: TableId, reason: str, *, keeps_keys: bool = False) -> None:
        """Make a topic equal to its table again: compare the two, and emit the differences.

        ``reason`` is for the status. With ``keeps_keys`` only a column has changed: every row differs and no key is
        stale, so the topic need not be read. If the user has chosen no snapshots of the table, the status says that
        the topic may differ instead.
        """
        setting = self.refusal(table)
        pending = self.pending.get(table)
        if setting is None or (pending is not None and pending.is_whole_table):
            self.begin(table, Backfill(reason=reason, deletes=not keeps_keys, only_differences=not keeps_keys))
        else:
            self.report_stale(table, "missed", f"{reason}, and {setting} allows no backfill: {SIGNAL_ADVICE}")

    def sample(self, table: TableId) -> None:
        """Emit one row of a table, unless some are about to be emitted, or the user has chosen no snapshots of it."""
        if table not in self.pending and self.refusal(table) is None:
            self.put(Request(table, "incremental", is_sample=True))

    def begin(self, table: TableId, backfill: Backfill, mode: Mode = "incremental") -> None:
        """Start a backfill, whatever the settings. One that is in progress starts over."""
        if backfill.reason is not None:
            _log.info("backfilling a table", connector=self._context.name, table=str(table), reason=backfill.reason)
        if (earlier := self.backfills.get(table)) is not None:
            backfill = _merged(earlier, backfill)
        backfill = self._with_pending_rows(table, backfill)
        if backfill.deletes and not backfill.follows_truncate_event:
            self.stale.pop(table, None)  # The backfill repairs each cause, or meets it again.
        self.backfills[table] = backfill
        self._read_all(table, mode)

    def start_over(self, table: TableId) -> None:
        """Repeat a comparison that was interrupted. At last, emit all rows instead: that can resume."""
        interruptions = self.backfills[table].interruptions + 1
        backfill = replace(
            self.backfills[table],
            only_differences=interruptions < _INTERRUPTIONS_MAX,
            interruptions=interruptions,
            baseline=None,
            is_read=False,
        )
        backfill = self._with_pending_rows(table, backfill)
        del self.backfills[table]  # The others go first.
        self.backfills[table] = backfill
        self._read_all(table, "incremental")

    def finish_reading(self, table: TableId) -> None:
        """Record that the last row of a table's request has been emitted, or that a signal's SQL is given up."""
        request = self.pending.pop(table, None)
        if later := self._later.get(table):
            self.pending[table] = later.pop(0)
        backfill = self.backfills.get(table)
        if backfill is not None and request is not None and request.is_whole_table:
            backfill.is_read = True
            if not backfill.deletes:
                del self.backfills[table]
        self.save(table)

    def has_later_request(self, table: TableId) -> bool:
        return bool(self._later.get(table))

    def cancel(self, table: TableId) -> None:
        """End the work on a table that will be backfilled later. The query of a blocking snapshot runs on."""
        request = self.pending.get(table)
        if self.backfills.pop(table, None) is not None or request is not None:
            if request is None or request.mode == "incremental":
                self.complete(table)
            else:
                self.save(table)

    def complete(self, table: TableId) -> None:
        """Record that a table needs no snapshot, or that the rest of its snapshot will not be read."""
        self.pending.pop(table, None)
        self._later.pop(table, None)
        backfill = self.backfills.get(table)
        if backfill is not None and not backfill.is_read:
            del self.backfills[table]
            if backfill.reason is not None:
                self.report_stale(table, "missed", f"{backfill.reason}, and the backfill was stopped: {SIGNAL_ADVICE}")
        self.save(table)

    def end_backfill(self, table: TableId) -> None:
        """Record that a table has no stale keys to delete, or no more."""
        del self.backfills[table]
        self.save(table)

    def report_stale(self, table: TableId, cause: str, text: str) -> None:
        """Say in the status that a topic may differ from its table, until the table's next backfill.

        ``text`` has the reason and the fix. The first one for each ``cause``, which is any short name, is kept.
        """
        warnings = self.stale.setdefault(table, {})
        if cause not in warnings:
            _log.warning("a topic may differ from its table", connector=self._context.name, table=str(table), why=text)
            warnings[cause] = text
            self.save(table)

    def truncates_copies(self, table: TableId) -> bool:
        """Return True if the snapshots of a table without a key begin with a truncate event.

        Not so after its topic has had keys: the key is usually back soon, and then only differences are emitted.
        """
        return self._copies_keyless and table not in self.key_schemas

    def report_repetition(self, table: TableId, cause: str) -> None:
        """Say in the status that the topic of a table without a key may have a row or a change twice."""
        if self.truncates_copies(table):
            return
        fix = f"set message.key.columns, empty the table's copies, and {SIGNAL_ADVICE}"
        self.report_stale(table, "duplicates", f"it has no key, and {cause}, so rows may arrive twice: {fix}")

    def check_keyless_selection(self, request: Request, *, is_overridden: bool) -> None:
        """Say in the status what a snapshot of only some rows does to the copies of a table without a key."""
        if not self.truncates_copies(request.table):
            return
        if not request.is_whole_table:
            effect = f"are in its copies twice: {SIGNAL_ADVICE} without a condition"
        elif is_overridden:
            effect = f"replace all others in its copies: remove its snapshot override, and {SIGNAL_ADVICE}"
        else:
            return
        self.report_stale(request.table, "selection", f"it has no key, so the rows that a snapshot selects {effect}")

    def set_read_end(self, table: TableId, position: str) -> None:
        """Record that a blocking snapshot may reflect the changes before a position, in the connector's notation."""
        self._read_ends[table] = position
        if table in self.known:
            self.save(table)

    def read_end(self, table: TableId) -> str | None:
        """Return the position of the last ``set_read_end``, until the stream has passed it."""
        return self._read_ends.get(table)

    def clear_read_ends(self) -> None:
        """Record that the stream starts over, perhaps in a log where the earlier positions mean nothing."""
        for table in self.known & self._read_ends.keys():
            del self._read_ends[table]
            self.save(table)

    def check_keyless_change(self, table: TableId, is_before: Callable[[str], bool]) -> None:
        """Report a repetition if the rows of a past or a pending snapshot also reflect a streamed change.

        ``is_before`` tells whether the change is before a position from ``set_read_end``.
        """
        if table in self._read_ends and not is_before(self._read_ends[table]):
            del self._read_ends[table]  # The stream has passed the snapshot.
            self.save(table)
        if table in self._read_ends and self.truncates_copies(table):
            text = f"it has no key, and changes from before its snapshot were streamed after it: {SIGNAL_ADVICE}"
            self.report_stale(table, "duplicates", f"{text} while it is idle")
        elif table in self._read_ends:
            self.report_repetition(table, "changes from before its snapshot were streamed after it")
        elif table in self.pending:
            backfill = self.backfills.get(table)
            # A backfill that has yet to take its baseline finds the change in the topic, and may then need no rows.
            if backfill is None or not backfill.needs_baseline:
                self.report_repetition(table, "changes were streamed before its snapshot")

    def identity(self, table: TableId) -> str | None:
        """Return the text of the last ``set_identity``. Offsets of earlier releases have none."""
        return self._identities.get(table)

    def set_identity(self, table: TableId, identity: str) -> None:
        """Record which table of the database the topic is a copy of, in a short text that the connector compares."""
        self._identities[table] = identity
        if table in self.known:
            self.save(table)

    def set_key_schemas(self, table: TableId, schemas: str) -> None:
        """Record the schemas that the keys in a table's topic have."""
        self.key_schemas[table] = schemas
        if table in self.known:
            self.save(table)

    def forget(self, tables: Iterable[TableId]) -> None:
        """Record that tables are not captured any more."""
        for table in list(tables):
            self.pending.pop(table, None)
            self._later.pop(table, None)
            self.known.discard(table)
            self.backfills.pop(table, None)
            self.stale.pop(table, None)
            self.moved_keys.pop(table, None)
            self._identities.pop(table, None)
            self.key_schemas.pop(table, None)
            self._read_ends.pop(table, None)
            self._context.advance(self._partition(table), None)

    def save(self, table: TableId) -> None:
        """Commit the state of a table, which becomes known."""
        self.known.add(table)
        offset: dict[str, str | None] = {"snapshot": "deleting" if table in self.backfills else "completed"}
        if (request := self.pending.get(table)) is not None:
            offset["snapshot"] = request.mode
            offset["condition"] = request.condition
            offset["query"] = request.query
            offset["last_key"] = _json(request.last_key)
            offset["end_key"] = _json(request.end_key)
            offset["key_order"] = request.key_order
            offset["sample"] = _json(request.is_sample)
            offset["keyless_rows"] = _json(request.has_keyless_rows)
            offset["later_requests"] = _json(self._later.get(table))
        offset["identity"] = self._identities.get(table)
        offset["key_schemas"] = self.key_schemas.get(table)
        offset["read_end"] = self._read_ends.get(table)
        offset["backfill"] = _json(self.backfills.get(table))
        offset["moved_keys"] = _json(self.moved_keys.get(table))
        offset["stale"] = _json(self.stale.get(table))
        self._context.advance(self._partition(table), {name: value for name, value in offset.items() if value})

    def _restore(self, table: TableId, offset: SourceOffset) -> None:
        self.known.add(table)
        if "identity" in offset:
            self._identities[table] = offset["identity"]
        if "key_schemas" in offset:
            self.key_schemas[table] = offset["key_schemas"]
        if "read_end" in offset:
            self._read_ends[table] = offset["read_end"]
        if "moved_keys" in offset:
            self.moved_keys[table] = msgspec.json.decode(offset["moved_keys"], type=MovedKeys)
        if "stale" in offset:
            self.stale[table] = msgspec.json.decode(offset["stale"], type=dict[str, str])
        if offset.get("snapshot") in ("blocking", "incremental"):
            self.pending[table] = Request(
                table,
                offset["snapshot"],
                condition=offset.get("condition"),
                query=offset.get("query"),
                last_key=msgspec.json.decode(offset.get("last_key", "null")),
                end_key=msgspec.json.decode(offset.get("end_key", "null")),
                key_order=offset.get("key_order"),
                has_keyless_rows="keyless_rows" in offset,
                is_sample="sample" in offset,
                is_queued=True,
            )
            self._later[table] = msgspec.json.decode(offset.get("later_requests", "[]"), type=list[Request])
        if "backfill" in offset:
            backfill = msgspec.json.decode(offset["backfill"], type=Backfill)
            if backfill.is_read or table in self.pending:  # Else the offset was set to completed by hand.
                self.backfills[table] = backfill

    def _put_selection(self, request: Request) -> None:
        """A request that has begun may have passed the rows of this one, so it cannot stand in for it."""
        table = request.table
        earlier = self.pending.get(table)
        if (
            earlier is None
            or earlier.is_sample
            or (earlier.condition, earlier.query) == (request.condition, request.query)
        ):
            self.pending[table] = request
        elif earlier.is_whole_table:
            self.begin(table, Backfill(deletes=False), earlier.mode)
        elif request not in self._later.setdefault(table, []):
            self._later[table].append(request)
        self.save(table)

    def _read_all(self, table: TableId, mode: Mode) -> None:
        self.pending[table] = Request(table, mode, is_queued=True)
        self._later.pop(table, None)
        self.save(table)

    def _with_pending_rows(self, table: TableId, backfill: Backfill) -> Backfill:
        """Return a backfill that also emits the rows of the request that it replaces, unless that is a backfill's."""
        request = self.pending.get(table)
        if request is None or request.is_sample or (request.is_whole_table and table in self.backfills):
            return backfill
        return replace(backfill, needs_rows=True, only_differences=False, follows_truncate_event=False)

    def _check_interruption(self, request: Request) -> None:
        if request.has_keyless_rows:
            self.report_repetition(request.table, "its snapshot was interrupted")

    def _partition(self, table: TableId) -> SourcePartition:
        return {"server": self._server, "namespace": table.namespace, "table": table.name}


def _merged(earlier: Backfill, later: Backfill) -> Backfill:
    """Return a backfill that starts over and does the work of both."""
    return Backfill(
        reason=later.reason or earlier.reason,
        deletes=earlier.deletes or later.deletes,
        only_differences=later.only_differences and not earlier.owes_all_rows,
        needs_rows=earlier.needs_rows or later.needs_rows or earlier.reads_again,
        is_signalled=later.is_signalled or (earlier.is_signalled and not later.deletes),
        follows_truncate_event=earlier.follows_truncate_event and later.follows_truncate_event,
    )


def _json(value: object) -> str | None:
    return msgspec.json.encode(value).decode() if value else None


def has_completed_snapshot(offset: SourceOffset) -> bool:
    """Return False for an offset that Debezium has written in the middle of its snapshot."""
    return not offset.get("snapshot") or bool(offset.get("snapshot_completed") or offset.get("last_snapshot_record"))
