"""Finds the JSON values that a sample does not stand for: those with another field, or another type in a field.

msgspec checks each value against the type of the examples so far, so that a usual value costs no Python code.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Annotated, Any, Final

import msgspec

from ottla.formats.detection.detector import JSON_ERRORS, parse_json, standard_json
from ottla.formats.detection.json_types import kind_of

FOUND_MAX: Final = 100
"""Each costs a new decoder. Objects whose names are data would all be unusual."""
_DEPTH_MAX: Final = 20
_FIELDS_MAX: Final = 500
_INT64: Final = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
_ESCAPED: Final = re.compile(r'["\\\x00-\x1f]')
"""msgspec does not allow these characters in the names of a struct's fields."""


class UnusualValues:
    """Collects in ``found`` the values that add something to a sample, and to those that were found before."""

    def __init__(self, sample: Iterable[bytes]) -> None:
        self.found: list[bytes] = []
        self._examples: list[Any] = []
        for data in sample:
            with suppress(*JSON_ERRORS):
                self._examples.append(parse_json(data))
        self._check = msgspec.json.Decoder(_annotation(self._examples, 0)).decode

    @property
    def is_full(self) -> bool:
        """Whether further values are ignored."""
        return len(self.found) == FOUND_MAX

    def add(self, values: Iterable[bytes | None]) -> None:
        for data in filter(None, values):
            try:
                self._check(data)
            except JSON_ERRORS:
                self._examine(data)

    def _examine(self, data: bytes) -> None:
        if self.is_full:
            return
        with suppress(*JSON_ERRORS):
            value = parse_json(data)
            # NaN is only a reason if 0.5 would be one. A value that is no object is a bad record.
            if type(value) is dict and not self._fits(standard_json(data)):
                self.found.append(data)
                self._examples.append(value)
                self._check = msgspec.json.Decoder(_annotation(self._examples, 0)).decode

    def _fits(self, data: bytes) -> bool:
        try:
            self._check(data)
        except JSON_ERRORS:
            return False
        return True


def _annotation(values: Sequence[Any], depth: int) -> Any:
    """Return the type for msgspec that has these values, and null."""
    known: list[Any] = [value for value in values if type(value) is dict or (depth and value is not None)]
    match kind_of(known):
        case "null":
            return None
        case "boolean" | "string":
            return type(known[0]) | None
        case "number" if all(type(number) is int for number in known):
            return _INT64 | None if min(known) >= -(2**63) and max(known) < 2**63 else Any
        case "number":
            return float | None
        case "array" if depth < _DEPTH_MAX:
            item = _annotation([item for items in known for item in items], depth + 1)
            return list[item] | None  # type: ignore[valid-type]
        case "object" if depth < _DEPTH_MAX:
            return _struct(known, depth + 1)
    return Any


def _struct(objects: Sequence[dict[str, Any]], depth: int) -> Any:
    contents = defaultdict(list)
    for fields in objects:
        for name, value in fields.items():
            contents[name].append(value)
    if len(contents) > _FIELDS_MAX or any(map(_ESCAPED.search, contents)):
        return Any
    names = {f"field_{index}": name for index, name in enumerate(contents)}
    typed = [(attribute, _annotation(contents[name], depth), None) for attribute, name in names.items()]
    return msgspec.defstruct("Example", typed, rename=names, forbid_unknown_fields=True, gc=False) | None
