"""The classes of exceptions. ``services.errors`` decides which one an exception has."""

from enum import IntEnum


class ErrorClass(IntEnum):
    """What to do about an exception, in ascending order of severity."""

    BAD_RECORD = 1
    """The record itself is bad and will fail again. The user's error policy decides: stop, skip or dead-letter."""
    RETRIABLE = 2
    """The same work may succeed later: back off, then resume from the last commit."""
    FATAL = 3
    """Nothing changes until an operator acts: stop, and report the cause."""
