"""Lets the server read a table's state from disk, without waiting for the worker process.

A lease is a file that the worker writes beside the state. It exists only while the worker runs all partitions of the
store, and they have all that it has committed. A read is valid if its lease is neither deleted nor expired afterwards.
See docs/design/sql.md#pull-queries-and-local-state.
"""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path
from typing import Final

from msgspec import DecodeError, msgpack

from ottla.streams.errors import StoreUnavailableError
from ottla.streams.queries.inspector import Inspector
from ottla.streams.queries.local_store import LocalStore

RENEWAL_SECONDS: Final = 1.0


class Lease:
    """The worker's side: the lease on one store."""

    def __init__(self, inspector: Inspector) -> None:
        self._store: str | None = None
        self._path: Path | None = None
        """While it is granted."""
        self._inspector = inspector
        self._granted_at = -inf
        self._suspensions = 0

    def offer(self, store: str) -> str | None:
        """Grant the lease from now on, whenever the store can be read. Return its path if it is granted now."""
        self._store = store
        self.renew()
        return None if self._path is None else str(self._path)

    def renew(self) -> None:
        """Grant or extend the lease, if that is due and the store can be read."""
        now = time.monotonic()
        if self._store is None or self._suspensions or (self._path and now - self._granted_at < RENEWAL_SECONDS):
            return
        if (local := self._inspector.local_store(self._store)) is None:
            self.revoke()
            return
        path = Path(local.directories[0]).with_name("lease")
        with suppress(OSError):  # Then the worker answers all pull queries.
            draft = path.with_suffix(".new")
            draft.write_bytes(msgpack.encode(local))
            self._path, self._granted_at = draft.replace(path), now

    def revoke(self) -> None:
        if self._path is not None:
            self._path.unlink(missing_ok=True)
            self._path = None

    def close(self) -> None:
        """Revoke the lease permanently."""
        self._suspensions += 1
        self.revoke()

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Revoke the lease, and grant it again if the block succeeds."""
        self.revoke()
        self._suspensions += 1
        try:
            yield
        finally:
            self._suspensions -= 1
        self.renew()


@contextmanager
def leased(path: str) -> Iterator[LocalStore]:
    """The server's side. Raises ``StoreUnavailableError``, also after the block: then its reads are not valid."""
    try:
        with open(path, "rb", buffering=0) as file:
            local = msgpack.decode(file.readall(), type=LocalStore)
            yield local
            has_ended = not os.fstat(file.fileno()).st_nlink or time.monotonic() >= local.current_until
    except (OSError, DecodeError) as error:
        raise StoreUnavailableError(f"there is no lease: {error}") from error
    if has_ended:
        raise StoreUnavailableError("the lease has ended")
