"""The connector's position in the WAL, and its offset, which has Debezium's fields.

The LSNs of changes go backwards from one transaction to the next, and the rows of a COPY share one. So a position is
the end of the last complete transaction, and within the next one the LSN of a change and a count at that LSN.
"""

from typing import Any, Self

from ottla.connect.api import SourceOffset


def parse_lsn(text: str) -> int:
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)


def format_lsn(lsn: int) -> str:
    return f"{lsn >> 32:X}/{lsn & 0xFFFF_FFFF:X}"


class Position:
    """Everything before it is in the records that have been built."""

    def __init__(self, complete: int) -> None:
        self.complete = complete
        """Every transaction that committed before this LSN is done. Streaming resumes here."""
        self.last_commit: int | None = None
        """Unlike ``complete``, this does not move while nothing is streamed."""
        self.final_lsn: int | None = None
        """Where the commit record of the latest transaction begins. Debezium and earlier releases do not store it."""
        self.read_lsn = complete
        """The rows of snapshots may reflect the commits before this LSN."""
        self.xid: int | None = None
        self.commit_micros = 0
        self.change_lsn = 0
        self.changes_at_lsn = 0
        self._may_resume = False
        self._replayed: tuple[int, int] | None = None

    @classmethod
    def restore(cls, offset: SourceOffset) -> Self:
        """Read an offset, which may be Debezium's. That has no `lsn_commit` before its first commit."""
        is_streaming = "lsn_proc" in offset
        position = cls(int(offset.get("lsn_commit") or (0 if is_streaming else offset.get("lsn") or 0)))
        if is_streaming:
            position.last_commit = position.complete or None
            position.xid, position.commit_micros = offset.get("txId"), int(offset.get("ts_usec") or 0)
            position.change_lsn = int(offset["lsn_proc"])
            position.changes_at_lsn = int(offset.get("lsn_events_processed", 1))
            position._may_resume = True
        position.final_lsn = offset.get("lsn_final")
        position.read_lsn = offset.get("lsn_read", position.furthest)
        return position

    @property
    def furthest(self) -> int:
        """A slot that is not beyond this LSN has every change that is still needed."""
        return max(self.complete, self.change_lsn)

    @property
    def horizon(self) -> int:
        """The records depend on no WAL from this LSN on. While other tables are busy, ``complete`` is beyond it."""
        if self.final_lsn is None:
            return self.read_lsn
        return max(self.read_lsn, self.final_lsn + 1)

    def offset(self) -> dict[str, Any]:
        offset: dict[str, Any] = {"lsn": self.change_lsn or self.complete, "lsn_commit": self.complete}
        offset["lsn_read"] = self.read_lsn
        if self.final_lsn is not None:
            offset["lsn_final"] = self.final_lsn
        if self.xid is not None:
            offset |= {"lsn_proc": self.change_lsn, "lsn_events_processed": self.changes_at_lsn}
            offset |= {"txId": self.xid, "ts_usec": self.commit_micros}
        return offset

    def begin(self, xid: int, lsn: int, final_lsn: int, commit_micros: int) -> bool:
        """Start a transaction. Return False if an earlier task has already started it."""
        is_resumed = self._may_resume and xid == self.xid
        self._may_resume = False
        self.xid = xid
        self.final_lsn = final_lsn
        self.commit_micros = commit_micros
        if is_resumed:
            self._replayed = (0, 0)
        else:
            self.change_lsn, self.changes_at_lsn = lsn, 0
        return not is_resumed

    def change(self, lsn: int) -> bool:
        """Count a change. Return False if an earlier task has already processed it."""
        if (replayed := self._replayed) is not None:
            self._replayed = (lsn, replayed[1] + 1 if lsn == replayed[0] else 1)
            if self._replayed <= (self.change_lsn, self.changes_at_lsn):
                return False
            self._replayed = None
        if lsn == self.change_lsn:
            self.changes_at_lsn += 1
        else:
            self.change_lsn, self.changes_at_lsn = lsn, 1
        return True

    def commit(self, end_lsn: int) -> None:
        self.complete = self.last_commit = self.change_lsn = end_lsn
        self.changes_at_lsn, self._replayed = 0, None
