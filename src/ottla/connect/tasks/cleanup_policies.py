"""The cleanup policy of a change topic. Pure.

Compaction keeps the latest row of each key for ever, but the brokers then reject records without a key.
"""

from collections.abc import Mapping
from typing import Final, Literal

from ottla.operations.changes.policy import LASTING_TOMBSTONES_MS

Keys = Literal["rows", "missing", "other"]
"""What a topic's records have: the keys of a table's rows, no keys, or keys that mean something else."""

_POLICY: Final = "cleanup.policy"
_RETENTION: Final = "retention.ms"
_LAG: Final = "min.compaction.lag.ms"
_TOMBSTONES: Final = "delete.retention.ms"
_UNITS_MS: Final = {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
"""In the order of precedence."""
_WEEK_MS: Final = 7 * 24 * 3_600_000

TOPIC_SETTINGS: Final = (_POLICY, _LAG, _TOMBSTONES)
BROKER_SETTINGS: Final = tuple(_UNITS_MS)


def with_compaction(given: Mapping[str, str], broker: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a new topic for a table with a key. It loses no record before retention would have."""
    if given.keys() & {_POLICY, _RETENTION, "retention.bytes"}:
        return dict(given)  # The user has chosen what is kept.
    retentions = (int(broker[name]) * unit_ms for name, unit_ms in _UNITS_MS.items() if name in broker)
    history_ms = next(retentions, _WEEK_MS)
    if history_ms < 0:
        return dict(given)  # The brokers keep everything.
    # A sink that is behind needs a tombstone for as long as the records that it replaces.
    return {_POLICY: "compact", _LAG: str(history_ms), _TOMBSTONES: str(history_ms), **given}


def for_keyless_table(given: Mapping[str, str], broker: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a new topic for a table without a key. They are ready for it to get one."""
    return with_compaction(given, broker) | _without_compaction(given)


def decide_change(settings: Mapping[str, str], keys: Keys) -> dict[str, str]:
    """Return what to alter in an existing topic before it gets such records."""
    policy = settings.get(_POLICY, "")
    if keys == "missing" and "compact" in policy:
        return _without_compaction(settings)
    # Without compaction these two settings have no effect, so only a connector has given them these values.
    lag = settings.get(_LAG, "0")
    is_suspended = policy == "delete" and lag != "0" and settings.get(_TOMBSTONES) in (lag, str(LASTING_TOMBSTONES_MS))
    return {_POLICY: "compact"} if keys == "rows" and is_suspended else {}


def _without_compaction(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that let a topic take records without a key. One that kept its rows for ever still does."""
    if settings.get(_POLICY, "").strip() == "compact":
        return {_POLICY: "delete", _RETENTION: "-1", "retention.bytes": "-1"}
    return {_POLICY: "delete"}
