"""Counts the results of `ottla produce`, and traces a record that the broker rejects back to its line."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from ottla.cli.options import Failure
from ottla.cli.records.parsers import quoted
from ottla.client import EXPECTED_OFFSET, ConflictError, Delivery, InvalidRecordError, KafkaError
from ottla.operations.error_catalog import fix_of

Line = tuple[int, bytes | None, bytes | None]
"""The number of a line, and the key and the value that the producer got for it."""
_FIX_CONFLICT: Final = (
    "read the key's records with `ottla consume TOPIC --key KEY -e -f '%o %v\\n'`. If this one still applies, send it "
    f"with the last offset in {EXPECTED_OFFSET}. Later lines were not sent."
)
_FIX_SCHEMA: Final = "the topic validates schemas: pass --schema FILE|latest for values, or --key-schema for keys."
_NO_PREFIX: Final = "Its whole batch was rejected; any acknowledged records may be from earlier or later lines."


class _Piece(NamedTuple):
    place: str
    lines: Iterable[Line]
    delivery: Delivery


class InputDeliveries:
    """Has a ``Delivery`` for each piece of the input, and keeps its lines until all of them are acknowledged."""

    def __init__(self) -> None:
        self._pieces: list[_Piece] = []
        self._acknowledged_before = 0

    @property
    def acknowledged(self) -> int:
        return self._acknowledged_before + sum(piece.delivery.acknowledged for piece in self._pieces)

    @property
    def pending(self) -> int:
        return sum(piece.delivery.pending for piece in self._pieces)

    def add(self, place: str, lines: Iterable[Line]) -> Delivery:
        """Return the delivery for some lines, which are read only after an error. ``place`` is like `a.csv, line`."""
        delivery = Delivery()
        self._pieces.append(_Piece(place, lines, delivery))
        return delivery

    def check(self) -> None:
        """Raise the first error, as a ``Failure`` if it is that of a line. Call it only between two pieces."""
        for piece in self._pieces:
            if piece.delivery.error is not None:
                raise self._traced(piece.delivery.error)
        self._acknowledged_before += sum(
            piece.delivery.acknowledged for piece in self._pieces if not piece.delivery.pending
        )
        self._pieces = [piece for piece in self._pieces if piece.delivery.pending]

    async def wait(self) -> None:
        """Wait until no record is pending, and ``check``."""
        for piece in self._pieces:
            with suppress(KafkaError):
                await piece.delivery.wait()
        self.check()

    def _traced(self, error: Exception) -> Exception:
        if not isinstance(error, InvalidRecordError) or not error.rejected:
            return error
        rejected = error.rejected[0]
        failed = [piece for piece in self._pieces if piece.delivery.failed]
        for piece in failed:
            for number, key, value in piece.lines:
                # An equal record on another line may have been accepted.
                if key is rejected.key and value is rejected.value:
                    return _failure(f"{piece.place} {number}", error)
        return error


def _failure(place: str, error: InvalidRecordError) -> Failure:
    reason = error.rejected[0].reason
    if isinstance(error, ConflictError):
        return Failure(f"{place}, key {quoted(error.key[:60])}: {reason}", _FIX_CONFLICT)
    fix = _FIX_SCHEMA if "schema" in reason else fix_of(error)
    return Failure(f"{place}: the broker rejected the record: {reason} ({error.code.name})", f"{fix} {_NO_PREFIX}")
