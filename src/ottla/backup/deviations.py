"""The ways in which a restore can differ from the moment that was asked for."""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from enum import Enum

from msgspec import Struct

from ottla.operations.findings import shown_names


class Cause(Enum):
    """The value is the sentence that precedes the names of the topics."""

    BACKUP_ENDS = "the backup ends before the moment, so these topics lack what was written after its newest point"
    OFFLINE = "these topics may lack records of the moment, because partitions were offline at a restore point"
    DELETED = (
        "these topics were deleted between two restore points, perhaps before the moment, and have only the records "
        "of the earlier point"
    )
    NEVER_COPIED = "these topics are missing, because they were deleted before a restore point had them"
    NOT_COPIED = "these topics may lack records of the moment that were deleted or overwritten before they were copied"
    COMPACTED = (
        "these topics were compacted before they were copied, so a key that changed again after the moment may have "
        "an older value, or none"
    )
    OFFSETS_COMPACTED = (
        "the committed offsets were compacted before they were copied, so groups may repeat records of these topics"
    )
    LOG_START = "these topics may have records that were already deleted at the moment"
    SETTINGS = "the settings of these topics were changed, perhaps before the moment; they are restored unchanged"
    TOPIC_KEPT = "these topics may have been created after the moment, and are restored empty"
    TOPIC_LEFT_OUT = "these new topics are left out, because all their records are from after the moment"
    PARTITIONS_KEPT = (
        "these topics may have gained their last partitions after the moment, since nothing used those before it"
    )
    PARTITIONS_LEFT_OUT = (
        "the partitions that were added to these topics are left out, because nothing used them before the moment"
    )
    JOB_FALLS_BACK = (
        "the backup lacks the state that the writers of these topics had at the moment. The topics and the writers' "
        "offsets are those of the earlier restore point, or empty without one; queries and applications catch up "
        "when they start"
    )
    OUTPUT_REPEATED = "these topics are shared with other producers, so the jobs that catch up repeat records in them"
    OUTPUT_LEFT_OUT = (
        "the last records of these topics are left out as the output of a later job: they copy the timestamps of "
        "records that were first consumed after the moment (the next restore point has them)"
    )
    LATER_RECORDS = (
        "these topics may have records from after the moment, because their timestamps are copied or older than the "
        "time of writing (a restore point is exact)"
    )
    EARLIER_RECORDS = (
        "these topics may lack records from before the moment, which their connectors and applications do not write "
        "again, because their timestamps are out of order or in the future (a restore point is exact)"
    )
    LAST_TRANSACTION = (
        "these topics may lack a producer's last transaction from before the moment, because the backup does not tell "
        "when it was committed (a restore point is exact)"
    )


class Deviation(Struct, frozen=True):
    """Topics that are not, or not certainly, as they were at the moment. ``cause`` is a ``Cause`` in lower case."""

    cause: str
    topics: tuple[str, ...]

    def __str__(self) -> str:
        return f"{Cause[self.cause.upper()].value}: {shown_names(list(self.topics))}"


def deviations_of(topics: Mapping[Cause, AbstractSet[str]]) -> tuple[Deviation, ...]:
    """Return a deviation for each cause that has topics."""
    return tuple(Deviation(cause.name.lower(), tuple(sorted(topics[cause]))) for cause in Cause if topics.get(cause))
