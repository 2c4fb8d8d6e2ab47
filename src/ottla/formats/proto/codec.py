"""Protobuf values between bytes and Python: a message is a dictionary, by the names of its fields.

The `protobuf` library reads and writes the bytes. A field without presence (a scalar of proto3, a list, a map) is
always there when a message is read; any other one only if it was set. Unknown fields are skipped. Google's types for
times, durations, wrappers and JSON are the values that they stand for (``special``).

Importing this module imports the library: do so only where values or descriptors are read or written.
"""

import math
from functools import cached_property
from typing import Any, Final

from google.protobuf.message import DecodeError, EncodeError

from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import ProtoError
from ottla.formats.proto.special import SPECIAL, SPECIAL_FOR_JSON
from ottla.formats.proto.values.layouts import Layout, layouts_of
from ottla.formats.proto.values.message_classes import message_classes
from ottla.formats.proto.values.reader import value_reader
from ottla.formats.proto.values.scalars import Convert
from ottla.formats.proto.values.unknown_fields import unknown_fields
from ottla.formats.proto.values.writer import ValueWriter

NESTING_MAX: Final = 100
"""How deep Google's parsers let messages nest."""
RAW_UNSET_MAX: Final = 64
"""Keeps the time to read a descriptor linear, although it declares both the fields of its options and their values."""


class MessageCodec:
    """Writes and reads the values of the message with a full name. Raises ``ProtoError`` if a type is not defined.

    With ``json``, values come from JSON or will be printed as JSON. With ``raw``, for descriptors, every message is
    a dictionary, and a string that is not valid UTF-8 is ``bytes``.
    """

    def __init__(self, names: Names, name: str, *, json: bool = False, raw: bool = False) -> None:
        self._name = name
        self._json = json
        self._special = {} if raw else SPECIAL_FOR_JSON if json else SPECIAL
        self._unset_max = RAW_UNSET_MAX if raw else math.inf
        self.layouts = layouts_of(names, name, lenient=raw)
        self._classes = message_classes(self.layouts)
        self._class = self._classes[self.layouts[0]]
        self._may_nest_too_deep = _may_nest_too_deep(self.layouts[0])

    def encode(self, value: Any) -> bytes:
        """Return a message as bytes, its fields in the order of their numbers. Raises ``ProtoError``."""
        try:
            data: bytes = self._message(value).SerializeToString()
            # The library writes values that are nested deeper than it reads. Each level takes two bytes at least.
            if self._may_nest_too_deep and len(data) > 2 * NESTING_MAX:
                self._class.FromString(data)
        except RecursionError, DecodeError, EncodeError:
            raise ProtoError(f"the value of {self._name} is nested deeper than {NESTING_MAX} levels") from None
        return data

    def decode(self, data: bytes, *, whole: bool = False) -> Any:
        """Return the message that bytes stand for. Raises ``ProtoError``, with ``whole`` also for an unknown field."""
        try:
            message = self._class.FromString(data)
            if whole and _discard_unknown_fields(message):
                raise ProtoError(f"{self._name} does not declare field {', '.join(self.unknown_fields(data))}")
            return self._read(message)
        except DecodeError, RecursionError:
            raise ProtoError(f"the bytes are not a valid {self._name}") from None
        except UnicodeDecodeError as error:
            raise ProtoError(f"a string of {self._name} is not valid UTF-8: {error}") from None

    def unknown_fields(self, data: bytes) -> list[str]:
        """Return the fields that ``decode`` skips. Raises ``ProtoError`` if the bytes seem to be another message."""
        try:
            message = self._class.FromString(data)
        except DecodeError, RecursionError:
            raise ProtoError("its bytes are malformed") from None
        if not _discard_unknown_fields(message) and not self._has_required_fields:
            return []
        unknown = list(dict.fromkeys(unknown_fields(self.layouts[0], self._class.FromString(data))))
        if unknown and not message.ListFields():
            raise ProtoError("none of its fields is declared")
        return unknown

    @cached_property
    def _has_required_fields(self) -> bool:
        return any(slot.is_required for layout in self.layouts for slot in layout.slots)

    def _message(self, value: Any) -> Any:
        arguments = self._writer.arguments(value)
        try:
            return self._class(**arguments)
        except (ValueError, OverflowError) as error:
            self._range_checker.arguments(value)
            raise ProtoError(f"the value does not match {self._name}: {error}") from None

    @cached_property
    def _read(self) -> Convert:
        return value_reader(self.layouts[0], self._classes, self._special, unset_max=self._unset_max)

    @cached_property
    def _writer(self) -> ValueWriter:
        return ValueWriter(self.layouts, self._special, json=self._json, check_ranges=False)

    @cached_property
    def _range_checker(self) -> ValueWriter:
        """The slower writer, which names the field of a number that the library has rejected."""
        return ValueWriter(self.layouts, self._special, json=self._json, check_ranges=True)


def _discard_unknown_fields(message: Any) -> bool:
    """Return True if the message had any."""
    size = message.ByteSize()
    message.DiscardUnknownFields()
    return bool(message.ByteSize() != size)


def _may_nest_too_deep(root: Layout) -> bool:
    level = {root}
    for _ in range(NESTING_MAX):
        below = {slot.type for layout in level for slot in layout.slots if isinstance(slot.type, Layout)}
        if below in (set(), level):
            return bool(below)
        level = below
    return True
