"""Conditional appends on the wire: the record header, the Produce tag, and the text of a conflict.

Kafka's protocol has no error code for a conflict. It is INVALID_RECORD, and the message of the record error tells it
from other invalid records. Clients parse that message, so its text is a released interface.
"""

import re
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

EXPECTED_OFFSET_HEADER: Final = "ottla.expected.offset"
UNCHECKED_HEADER: Final = "ottla.unchecked.expected.offset"
"""The name under which a header is forwarded that was stored because its topic had no key index."""
EVENT_ID_HEADER: Final = "ottla.event.id"
APPEND_ID_HEADER: Final = "ottla.append.id"
"""A digest of all event ids of an append, if the application has chosen them."""
ATOMIC_HEADER: Final = "ottla.append.atomic"
"""Empty, on the events of an append that spans partitions and is therefore a transaction."""
STORE_HEADERS: Final = frozenset({EXPECTED_OFFSET_HEADER, EVENT_ID_HEADER, APPEND_ID_HEADER, ATOMIC_HEADER})
"""The headers that only an event store sets on its events."""
ERASED_HEADER: Final = "ottla.erased"
"""Marks the tombstone of an erasure, for consumers. Brokers ignore it, so a copy of that record erases nothing."""
CONDITIONS_MAX: Final = 1000
"""The conditions of a batch are checked in one step of the broker's event loop, so their number is limited."""
NO_RECORD: Final = -1
"""The latest offset of a key that has no record."""
REQUIRES_INDEX_TAG: Final = 20_300
"""An empty tagged field of a partition in Produce (v9 and later). If the topic has no key index, the broker refuses the
batch with INVALID_CONFIG, instead of appending it unchecked."""

_OFFSET_MAX: Final = 2**63 - 1
_OFFSET: Final = rb"-1|[0-9]{1,19}"
_IN_TRANSACTION: Final = " in an open transaction"
_WITHHELD: Final = "; the true offset is shown only to users with Read on the topic"
_CONFLICT: Final = (
    rf"Offset conflict: expected (-1|[0-9]{{1,19}}), actual (-1|[0-9]{{1,19}})({_IN_TRANSACTION})?({_WITHHELD})?"
)


class Conflict(Struct, frozen=True, kw_only=True):
    """A condition that does not hold. ``actual`` is the offset of the key's latest record.

    ``in_transaction``: that record is in another producer's open transaction, so no expected offset is accepted.
    ``is_withheld``: the producer may not read the topic, so ``actual`` is -1 whatever the key's records are.
    """

    expected: int
    actual: int
    in_transaction: bool = False
    is_withheld: bool = False

    @property
    def message(self) -> str:
        suffix = _IN_TRANSACTION if self.in_transaction else ""
        if self.is_withheld:
            suffix += _WITHHELD
        return f"Offset conflict: expected {self.expected}, actual {self.actual}{suffix}"


def parse_conflict(message: str | None) -> Conflict | None:
    """Return the conflict that the message of a record error describes, or None for any other error."""
    match = re.match(_CONFLICT, message or "")
    if match is None:
        return None
    return Conflict(
        expected=int(match[1]),
        actual=int(match[2]),
        in_transaction=match[3] is not None,
        is_withheld=match[4] is not None,
    )


def withhold_offset(message: str | None) -> str | None:
    """Return the message of an error for a user without Read. A conflict keeps the form that clients recognize."""
    conflict = parse_conflict(message)
    if conflict is None:
        return message
    return Conflict(expected=conflict.expected, actual=NO_RECORD, is_withheld=True).message


def is_erasure(value: object, headers: Iterable[tuple[str, bytes | None]]) -> bool:
    """Return True if a record is the tombstone of an erasure, or a copy of one."""
    return value is None and any(name == ERASED_HEADER for name, _ in headers)


def parse_expected_offset(value: bytes | None) -> int | None:
    """Return the offset in a value of the header, or None unless it is -1 or an offset in decimal digits."""
    if value is None or re.fullmatch(_OFFSET, value) is None:
        return None
    offset = int(value)
    return offset if offset <= _OFFSET_MAX else None


def rename_unchecked(headers: Iterable[tuple[str, bytes | None]]) -> tuple[tuple[str, bytes | None], ...]:
    """Return stored headers, with ``ottla.expected.offset`` renamed (docs/design/storage.md#in-the-client).

    A broker that checks this header removes it, so a stored one was never checked. Under its own name it would become a
    condition on another topic in every program that forwards records with their headers.
    """
    return tuple((UNCHECKED_HEADER if name == EXPECTED_OFFSET_HEADER else name, value) for name, value in headers)
