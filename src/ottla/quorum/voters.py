"""The voters of the quorum and their changes (KIP-853).

With kraft.version 0 the configuration names the voters, and they never change. With kraft.version 1 they are in a
record of the log. A node uses the last such record of its log, also before it is committed; if the record is truncated,
the one before it counts again.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ottla.model import Uuid

BOOTSTRAP_OFFSET = -1
"""Stands for the offset of voters that were given to an empty log when its directory was formatted."""


class VoterEndpoint(NamedTuple):
    name: str
    host: str
    port: int


class Voter(Struct, frozen=True, kw_only=True):
    """A voter is a node with a log directory: a node that has lost its disk is another voter.

    ``directory_id`` is None if it is not known, because the configuration names the voter. ``lowest`` and ``highest``
    are the levels of kraft.version that it supports.
    """

    node_id: int
    directory_id: Uuid | None = None
    endpoints: tuple[VoterEndpoint, ...] = ()
    lowest: int = 0
    highest: int = 0

    def is_at(self, directory_id: Uuid | None) -> bool:
        """Return True if this can be the voter with that directory."""
        return self.directory_id is None or directory_id is None or self.directory_id == directory_id

    def __str__(self) -> str:
        return f"{self.node_id} with directory {self.directory_id or 'unknown'}"


class VoterSet(Struct, frozen=True):
    """The voters at one offset of the log, by node id."""

    voters: tuple[Voter, ...] = ()

    @classmethod
    def of(cls, node_ids: Iterable[int]) -> "VoterSet":
        """Return voters of which only the ids are known."""
        return cls(tuple(Voter(node_id=node_id) for node_id in node_ids))

    def __iter__(self) -> Iterator[Voter]:
        return iter(self.voters)

    def __len__(self) -> int:
        return len(self.voters)

    @property
    def ids(self) -> tuple[int, ...]:
        return tuple(voter.node_id for voter in self.voters)

    @property
    def majority(self) -> int:
        return len(self.voters) // 2 + 1

    def get(self, node_id: int) -> Voter | None:
        return next((voter for voter in self.voters if voter.node_id == node_id), None)

    def has(self, node_id: int, directory_id: Uuid | None) -> bool:
        """Return True if the node with that directory is a voter."""
        voter = self.get(node_id)
        return voter is not None and voter.is_at(directory_id)

    def with_voter(self, voter: Voter) -> "VoterSet":
        """Return the set with ``voter`` in the place of the one with its node id, or as a new one."""
        others = [other for other in self.voters if other.node_id != voter.node_id]
        return VoterSet(tuple(sorted((*others, voter), key=lambda one: one.node_id)))

    def without(self, node_id: int) -> "VoterSet":
        return VoterSet(tuple(voter for voter in self.voters if voter.node_id != node_id))


class QuorumRecords(Struct, frozen=True, kw_only=True):
    """The records about the quorum itself in one control batch, or in a snapshot."""

    kraft_version: int | None = None
    voters: VoterSet | None = None

    @property
    def count(self) -> int:
        return (self.kraft_version is not None) + (self.voters is not None)


class VoterHistory:
    """The voters and the kraft.version at each offset of the local log. While it has none, ``configured`` counts."""

    __slots__ = ("_entries", "configured")

    def __init__(self, configured: VoterSet | None = None, entries: Iterable[tuple[int, QuorumRecords]] = ()) -> None:
        self.configured = configured or VoterSet()
        self._entries: list[tuple[int, int, VoterSet]] = []
        for offset, records in entries:
            self.add(offset, records)

    @property
    def last(self) -> VoterSet:
        """The voters that count now."""
        return self._entries[-1][2] if self._entries else self.configured

    @property
    def last_offset(self) -> int | None:
        """The offset of the record with the last voters, or None if the log has none."""
        return self._entries[-1][0] if self._entries else None

    @property
    def last_removed(self) -> tuple[int, ...]:
        """The nodes that the last change of members has removed, until a snapshot replaces that change."""
        present = self.last.ids
        before = next((voters.ids for _, _, voters in reversed(self._entries) if voters.ids != present), ())
        return tuple(node_id for node_id in before if node_id not in present)

    @property
    def kraft_version(self) -> int:
        return self._entries[-1][1] if self._entries else 0

    def add(self, offset: int, records: QuorumRecords) -> None:
        """Note records that end at ``offset`` (inclusive)."""
        version = self.kraft_version if records.kraft_version is None else records.kraft_version
        self._entries.append((offset, version, self.last if records.voters is None else records.voters))

    def may_have(self, node_id: int, directory_id: Uuid | None, high_watermark: int) -> bool:
        """Return True if a set of voters contains the node that is, or may be, the committed one."""
        for offset, _, voters in reversed(self._entries):
            if voters.has(node_id, directory_id):
                return True
            if offset < high_watermark:
                return False
        return False

    def truncate_to(self, end_offset: int) -> None:
        """Forget the records that are not in the log any more."""
        while self._entries and self._entries[-1][0] >= max(end_offset, 0):
            self._entries.pop()

    def restart_from(self, end_offset: int, records: QuorumRecords | None) -> None:
        """Replace everything by the content of a snapshot."""
        self._entries.clear()
        if records is not None:
            self.add(end_offset - 1, records)

    def at(self, end_offset: int) -> QuorumRecords | None:
        """Return the content for a snapshot that ends at ``end_offset``; None with kraft.version 0."""
        found = [entry for entry in self._entries if entry[0] < end_offset]
        if not found or found[-1][1] == 0:
            return None
        return QuorumRecords(kraft_version=found[-1][1], voters=found[-1][2])

    def forget_before(self, end_offset: int) -> None:
        """Forget all entries that the one at ``end_offset`` has replaced: the log is never truncated below it."""
        while len(self._entries) > 1 and self._entries[1][0] < end_offset:
            del self._entries[0]


def updated(voters: VoterSet, voter: Voter, *, ignore_directory: bool) -> VoterSet | None:
    """Return the set with new endpoints and versions of ``voter``, or None if it is not a voter."""
    old = voters.get(voter.node_id)
    if old is None or not (ignore_directory or old.directory_id == voter.directory_id):
        return None
    return VoterSet(tuple(replace(voter) if one is old else one for one in voters))
