"""The interface of a replicated machine (controller, groups, transactions ...).

A command only *decides*: it reads the machine's state and returns a ``Decision``, without a change of replicated state.
The driver appends the records to the machine's log and calls ``apply`` for each, which changes the state. The answers
are sent when the log has committed the records. After a restart, the log is replayed through ``apply``.
"""

from typing import Protocol

from msgspec import Struct


class Reply(Struct, frozen=True, kw_only=True):
    """The answer to an earlier command that waits under ``token``, for example a join that waits for its rebalance."""

    token: int
    response: object


class Decision[RecordT, ResponseT](Struct, frozen=True, kw_only=True):
    """The records that a command writes, and the answer to send when they are committed.

    ``records`` are written in order, as one atomic batch if ``atomic``. ``response`` is ``None`` if the command waits
    under its token; a later decision then contains its ``Reply``.
    """

    records: tuple[RecordT, ...] = ()
    response: ResponseT | None = None
    replies: tuple[Reply, ...] = ()
    atomic: bool = True


class ReplicatedMachine[RecordT](Protocol):
    """The methods of a machine that its driver calls, besides the commands."""

    def apply(self, record: RecordT, offset: int) -> None:
        """Apply one record that was written at ``offset``. No other method changes replicated state."""
        ...

    def next_deadline(self) -> int | None:
        """Return the time at which ``on_deadline`` is due, in wall-clock milliseconds, or ``None``."""
        ...
