"""What an instance reports about itself: ``Instance.status()`` and ``GET /tasks``."""

from typing import Literal

from msgspec import Struct


class Restoration(Struct, frozen=True, kw_only=True):
    """How far a store has read its changelog. ``end_offset`` is None until that is known."""

    offset: int
    end_offset: int | None


class TaskStatus(Struct, frozen=True, kw_only=True):
    """One task. ``id`` is ``SUBTOPOLOGY_PARTITION``. Records are counted since the task last started here."""

    id: str
    state: Literal["restoring", "running", "standby"]
    lag: dict[str, int | None] = {}
    """For each input topic, how many offsets are not processed yet; None if that is not known."""
    restoration: dict[str, Restoration] = {}
    """The progress of each store that is being restored or follows its changelog."""
    processed: int = 0
    decoded_in_columns: int = 0
    """How many records of backlogs were decoded without an object for each, as an SQL query may do."""
    dropped: dict[str, int] = {}
    """The number of dropped records for each reason."""
    watermark: int | None = None
    """The event time up to which a task behind other tasks may process, once that is known."""
    held_back_by: str | None = None
    """The partition, as ``TOPIC-PARTITION``, whose backlog keeps the watermark from advancing."""
    waits_for: str | None = None
    """The other application that has this backlog. ``held_back_by`` is then the input at which its records arrive."""
    is_too_fast: bool = False
    """Whether the task waits for slower tasks that write the same ordered repartition topic."""


class RetriableError(Struct, frozen=True, kw_only=True):
    """An error after which the instance has retried. ``timestamp`` is in milliseconds since the epoch."""

    message: str
    timestamp: int


class Status(Struct, frozen=True, kw_only=True):
    """One instance. ``not_ready`` is the reason why it is not ready, or None."""

    not_ready: str | None
    last_error: RetriableError | None
    """The last error that was retried."""
    tasks: list[TaskStatus]
    warnings: list[str] = []
    """Why results may be wrong although no record was dropped: split keys, topics on a cycle, replaced
    timestamps, and applications before this one that it does not wait for. Also the stalled ones that it waits for."""
