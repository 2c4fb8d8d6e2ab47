"""The keys, values and headers of one topic's records as text: with their registered schemas, or as the user chose."""

import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from ottla.client import ConsumerRecord
from ottla.formats.detection.detector import Name, Sampled, detect, may_be_number
from ottla.formats.detection.keys import PRIMITIVES, split_window
from ottla.formats.display.decodings import Decoder
from ottla.formats.display.rendering import Rendered, as_text, show, show_as, show_binary, show_text, show_windowed
from ottla.formats.framing import Headers, Part

if TYPE_CHECKING:
    from ottla.formats.display.registered import RegisteredValues

Record = ConsumerRecord[bytes, bytes]
SampleKeys = Callable[[], Awaitable[Sequence[Sampled]]]
"""Reads a sample of the topic's keys, which may be empty."""

UNLIMITED: Final = sys.maxsize
_NUMBER_BYTES: Final = (4, 8)


class RecordDisplay:
    """Renders records after ``prepare`` has seen them. A part that has no decoder is decoded automatically.

    The bytes of some numbers are printable. ``sample_keys`` is called once if a key may be such a number.
    """

    def __init__(
        self,
        topic: str,
        registered: "RegisteredValues | None",
        decoders: Mapping[Part, Decoder] | None = None,
        sample_keys: SampleKeys | None = None,
    ) -> None:
        self._topic = topic
        self._registered = registered
        self._decoders = decoders or {}
        self._sample_keys = None if "key" in self._decoders else sample_keys
        self._key_numbers: dict[int, Name] = {}
        """The primitive type of the sampled keys, if they have one, by its size."""
        self._may_have_schema: set[Part] = set()
        """The parts of which at least one record began with the id of a registered schema, or had it in a header."""
        self._has_schema: set[Part] = set()
        """The same, without the parts that are more likely numbers."""

    @property
    def may_have_schemas(self) -> bool:
        """False as long as ``with_schema`` returns None for every record."""
        return bool(self._may_have_schema)

    async def prepare(self, records: Sequence[Record]) -> None:
        """Fetch the schemas of records, and the sample that their keys need."""
        if self._sample_keys is not None and _may_have_printable_numbers(records):
            sample = await self._sample_keys()
            self._sample_keys = None
            if sample and (detected := detect("key", sample)).name in PRIMITIVES and detected.window is None:
                self._key_numbers[len(sample[0].data)] = detected.name
        if self._registered is None or not may_name_schemas(records):
            return
        headers = [record.headers for record in records]
        columns: dict[Part, list[bytes | None]] = {
            "key": [record.key for record in records],
            "value": [record.value for record in records],
        }
        for part, column in columns.items():
            if part not in self._decoders:
                await self._registered.fetch_for(self._topic, part, column, headers)
                self._note_schemas(self._registered, part, column, headers)

    def render(self, part: Part, data: bytes, headers: Headers, characters_max: int = UNLIMITED) -> Rendered:
        """Return a key or a value as it is displayed."""
        decoder = self._decoders.get(part)
        if decoder is not None:
            return decoder(data, characters_max)
        return (
            self.with_schema(part, data, headers, characters_max)
            or self._as_number(part, data)
            or show(data, characters_max, part, headers)
        )

    def with_schema(
        self, part: Part, data: bytes, headers: Headers, characters_max: int = UNLIMITED
    ) -> Rendered | None:
        """Render a key or a value as JSON. Return None if it has no registered schema, or does not match it."""
        return self._as_json(part, data, headers, characters_max) if part in self._has_schema else None

    def texts(self, part: Part, data: bytes, headers: Headers, *, with_digits: bool) -> tuple[str, ...]:
        """Return the texts in which a search looks: that of ``render``, and of binary data also the text within it.

        They do not depend on which other records were seen, so every reader finds the same records.
        Without ``with_digits``, the text of ``show_binary`` is left out, which saves much of a search's time.
        """
        if part in self._decoders:
            return (self._decoders[part](data, UNLIMITED).text,)
        if part in self._may_have_schema and (rendered := self._as_json(part, data, headers, UNLIMITED)):
            if may_be_number(part, data, headers):
                return rendered.text, show(data, UNLIMITED, part).text
            return (rendered.text,)
        if self._key_numbers and (number := self._as_number(part, data)):
            return data.decode(), number.text
        if not with_digits or as_text(data) is not None:
            return (data.decode(errors="replace"),)
        return data.decode(errors="replace"), show_binary(data, UNLIMITED, part, headers).text

    def _as_number(self, part: Part, data: bytes) -> Rendered | None:
        """Render a printable key as the number that the topic's keys are. Any other number shows in its own bytes."""
        name = self._key_numbers.get(len(data)) if part == "key" else None
        return None if name is None or as_text(data) is None else show_as(name, data, UNLIMITED)

    def _as_json(self, part: Part, data: bytes, headers: Headers, characters_max: int) -> Rendered | None:
        assert self._registered is not None
        windowed = None
        # Few keys end like a time window. A session does too.
        if part == "key" and split_window(data, "time") is not None:
            name, window = detect(part, [Sampled(data, headers)], partial(self._registered.matches, self._topic, part))
            if name != "registered":
                return None
            windowed = None if window is None else split_window(data, window)
        document = self._registered.json(self._topic, part, data if windowed is None else windowed.key, headers)
        if document is None:
            return None
        if windowed is None:
            return show_text(document.decode(), "json", len(data), characters_max)
        return show_windowed(document.decode(), windowed, len(data), characters_max)

    def _note_schemas(
        self, registered: "RegisteredValues", part: Part, column: Sequence[bytes | None], headers: Sequence[Headers]
    ) -> None:
        if part in self._has_schema:
            return
        sample = [Sampled(data, own) for data, own in zip(column, headers, strict=True) if data is not None]
        known = [sampled for sampled in sample if registered.knows(self._topic, part, *sampled)]
        if not known:
            return
        self._may_have_schema.add(part)
        # Unlike a table, a display also reads the few records that have a schema among many that have none.
        is_certain = not all(may_be_number(part, *sampled) for sampled in known)
        if is_certain or detect(part, sample, partial(registered.matches, self._topic, part)).name == "registered":
            self._has_schema.add(part)


def may_name_schemas(records: Sequence[Record]) -> bool:
    """Return False if no record can have a registered schema. It is a quick test, which needs no registry."""
    return any(
        record.headers or (record.value or b"")[:1] == b"\0" or (record.key or b"")[:1] == b"\0" for record in records
    )


def header_name(name: str) -> str:
    """Return a name that can be encoded. The client represents bytes that are not UTF-8 as surrogates."""
    return name if name.isascii() else name.encode(errors="surrogateescape").decode(errors="backslashreplace")


def header_texts(headers: Headers) -> list[str]:
    """Return the lines in which the console displays headers, as one text, and the text within binary values."""
    lines = []
    within_binary = []
    for name, data in headers:
        if data is None:
            text = "null"
        elif (plain := as_text(data)) is not None:
            text = plain
        else:
            text = show_binary(data, UNLIMITED).text
            within_binary.append(f"{name}: {data.decode(errors='replace')}")
        lines.append(f"{header_name(name)}: {text}")
    return ["\n".join(lines), *within_binary]


def _may_have_printable_numbers(records: Sequence[Record]) -> bool:
    keys = [record.key for record in records if record.key is not None]
    return all(len(key) in _NUMBER_BYTES for key in keys) and any(as_text(key) is not None for key in keys)
