"""The link between a segment and its entries in the journal: an empty file whose name has a random token.

Removing the link revokes all those entries at once. That needs no free space, and also covers an entry that is still
being written. A log removes its link before it truncates, replaces or deletes the segment.

The name ends in ``.deleted``, because Apache Kafka and every release of Ottla remove such files when they open a log.
So the journal is never replayed over a log that another program has opened since.
"""

import os
import re
from typing import Final, Self

from msgspec import Struct

from ottla.storage.disk import Disk
from ottla.storage.file_names import DELETED_SUFFIX

TOKEN_BYTES: Final = 8

_NAME: Final = re.compile(r"\.ottla_journal_link-(?P<base_offset>[0-9]+)-(?P<token>[0-9a-f]{16})\.deleted")


class JournalLink(Struct, frozen=True, kw_only=True):
    """Entries with ``token`` belong to the segment at ``base_offset`` in the directory that has the link's file."""

    base_offset: int
    token: bytes

    @classmethod
    def create(cls, disk: Disk, directory: str, base_offset: int) -> Self:
        """Create the file of a new link. The caller must make it durable. Raises ``OSError``."""
        # Never from a seeded generator: a token must differ from those that earlier processes have left.
        link = cls(base_offset=base_offset, token=os.urandom(TOKEN_BYTES))
        disk.close(disk.open(link.path(directory), create=True))
        return link

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return the link whose file has this name, or None for any other file."""
        match = _NAME.fullmatch(name)
        if match is None:
            return None
        return cls(base_offset=int(match["base_offset"]), token=bytes.fromhex(match["token"]))

    def path(self, directory: str) -> str:
        """Return the path of the link's file in a partition's directory."""
        return os.path.join(directory, f".ottla_journal_link-{self.base_offset}-{self.token.hex()}{DELETED_SUFFIX}")
