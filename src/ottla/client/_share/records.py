"""The records and the exceptions that a program gets from a share consumer."""

from collections.abc import Mapping
from typing import Any, Literal

from ottla.client._consumer.decode import ConsumerRecord
from ottla.model import TopicPartition
from ottla.model.delays import Retry
from ottla.wire.errors import ErrorCode, KafkaError

AcknowledgeType = Literal["accept", "release", "reject", "renew"]


class ShareRecord[RecordKeyT = Any, RecordValueT = Any](
    ConsumerRecord[RecordKeyT, RecordValueT], frozen=True, gc=False
):
    """One delivery of a record to a member of a share group."""

    delivery_count: int = 1
    """How often the group has acquired the record, this delivery included. In ``run``, each retry counts too."""
    retry: Retry | None = None
    """For a stored retry, what has happened to the job before it was stored."""


class RejectRecord(Exception):
    """Raised by a handler or a deserializer for a record that must not be delivered again."""


class AcknowledgementError(KafkaError):
    """Some acknowledgements were not confirmed, so their records may be delivered again. The consumer remains usable.

    ``failed`` has the error of each by partition and offset, and ``confirmed`` the offsets of the others.
    """

    def __init__(
        self,
        code: ErrorCode,
        message: str | None = None,
        *,
        confirmed: Mapping[TopicPartition, list[int]] | None = None,
        failed: Mapping[TopicPartition, Mapping[int, KafkaError]] | None = None,
    ) -> None:
        super().__init__(code, message)
        self.confirmed = confirmed or {}
        self.failed = failed or {}

    @property
    def retriable(self) -> bool:
        """False: another commit does not send these acknowledgements again."""
        return False
