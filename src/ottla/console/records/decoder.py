"""Turns the records of one topic into what the API returns. Secrets are masked before anything else sees a value."""

import sys
from base64 import b64encode
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final, Literal

from msgspec import Struct

from ottla.client import ConsumerRecord
from ottla.console.records.masking import masked
from ottla.console.records.rendering import TEXT_MAX, Decoding, Rendered, show, show_as, without_escapes
from ottla.formats.framing import Headers, Part, schema_header

if TYPE_CHECKING:
    from ottla.console.records.schema_values import RegisteredValues

Record = ConsumerRecord[bytes, bytes]
Encoding = Literal["text", "preview", "base64"]
"""``preview`` is ``text``, truncated."""
Scope = Literal["all", "key", "value", "headers"]

NUMBER_BYTES: Final = 8


class DecodedRecord(Struct, frozen=True, kw_only=True):
    """A record in a response."""

    partition: int
    offset: int
    timestamp: int
    key: Rendered | None
    value: Rendered | None
    headers: list[tuple[str, Rendered | None]]


class RecordDecoder:
    """Decodes and searches records, after ``prepare`` has seen them."""

    def __init__(
        self,
        topic: str,
        registered: "RegisteredValues | None",
        encoding: Encoding,
        *,
        key_as: Decoding = "auto",
        value_as: Decoding = "auto",
    ) -> None:
        self._decodings: dict[Part, Decoding] = {"key": key_as, "value": value_as}
        self._topic = topic
        self._registered = registered
        self._encoding = encoding
        self._with_schema: set[Part] = set()
        """The parts of which at least one record had a registered schema."""

    async def prepare(self, records: Sequence[Record]) -> None:
        """Fetch the schemas of records."""
        if self._registered is None:
            return
        headers = [record.headers for record in records]
        columns: dict[Part, list[bytes | None]] = {
            "key": [record.key for record in records],
            "value": [record.value for record in records],
        }
        for part, column in columns.items():
            await self._registered.fetch_for(self._topic, part, column, headers)
            if part not in self._with_schema and any(
                _is_likely_framed(part, data, own) and self._registered.knows(self._topic, part, data, own)
                for data, own in zip(column, headers, strict=True)
            ):
                self._with_schema.add(part)

    def decode(self, record: Record) -> DecodedRecord:
        key, value = record.key, masked(record.key, record.value)
        exact, limit = self._encoding == "base64", TEXT_MAX if self._encoding == "preview" else sys.maxsize
        return DecodedRecord(
            partition=record.partition,
            offset=record.offset,
            timestamp=record.timestamp,
            key=_base64(key) if exact else self._render("key", key, record, limit),
            value=_base64(value) if exact else self._render("value", value, record, limit),
            headers=[(name, _base64(data) if exact else show(data, limit)) for name, data in record.headers],
        )

    def contains(self, record: Record, needle: str, scope: Scope) -> bool:
        """Return True if the decoded text of a record contains ``needle``, which is in lower case."""
        return any(
            needle in text.lower() or ("\\" in text and needle in without_escapes(text).lower())
            for text in self._texts(record, scope)
        )

    def _texts(self, record: Record, scope: Scope) -> Iterator[str]:
        if scope in ("all", "key") and record.key:
            yield self._text("key", record.key, record)
        if scope in ("all", "value") and (value := masked(record.key, record.value)):
            yield self._text("value", value, record)
        if scope in ("all", "headers"):
            for name, data in record.headers:
                yield f"{name}: {(data or b'').decode(errors='replace')}"

    def _text(self, part: Part, data: bytes, record: Record) -> str:
        if self._decodings[part] != "auto":
            return show_as(data, self._decodings[part], sys.maxsize).text
        if part in self._with_schema or len(data) == NUMBER_BYTES:
            rendered = self._render(part, data, record, sys.maxsize)
            if rendered is not None and rendered.form not in ("bytes", "schema"):
                return rendered.text
        return data.decode(errors="replace")

    def _render(self, part: Part, data: bytes | None, record: Record, characters_max: int) -> Rendered | None:
        if data is not None and self._decodings[part] != "auto":
            return show_as(data, self._decodings[part], characters_max)
        decoded = None
        if self._registered is not None and data is not None and part in self._with_schema:
            decoded = self._registered.show(self._topic, part, data, record.headers, characters_max)
        return decoded or show(data, characters_max)


def _is_likely_framed(part: Part, data: bytes | None, headers: Headers) -> bool:
    if data is None:
        return False
    if headers and schema_header(part, headers) is not None:
        return True
    # Eight bytes are more likely a number, unless other records of the topic have a schema.
    return data[:1] == b"\0" and len(data) != NUMBER_BYTES


def _base64(data: bytes | None) -> Rendered | None:
    return None if data is None else Rendered(b64encode(data).decode(), "base64", len(data))
