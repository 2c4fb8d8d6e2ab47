"""The errors with which schema validation refuses a batch."""

from collections.abc import Iterable

from ottla.formats.validation.labels import ERRORS_MAX
from ottla.records.validate import RecordError, RecordsRejected
from ottla.wire.errors import ErrorCode, KafkaError


class Undecided(KafkaError):
    """A batch cannot be validated now. All clients retry this code, and take it to mean that nothing was written."""

    def __init__(self, reason: str) -> None:
        super().__init__(ErrorCode.NOT_ENOUGH_REPLICAS, f"The schemas cannot be validated now, because {reason}")


def rejection(errors: Iterable[RecordError]) -> RecordsRejected:
    """Return the error for a batch with invalid records. It names each of them once."""
    reasons: dict[int, str] = {}
    for index, reason in sorted(errors):
        reasons.setdefault(index, reason)
    named = [RecordError(index, reason) for index, reason in reasons.items()][:ERRORS_MAX]
    message = f"Record {named[0].batch_index} of the batch failed schema validation. {named[0].message}"
    return RecordsRejected(ErrorCode.INVALID_RECORD, message, named)
