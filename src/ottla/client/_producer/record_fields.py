"""Checks the fields of a record other than key and value, so that an error is raised where the record is sent."""

from collections.abc import Iterable
from operator import index
from typing import Any, Final

TIMESTAMP_MAX: Final = 2**63 - 1


def timestamp_of(timestamp_ms: Any) -> int:
    """Return a timestamp in the form in which it is written. Raises ``TypeError`` and ``ValueError``."""
    number = _whole(timestamp_ms, "timestamp_ms must be milliseconds since the epoch")
    if not -1 <= number <= TIMESTAMP_MAX:
        raise ValueError(f"timestamp_ms={number}: it must not be negative, and must fit into 64 bits")
    return number


def partition_of(partition: Any) -> int:
    """Return the number of a partition. Raises ``TypeError``."""
    return _whole(partition, "partition must be a non-negative integer")


def header_fault(headers: Any) -> TypeError:
    """Return the error for headers that cannot be written."""
    form = "headers must be a mapping of names to values, or pairs (name, value)"
    if isinstance(headers, str | bytes) or not isinstance(headers, Iterable):
        return TypeError(f"{form}, not {type(headers).__name__}")
    for header in headers:
        if not isinstance(header, tuple | list) or len(header) != 2:
            return TypeError(f"{form}; {header!r} is not such a pair")
        name, value = header
        if not isinstance(name, str):
            return TypeError(f"a header name must be str, not {type(name).__name__}: {name!r}")
        if value is not None and not isinstance(value, bytes | bytearray | memoryview):
            return TypeError(
                f"the value of header {name!r} must be bytes or None, not {type(value).__name__}: encode it"
            )
    return TypeError(form)


def _whole(value: Any, meaning: str) -> int:
    try:
        return index(value)
    except TypeError:
        raise TypeError(f"{meaning}, not {type(value).__name__}") from None
