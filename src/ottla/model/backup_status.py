"""What `ottla backup create` tells the health checks: JSON in ``_ottla_backups``, with the backup's URL as the key.

Releases up to 0.4.0 wrote only ``moment_ms``. Later ones may add fields with defaults.
"""

from collections.abc import Mapping
from contextlib import suppress

from msgspec import DecodeError, Struct, json


class MissedRecords(Struct, frozen=True, kw_only=True):
    """The records that were deleted between two restore points before they were copied, since the backup began."""

    count: int
    """Of offsets, so it includes transaction markers."""
    first_ms: int
    last_ms: int
    """The moment of the restore point that has found the last ones."""
    last: str
    """Their partition and offsets."""


class BackupStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    moment_ms: int
    """That of the newest restore point."""
    previous_ms: int | None = None
    """That of the one before it."""
    interval_ms: int | None = None
    """The interval of ``--follow``; None after a single run."""
    missed: MissedRecords | None = None
    offline: str | None = None
    """Some names of the partitions that were offline at the newest restore point."""
    failure: str | None = None
    """Why a later run has made no restore point."""


def decode_statuses(values: Mapping[bytes, bytes]) -> dict[str, BackupStatus]:
    """Return the status of each backup by its URL. A record of another program is left out."""
    statuses = {}
    for key, value in values.items():
        with suppress(DecodeError, UnicodeDecodeError):
            statuses[key.decode()] = json.decode(value, type=BackupStatus)
    return statuses
