"""Tasks and their roles, and their form in requests, responses and records."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, Protocol, Self

from msgspec import Struct


class Task(NamedTuple):
    """A subtopology, applied to one partition of each of its input topics."""

    subtopology_id: str
    partition: int


class TaskRow(Protocol):
    """The ``TaskIds`` of any message."""

    subtopology_id: str
    partitions: list[int]


class Tasks(Struct, frozen=True, kw_only=True):
    """The tasks of a member. An active task processes records; standby and warm-up tasks only replicate its state."""

    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()
    warmup: frozenset[Task] = frozenset()

    @classmethod
    def from_rows(cls, active: Sequence[TaskRow], standby: Sequence[TaskRow], warmup: Sequence[TaskRow]) -> Self:
        return cls(active=_from_rows(active), standby=_from_rows(standby), warmup=_from_rows(warmup))

    @property
    def replicas(self) -> frozenset[Task]:
        return self.standby | self.warmup

    @property
    def all(self) -> frozenset[Task]:
        return self.active | self.standby | self.warmup

    def is_within(self, other: "Tasks") -> bool:
        """Return True if ``other`` has each of these tasks in the same role."""
        return self.active <= other.active and self.standby <= other.standby and self.warmup <= other.warmup

    def without(self, tasks: frozenset[Task]) -> "Tasks":
        return Tasks(active=self.active - tasks, standby=self.standby - tasks, warmup=self.warmup - tasks)


NO_TASKS: Final = Tasks()


def to_rows[RowT](tasks: Iterable[Task], row_type: Callable[..., RowT]) -> list[RowT]:
    """Return one ``TaskIds`` of a message for each subtopology, in ascending order."""
    partitions: dict[str, list[int]] = {}
    for task in sorted(tasks):
        partitions.setdefault(task.subtopology_id, []).append(task.partition)
    return [row_type(subtopology_id=name, partitions=numbers) for name, numbers in partitions.items()]


def _from_rows(rows: Iterable[TaskRow]) -> frozenset[Task]:
    return frozenset(Task(row.subtopology_id, partition) for row in rows for partition in row.partitions)
