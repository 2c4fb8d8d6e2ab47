"""Records for readers that name no format: each key and value in its detected one, as the console shows it.

Programs read them, so nothing is masked, as for any other consumer.
"""

from base64 import b64encode
from collections.abc import Sequence
from typing import Any, Literal

from msgspec import Raw, Struct

from ottla.formats.display.records import UNLIMITED, Record, RecordDisplay, header_name
from ottla.formats.display.registered import RegisteredValues
from ottla.formats.display.rendering import Form, show
from ottla.formats.framing import Part

Encoding = Literal["detected", "base64"]


class DisplayedRecord(Struct, frozen=True, kw_only=True):
    """A key or a value is JSON if its format is ``json``, and otherwise a string. Null has no format."""

    partition: int
    offset: int
    timestamp: int
    key: Any
    value: Any
    headers: list[tuple[str, str | None]]
    key_format: Form | None
    value_format: Form | None


class TopicDisplay:
    """Displays the records of one topic, after ``prepare`` has seen them."""

    def __init__(self, topic: str, registered: RegisteredValues | None, encoding: Encoding) -> None:
        self._display = RecordDisplay(topic, registered)
        self._is_exact = encoding == "base64"

    async def prepare(self, records: Sequence[Record]) -> None:
        if not self._is_exact:
            await self._display.prepare(records)

    def show(self, record: Record) -> DisplayedRecord:
        key, key_format = self._part("key", record.key, record)
        value, value_format = self._part("value", record.value, record)
        return DisplayedRecord(
            partition=record.partition,
            offset=record.offset,
            timestamp=record.timestamp,
            key=key,
            value=value,
            headers=[(header_name(name), self._header(data)) for name, data in record.headers],
            key_format=key_format,
            value_format=value_format,
        )

    def _part(self, part: Part, data: bytes | None, record: Record) -> tuple[Raw | str | None, Form | None]:
        if data is None:
            return None, None
        if self._is_exact:
            return b64encode(data).decode(), "base64"
        rendered = self._display.render(part, data, record.headers)
        # JSON is copied, so its numbers keep their digits.
        return Raw(rendered.text.encode()) if rendered.form == "json" else rendered.text, rendered.form

    def _header(self, data: bytes | None) -> str | None:
        if data is None:
            return None
        return b64encode(data).decode() if self._is_exact else show(data, UNLIMITED).text
