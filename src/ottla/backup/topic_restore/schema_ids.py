"""Find the schemas that records name, and replace those names. Pure.

A record names a schema by an id before its key or value, or by an id or a GUID in a header (``formats.framing``).
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final
from uuid import UUID

from ottla.formats.detection.detector import may_be_number
from ottla.formats.framing import (
    FRAME_BYTES,
    GUID_BYTES,
    HEADERS,
    Headers,
    Part,
    frame,
    header_value,
    may_have_prefix,
    read_header,
    schema_header,
    unframe,
)
from ottla.records.reader import Record

SchemaName = int | UUID
UNKNOWN_NAMES_MAX: Final = 100


class SchemaUsage:
    """The schemas that the keys, or the values, of a topic name. ``known`` has the names of the source's registry."""

    def __init__(self, part: Part, known: Collection[SchemaName], *, has_subject: bool) -> None:
        self._part: Part = part
        self._known = known
        self._has_subject = has_subject
        self._in_headers: set[SchemaName] = set()
        self._in_prefixes: set[SchemaName] = set()
        self._has_plain_data = False
        self._may_be_numbers = True

    def add(self, records: Iterable[Record]) -> None:
        for record in records:
            data = record.key if self._part == "key" else record.value
            if data is None:
                continue
            if record.headers and (name := _name_in_header(self._part, record.headers)) is not None:
                self._remember(self._in_headers, name)
            elif (name := _name_in_prefix(data)) is not None:
                self._remember(self._in_prefixes, name)
                self._may_be_numbers = self._may_be_numbers and may_be_number(self._part, data, ())
            else:
                self._has_plain_data = True

    @property
    def has_prefixes(self) -> bool:
        """Return True if the data begins with schema ids. Other binary data can look so, and must not be changed.

        The long 16,777,216, for example, begins like the id 1.
        """
        return self._has_subject or not (self._has_plain_data or self._may_be_numbers)

    @property
    def names(self) -> set[SchemaName]:
        return self._in_headers | self._in_prefixes if self.has_prefixes else set(self._in_headers)

    @property
    def ambiguous_ids(self) -> set[SchemaName]:
        """The registered ids with which some of the data begins, although it does not count as having prefixes."""
        return set() if self.has_prefixes else {name for name in self._in_prefixes if name in self._known}

    def renamed(self, record: Record, new_names: Mapping[SchemaName, SchemaName]) -> Record:
        """Return the record with the new name of this part's schema."""
        data = record.key if self._part == "key" else record.value
        if data is None:
            return record
        if (name := _name_in_header(self._part, record.headers)) is not None:
            return self._with_header(record, new_names[name]) if name in new_names else record
        name = _name_in_prefix(data) if self.has_prefixes else None
        if name is None or not isinstance(new_id := new_names.get(name), int):
            return record
        data = frame(new_id, data[FRAME_BYTES:])
        return record._replace(key=data) if self._part == "key" else record._replace(value=data)

    def _remember(self, names: set[SchemaName], name: SchemaName) -> None:
        if name in self._known or len(names) < UNKNOWN_NAMES_MAX:
            names.add(name)

    def _with_header(self, record: Record, name: SchemaName) -> Record:
        """Replace the last schema header, which is the one that counts. Protobuf's message indexes stay."""
        headers = list(record.headers)
        index = max(index for index, (key, _) in enumerate(headers) if key == HEADERS[self._part])
        key, content = headers[index]
        assert content is not None
        if isinstance(name, UUID):
            headers[index] = (key, header_value(name, content[GUID_BYTES:]))
        else:
            headers[index] = (key, frame(name, content[FRAME_BYTES:]))
        return record._replace(headers=tuple(headers))


def _name_in_prefix(data: bytes) -> int | None:
    # No schema has the id 0.
    return (unframe(data[:FRAME_BYTES])[0] or None) if may_have_prefix(data) else None


def _name_in_header(part: Part, headers: Headers) -> SchemaName | None:
    content = schema_header(part, headers)
    if content is None:
        return None
    try:
        return read_header(content)[0]
    except ValueError:
        return _name_in_prefix(content)
