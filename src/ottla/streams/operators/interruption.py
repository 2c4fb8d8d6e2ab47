"""Lets another thread end a step between two calls of a user's function, at no cost for each call.

Operators loop over ``guard(column)``. An interruption exhausts the list iterator behind it, and then the loop raises.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Final

UNGUARDED_RECORDS_MAX: Final = 2
"""Interleaved inputs have such short batches, for which an iterator would cost more than it saves."""


class Interrupted(BaseException):
    """Unwinds the operators of a task.

    It is not an ``Exception``, so that they cannot mistake it for a record's error.
    """


class Interruption:
    """The interruption of one task."""

    def __init__(self) -> None:
        self.is_requested = False
        self._iterators: list[Iterator[Any]] | None = None
        """The iterators that ``guard`` has returned in the current step; None if the step cannot be interrupted."""

    def allow(self) -> None:
        """Let ``request`` interrupt the task, until ``reset``."""
        self._iterators = []

    def request(self) -> None:
        """Interrupt the task. Any thread may call this."""
        self.is_requested = True
        for iterator in list(self._iterators or ()):
            deque(iterator, maxlen=0)

    def reset(self) -> None:
        self._iterators = None
        self.is_requested = False

    def check(self) -> None:
        if self.is_requested:
            raise Interrupted

    def guard[T](self, column: list[T]) -> Iterable[T]:
        """Return the items of a column for one loop, which raises ``Interrupted`` after a request."""
        iterators = self._iterators
        if iterators is None or len(column) <= UNGUARDED_RECORDS_MAX:
            if self.is_requested:
                raise Interrupted
            return column
        iterator = iter(column)
        iterators.append(iterator)
        self.check()  # Only now: a later request finds the iterator.
        return chain(iterator, iter(self.check, None))
