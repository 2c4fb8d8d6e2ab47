"""Dead letters as the command line and the console display them: each job decoded as in its source topic."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.client import ConsumerRecord, DeadLetter
from ottla.formats.display.records import Record, RecordDisplay, header_name
from ottla.formats.display.rendering import Rendered, show
from ottla.masking.records import masked_record

if TYPE_CHECKING:
    from ottla.formats.display.registered import RegisteredValues


class DeadLetterRow(Struct, frozen=True, kw_only=True):
    """The fields are those of ``DeadLetter``."""

    id: str
    timestamp: int
    group: str | None
    source_topic: str | None
    source_partition: int | None
    source_offset: int | None
    attempts: int | None
    error: str | None
    traceback: str | None
    key: Rendered | None
    value: Rendered | None
    headers: list[tuple[str, Rendered | None]]
    missing: str | None


async def dead_letter_rows(
    letters: Sequence[DeadLetter], registered: "RegisteredValues | None", characters_max: int
) -> list[DeadLetterRow]:
    """Decode the jobs of dead letters, also those with a registered schema."""
    jobs: dict[str, list[Record]] = {}
    for letter in letters:
        topic = letter.source_topic or ""
        jobs.setdefault(topic, []).append(ConsumerRecord(topic, 0, 0, 0, letter.key, letter.value, letter.headers))
    displays = {topic: RecordDisplay(topic, registered) for topic in jobs}
    for topic, display in displays.items():
        await display.prepare(jobs[topic])
    rows = []
    for letter in letters:
        display = displays[letter.source_topic or ""]
        value = masked_record(letter.key, letter.value)
        headers = [
            (header_name(name), None if data is None else show(data, characters_max)) for name, data in letter.headers
        ]
        rows.append(
            DeadLetterRow(
                id=letter.id,
                timestamp=letter.timestamp,
                group=letter.group,
                source_topic=letter.source_topic,
                source_partition=letter.source_partition,
                source_offset=letter.source_offset,
                attempts=letter.attempts,
                error=letter.error,
                traceback=letter.traceback,
                key=None if letter.key is None else display.render("key", letter.key, letter.headers, characters_max),
                value=None if value is None else display.render("value", value, letter.headers, characters_max),
                headers=headers,
                missing=letter.missing,
            )
        )
    return rows
