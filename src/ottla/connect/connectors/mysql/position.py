"""Where the stream is, and the offset that says so.

`file`, `pos` and `gtids` are Debezium's fields, and always lie between transactions. Progress within a transaction is a
count of rows for each table, which still holds after a failover or a change to the filters.
"""

from typing import Any, Final, NamedTuple, Self
from zlib import crc32

import msgspec

from ottla.connect.api import PermanentError, SourceOffset
from ottla.connect.connectors.mysql.binlog.events import FORMAT_DESCRIPTION, Event
from ottla.connect.connectors.mysql.binlog.gtids import Gtids, parse_gtids

FIRST_EVENT: Final = 4
"""The position of the first event in a file."""
_DIGESTED_BYTES: Final = 256


class GapError(Exception):
    """The changes after the stored position cannot be read from this server."""


class Coordinates(NamedTuple):
    """A position in one server's binlog."""

    file: str
    pos: int

    @property
    def order(self) -> tuple[int, str, int]:
        """File numbers grow beyond their six digits."""
        return len(self.file), self.file, self.pos

    def __str__(self) -> str:
        return f"{self.file}:{self.pos}"


class Landmark(NamedTuple):
    """An event by which a binlog file is told from a later one of the same name."""

    pos: int
    digest: int

    @classmethod
    def of(cls, event: Event) -> Self:
        if event.kind == FORMAT_DESCRIPTION:  # The server changes its body when it sends it.
            return cls(FIRST_EVENT, event.seconds)
        return cls(event.start, crc32(event.body[:_DIGESTED_BYTES], event.seconds))


class ReadEnd(msgspec.Struct, frozen=True, kw_only=True):
    """The position before which the rows of a blocking snapshot may reflect changes. It is stored as JSON."""

    server: str
    coordinates: Coordinates
    gtids: str | None
    """For a failover, after which the coordinates mean nothing."""
    exact: Coordinates | None = None
    """The rows reflect just the changes before it, and have replaced the copies of a table without a key."""

    @classmethod
    def decode(cls, text: str) -> Self:
        return msgspec.json.decode(text, type=cls)

    def encode(self) -> str:
        return msgspec.json.encode(self).decode()


class Position:
    def __init__(self, coordinates: Coordinates, gtids: Gtids | None, server: str | None) -> None:
        self.coordinates = coordinates
        self.gtids = gtids
        self.server = server
        """The identity of the server that has the coordinates. Debezium does not record it."""
        self.seconds = 0
        self.last_commit: Coordinates | None = None
        """The end of the last transaction that this task has streamed."""
        self.partial: dict[str, dict[str, int]] = {}
        """For each unfinished transaction, the rows that have been handled, by table."""
        self.landmark: Landmark | None = None
        """The last commit in the file of the coordinates, or else its first event."""
        self.snapshot_gtids: str | None = None
        """What a blocking snapshot has seen, until the stream has got that far."""

    @classmethod
    def restore(cls, offset: SourceOffset, *, is_mariadb: bool) -> "Position":
        try:
            gtids = None if offset.get("gtids") is None else parse_gtids(offset["gtids"], is_mariadb=is_mariadb)
            position = cls(Coordinates(offset["file"], int(offset["pos"])), gtids, offset.get("source_server"))
            position.partial = msgspec.json.decode(offset.get("partial", "{}"), type=dict[str, dict[str, int]])
            position.landmark = msgspec.json.decode(offset.get("landmark", "null"), type=Landmark | None)
        except (KeyError, ValueError) as error:
            raise PermanentError(f"the offset {dict(offset)} is not a position in this server: {error!r}") from None
        position.seconds = offset.get("ts_sec", 0)
        position.snapshot_gtids = offset.get("snapshot_gtids")
        return position

    def move(self, coordinates: Coordinates, server: str, event: Event, *, is_commit: bool) -> None:
        """Advance to the end of an event that is between transactions, or that ends one."""
        if coordinates.file != self.coordinates.file or server != self.server:
            self.landmark = None
        if is_commit or (self.landmark is None and event.kind == FORMAT_DESCRIPTION):
            self.landmark = Landmark.of(event)
        self.coordinates = coordinates
        self.server = server

    def lacks(self, gtids: str | None) -> bool:
        """Return True if some of these transactions are known to be after the position."""
        if not gtids or self.gtids is None:
            return False
        return not self.gtids.covers(type(self.gtids)(gtids))

    def offset(self) -> dict[str, Any]:
        offset: dict[str, Any] = {"ts_sec": self.seconds, **self.coordinates._asdict(), "source_server": self.server}
        if self.gtids is not None:
            offset["gtids"] = str(self.gtids)
        if partial := {transaction: counts for transaction, counts in self.partial.items() if counts}:
            offset["partial"] = msgspec.json.encode(partial).decode()
        if self.landmark is not None:
            offset["landmark"] = msgspec.json.encode(self.landmark).decode()
        if self.lacks(self.snapshot_gtids):
            offset["snapshot_gtids"] = self.snapshot_gtids
        return offset
