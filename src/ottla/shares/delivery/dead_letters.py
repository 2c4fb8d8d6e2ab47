"""The records of a dead-letter topic, and the topics that may be one (KIP-1191)."""

from collections.abc import Mapping
from typing import Final, Self

from msgspec import Struct
from msgspec.structs import replace

from ottla.config.groups.dead_letters import name_problem
from ottla.config.groups.share import ShareGroupConfig
from ottla.config.log import LogConfig
from ottla.model import TopicPartition
from ottla.records.batch import BATCH_OVERHEAD
from ottla.records.builder import BatchBuilder, record_size_max
from ottla.records.reader import Header, Record
from ottla.shares.delivery.ledger import Undeliverable
from ottla.wire.dead_letters import COPY_OMITTED, TOPIC_ENABLE, context_headers, with_context
from ottla.wire.errors import ErrorCode, KafkaError

_REFUSALS: Final = (ErrorCode.INVALID_RECORD, ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
"""The errors of Produce that depend on the records."""


def check_topic(group: ShareGroupConfig, topic: LogConfig | None) -> None:
    """Raise ``KafkaError`` unless the group may write to its dead-letter topic, or create it if ``topic`` is None."""
    problem = name_problem(group.dead_letter_topic, group.dead_letter_topic_prefix)
    if problem is None and topic is None and not group.dead_letter_auto_create:
        problem = f"it does not exist; create it with {TOPIC_ENABLE}=true"
    if problem is None and topic is not None and not topic.errors_deadletterqueue_group_enable:
        problem = f"it does not have {TOPIC_ENABLE}=true"
    if problem is not None:
        raise KafkaError(ErrorCode.INVALID_CONFIG, problem)


class DeadLetter(Struct, frozen=True, kw_only=True):
    """The headers in ``context`` name the source record and the cause. ``copy`` is that record, if it is wanted."""

    offset: int
    context: tuple[Header, ...]
    copy: Record | None = None

    def without_copy(self, reason: str) -> Self:
        return replace(self, copy=None, context=(*self.context, (COPY_OMITTED, reason.encode())))

    def content(self) -> tuple[bytes | None, bytes | None, list[Header]]:
        """Return the key, the value and the headers."""
        if self.copy is None:
            return None, None, list(self.context)
        return self.copy.key, self.copy.value, with_context(self.copy.headers, self.context)

    @property
    def size_max(self) -> int:
        return record_size_max(*self.content())


class DeadLetterBatch(Struct, kw_only=True):
    """Collects the dead letters of one share partition, up to the dead-letter topic's ``max.message.bytes``."""

    group_id: str
    source: TopicPartition
    bytes_max: int
    now_ms: int
    letters: list[DeadLetter] = []
    size: int = BATCH_OVERHEAD

    def add(self, offset: int, cause: Undeliverable, originals: Mapping[int, Record] | None) -> bool:
        """Add a dead letter, with a copy of its record unless ``originals`` is None. Return False if it has no room."""
        letter = self._letter(offset, cause, originals)
        size = self.size + letter.size_max
        if self.letters and size > self.bytes_max:
            return False
        self.letters.append(letter)
        self.size = size
        return True

    def build(self) -> bytes:
        builder = BatchBuilder()
        for letter in self.letters:
            builder.append(self.now_ms, *letter.content())
        return builder.build()

    def after_refusal(self, error: KafkaError) -> list[Self]:
        """Return the batches to send instead of this one, which the topic has refused. Empty if none can help.

        A job that fails is often one that schema validation refuses too. It would wait permanently, so the batch is
        halved until that record is found, and its dead letter is sent without the copy.
        """
        letters = self.letters
        if error.code not in _REFUSALS or all(letter.copy is None for letter in letters):
            return []
        if len(letters) == 1:
            # The error's message may describe a schema that the topic's readers may not see.
            reason = f"The dead-letter topic has refused the record with {error.code.name}."
            return [replace(self, letters=[letters[0].without_copy(reason)])]
        half = len(letters) // 2
        return [replace(self, letters=letters[:half]), replace(self, letters=letters[half:])]

    def _letter(self, offset: int, cause: Undeliverable, originals: Mapping[int, Record] | None) -> DeadLetter:
        context = context_headers(
            self.group_id, self.source, offset, delivery_count=cause.delivery_count, is_rejected=cause.is_rejected
        )
        if originals is None:
            return DeadLetter(offset=offset, context=context)
        letter = DeadLetter(offset=offset, context=context, copy=originals.get(offset))
        if letter.copy is None:
            return letter.without_copy("The record is deleted or cannot be decoded.")
        # Another broker would close the connection for a request beyond its limit, instead of refusing the record.
        if BATCH_OVERHEAD + letter.size_max > self.bytes_max:
            return letter.without_copy("The record exceeds max.message.bytes.")
        return letter
