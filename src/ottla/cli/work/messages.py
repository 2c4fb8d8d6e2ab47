"""What `ottla work` and its child processes send each other: pickled objects, each after its length.

The parent sends a ``HandlerSource``, and then one record at a time. The child answers each of these with ``None``, or
with a ``Raised``.
"""

import pickle
import struct
import traceback
from typing import Final, Self

from msgspec import Struct

from ottla.client import RejectRecord
from ottla.client._internal import DependencyError, NotAJob, TypeMismatch, may_be_from_dependency

LENGTH: Final = struct.Struct(">Q")


class Raised(Struct, frozen=True, kw_only=True):
    """An exception as text. Many exceptions cannot be pickled, or lose their message on the way."""

    module: str
    name: str
    message: str
    trace: str
    base: type[Exception]
    """The class by which the worker judges it."""

    @classmethod
    def of(cls, error: BaseException) -> Self:
        try:
            message = str(error)
        except Exception:
            message = "<exception str() failed>"
        return cls(
            module=type(error).__module__,
            name=type(error).__qualname__,
            message=message,
            trace="".join(traceback.format_exception(error)).rstrip(),
            base=_base_of(error),
        )

    def exception(self) -> Exception:
        """Return an exception with the name and the message of the original, and its traceback as a note."""
        base = self.base
        names = {"__module__": self.module, "__qualname__": self.name}
        is_base = (self.module, self.name) == (base.__module__, base.__qualname__)
        kind = base if is_base else type(self.name.rpartition(".")[2], (base,), names)
        error: Exception = kind(self.message)
        error.add_note(f"In the child process:\n{self.trace}")
        return error


def _base_of(error: BaseException) -> type[Exception]:
    for base in (TypeMismatch, RejectRecord, DependencyError, NotAJob):
        if isinstance(error, base):
            return base
    return OSError if may_be_from_dependency(error) else Exception


def encode(message: object) -> bytes:
    data = pickle.dumps(message)
    return LENGTH.pack(len(data)) + data
