"""Answers of a machine that wait until the records written before them are acknowledged.

Replicas may need long for that, or too few may be in sync. With a time limit such an answer becomes REQUEST_TIMED_OUT;
the records stay in the log and may still be committed.
"""

import asyncio

from ottla.net.deferred import Deferred
from ottla.wire.errors import ErrorCode, KafkaError

Answers = list[tuple[Deferred[object], object]]


class PendingResponses:
    """The groups of answers by ticket, in the order in which they came."""

    __slots__ = ("_groups", "_next_ticket", "_seconds_max", "_timer")

    def __init__(self, seconds_max: float | None) -> None:
        self._groups: dict[int, tuple[float, Answers]] = {}
        """With the loop time at which the group expires."""
        self._next_ticket = 0
        self._seconds_max = seconds_max
        self._timer: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self._groups)

    def add(self, answers: Answers) -> int:
        """Hold ``answers``. Return their ticket."""
        self._next_ticket += 1
        expires_at = 0.0
        if self._seconds_max is not None:
            loop = asyncio.get_running_loop()
            expires_at = loop.time() + self._seconds_max
            if self._timer is None:
                self._timer = loop.call_at(expires_at, self._expire)
        self._groups[self._next_ticket] = expires_at, answers
        return self._next_ticket

    def take(self, ticket: int) -> Answers:
        """Return the answers of a ticket. There are none if they have expired."""
        group = self._groups.pop(ticket, None)
        return [] if group is None else group[1]

    def take_all(self) -> Answers:
        """Return all answers and end the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        groups, self._groups = self._groups, {}
        return [answer for _, answers in groups.values() for answer in answers]

    def _expire(self) -> None:
        """Fail the answers whose time is over. The timer runs on while others wait."""
        self._timer = None
        loop = asyncio.get_running_loop()
        now = loop.time()
        for ticket, (expires_at, answers) in list(self._groups.items()):
            if expires_at > now:
                self._timer = loop.call_at(expires_at, self._expire)
                return
            del self._groups[ticket]
            for deferred, _ in answers:
                deferred.fail(KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the records are not replicated yet"))
