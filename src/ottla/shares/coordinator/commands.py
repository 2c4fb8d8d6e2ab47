"""The commands of the share coordinator. Each applies to one share partition."""

from typing import Final

from msgspec import Struct

from ottla.shares.state import StateUpdate

DONE: Final = True
"""The response of the commands that return nothing."""


class Initialize(Struct, frozen=True, kw_only=True):
    """Create or reset the state. With a start offset of -1, the partition leader chooses it."""

    state_epoch: int
    start_offset: int


class Read(Struct, frozen=True, kw_only=True):
    """Return the ``ShareState``, and fence the leaders of earlier epochs."""

    leader_epoch: int


class ReadSummary(Struct, frozen=True):
    """Return the ``StateSummary``."""


class Delete(Struct, frozen=True):
    """Remove the state, if there is any."""


type StateCommand = Initialize | Read | StateUpdate | ReadSummary | Delete
