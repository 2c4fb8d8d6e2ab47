"""Convert the times in a coordinator's records from one clock to another.

The log has wall-clock times, as in Apache Kafka. A machine uses a steady clock (``runtime.clock``). The two differ
after the wall clock has jumped.
"""

from functools import cache
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

_PAST_TIMES: Final = frozenset(
    ("assignment_timestamp", "commit_timestamp", "state_timestamp", "timestamp_ms", "updated_ms", "started_ms")
)
_EXPIRY: Final = "expire_timestamp"


def move_record[RecordT](record: RecordT, by_ms: int, latest_ms: int | None = None) -> RecordT:
    """Return ``record`` with its times moved by ``by_ms``, but not beyond ``latest_ms``."""
    value = getattr(record, "value", None)
    moved = move_times(value, by_ms, latest_ms)
    return record if moved is value else record._replace(value=moved)  # type: ignore[attr-defined]


def move_times(value: Any, by_ms: int, latest_ms: int | None = None) -> Any:
    """Do the same for the value of a record. Zero and less stand for no time. An expiry may be in the future."""
    changes = {}
    for name in _times_of(type(value)):  # type: ignore[arg-type]  # classes are hashable
        time_ms = moved_ms = getattr(value, name)
        if time_ms > 0:
            moved_ms += by_ms
            if latest_ms is not None and name != _EXPIRY:
                moved_ms = min(moved_ms, latest_ms)
        if moved_ms != time_ms:
            changes[name] = moved_ms
    if not changes:
        return value
    return replace(value, **changes) if isinstance(value, Struct) else value._replace(**changes)


@cache
def _times_of(kind: type) -> tuple[str, ...]:
    """Return the fields of a struct or named tuple that contain a time."""
    fields = getattr(kind, "__struct_fields__", None) or getattr(kind, "_fields", ())
    return tuple(name for name in fields if name in _PAST_TIMES or name == _EXPIRY)
