"""Recognizes the format of keys or values from their bytes, in a sample of a topic or in a single record.

Bytes do not say what they are, so several formats may fit. The evidence, from strong to weak:

1. The registry has the schema that they name, and they are exactly one value of it.
2. They are text. Most binary numbers, schema ids and windows have a zero byte, which text has not.
3. All have the size of one of Kafka's primitive types.

A key may be followed by a window, and is then judged without it. See docs/design/services.md#format-detection.
"""

import json
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from math import isinf
from typing import Any, Final, Literal, NamedTuple

import msgspec

from ottla.formats.detection.keys import WINDOW_BYTES, WindowKind, split_window
from ottla.formats.framing import FRAME_BYTES, Headers, Part, may_have_prefix, schema_header
from ottla.formats.serdes import DOUBLE

Name = Literal[
    "registered", "envelope", "json", "text", "boolean", "int32", "int64", "float64", "unknown schema", "binary"
]
"""``envelope`` is Connect's JSON with a schema and a payload. With ``unknown schema``, the records name schemas, but
the registry does not have them, or they do not match."""
MatchesSchema = Callable[[bytes, Headers], bool]
"""Returns True if a key or a value is exactly one value of the registered schema that it names."""

JSON_ERRORS: Final = (msgspec.DecodeError, ValueError, ArithmeticError, RecursionError)
_parse_standard_json: Final = msgspec.json.Decoder(float_hook=Decimal).decode
_MAY_BE_UNTIDY: Final = re.compile(rb"(?:\xef\xbb\xbf)?\s*(?:[\[{]|NaN|-?Infinity)")
_UNTIDY: Final = re.compile(
    rb"""(?P<text>"(?:[^"\\]++|\\.)*+"?)|\b(?P<word>nan|inf|infinity)\b|,(?=\s*+[\]}])|\A\xef\xbb\xbf""",
    re.IGNORECASE | re.DOTALL,
)
LONG_BYTES: Final = 8
_INTEGER_BYTES: Final = 4
_PROBES: Final = 20
"""About this many records are tried with the registry. Each unknown schema id costs a request."""
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08]")
_MOST: Final = 0.9
_MANY: Final = 0.25
"""Text is rarely a JSON object by accident. With this share of objects, the other values are bad records."""
_USUAL_DOUBLE_MIN: Final = 1e-20
_USUAL_DOUBLE_MAX: Final = 1e20
"""As integers, the doubles between these have a magnitude of 4.3e18 to 4.9e18: more than a time in nanoseconds."""
_RECENT_MS: Final = range(2**40, 2**42)
"""The years 2004 to 2109."""
_UNRECOGNIZED: Final = ("unknown schema", "binary")


class Sampled(NamedTuple):
    """A key or a value, with the headers of its record, which may name its schema."""

    data: bytes
    headers: Headers = ()


class Detected(NamedTuple):
    """A format of keys or values. With a ``window``, the name is that of the bytes before it."""

    name: Name
    window: WindowKind | None = None


def parse_json(data: bytes) -> Any:
    """Return JSON with its fractions as decimals of any size. Raises one of ``JSON_ERRORS``.

    Like DuckDB it accepts a byte order mark, trailing commas, and ``NaN`` and ``Infinity``, which become floats.
    """
    try:
        return _parse_standard_json(data)
    except msgspec.DecodeError:
        text = bytes(data)
        if not _MAY_BE_UNTIDY.match(text) or (standard := standard_json(text)) == text:
            raise
    # The standard library accepts more than NaN, such as half of a surrogate pair.
    value = _parse_standard_json(standard)
    with_words = _tidied(text, lambda word: b"NaN" if word.lower() == b"nan" else b"Infinity")
    return value if with_words == standard else json.loads(with_words, parse_float=Decimal)


def standard_json(data: bytes) -> bytes:
    """Return what ``parse_json`` accepts as standard JSON of the same types: NaN and infinity become a fraction."""
    return _tidied(data, lambda _: b"0.5")


def _tidied(data: bytes, spell: Callable[[bytes], bytes]) -> bytes:
    return _UNTIDY.sub(lambda match: spell(match["word"]) if match["word"] else match["text"] or b"", data)


def no_registry(_data: bytes, _headers: Headers) -> bool:
    return False


def detect(part: Part, sample: Sequence[Sampled], matches_schema: MatchesSchema = no_registry) -> Detected:
    """Return the most likely format of a sample that is not empty. Raises what ``matches_schema`` raises."""
    return possible_formats(part, sample, matches_schema)[0]


def possible_formats(
    part: Part, sample: Sequence[Sampled], matches_schema: MatchesSchema = no_registry
) -> list[Detected]:
    """Return the formats that fit a sample, the most likely first. There is at least one."""
    may_be_numbers = all(may_be_number(part, *sampled) for sampled in sample)
    names_of = partial(_names, part, matches_schema=matches_schema, may_be_numbers=may_be_numbers)
    found = _windowed_formats(sample, names_of) if part == "key" else []
    found += map(Detected, names_of(sample))
    # The order is stable, so with equal evidence a window comes first.
    found.sort(key=lambda detected: (detected.name != "registered", detected.name in _UNRECOGNIZED))
    return found


def without_windows(sample: Sequence[Sampled], window: WindowKind | None) -> Sequence[Sampled]:
    """Return the keys before the windows that were detected."""
    if window is None:
        return sample
    return [Sampled(data[: -WINDOW_BYTES[window]], headers) for data, headers in sample]


def names_schema(part: Part, data: bytes, headers: Headers) -> bool:
    """Return True if a key or a value may have a registered schema. Most numbers have the id 0, which no schema has."""
    return schema_header(part, headers) is not None or (may_have_prefix(data) and any(data[:FRAME_BYTES]))


def probes(part: Part, sample: Sequence[Sampled]) -> list[Sampled]:
    """Return the records whose schemas ``detect`` needs, for a caller that has to fetch them beforehand."""
    named = [sampled for sampled in sample if names_schema(part, *sampled)]
    return named[:: len(named) // _PROBES + 1] if 2 * len(named) >= len(sample) else []


def is_envelope(value: Any) -> bool:
    """Return True if parsed JSON is what Connect's JsonConverter writes with ``schemas.enable``."""
    if type(value) is not dict or len(value) != 2 or "payload" not in value or "schema" not in value:
        return False
    return value["schema"] is None or (type(value["schema"]) is dict and "type" in value["schema"])


def is_text(data: bytes) -> bool:
    try:
        return _CONTROL_CHARACTER.search(data.decode()) is None
    except UnicodeDecodeError:
        return False


def _windowed_formats(sample: Sequence[Sampled], names_of: Callable[[Sequence[Sampled]], list[Name]]) -> list[Detected]:
    found = []
    for window in WINDOW_BYTES:
        keys = [windowed for data, _ in sample if (windowed := split_window(data, window)) is not None]
        if len(keys) < len(sample) or not any(windowed.key for windowed in keys):
            continue
        # Any bytes may end in a small number, so after a key that is not recognized only a recent time is a window.
        is_recent = all(windowed.start_ms in _RECENT_MS for windowed in keys)
        names = names_of(without_windows(sample, window))
        # A schema id and four more bytes would pass for the key false in a window of the 1970s.
        is_framed = all(names_schema("key", *sampled) for sampled in sample)
        doubtful = (*_UNRECOGNIZED, "boolean") if is_framed else _UNRECOGNIZED
        found += [Detected(name, window) for name in names if is_recent or name not in doubtful]
    return found


def _names(part: Part, sample: Sequence[Sampled], matches_schema: MatchesSchema, *, may_be_numbers: bool) -> list[Name]:
    if named := probes(part, sample):
        matches = (matches_schema(*sampled) for sampled in named)
        if not may_be_numbers:
            return ["registered"] if any(matches) else ["unknown schema"]
        # A large number begins like a schema id, and a few of them match that schema by accident.
        if all(names_schema(part, *sampled) for sampled in sample) and all(matches):
            return ["registered"]
    column = [data for data, _ in sample]
    return [*_text_names(part, column), *_primitive_names(column)] or ["binary"]


def may_be_number(part: Part, data: bytes, headers: Headers) -> bool:
    """Return True for eight bytes, or a key of four or eight before a window, unless a header names a schema."""
    fits = len(data) == LONG_BYTES or (part == "key" and _is_windowed_number(data))
    return fits and schema_header(part, headers) is None


def _is_windowed_number(key: bytes) -> bool:
    return any(
        len(key) - size in (_INTEGER_BYTES, LONG_BYTES) and split_window(key, window) is not None
        for window, size in WINDOW_BYTES.items()
    )


def _text_names(part: Part, column: Sequence[bytes]) -> list[Name]:
    if part == "value":
        # The blank lines of a file say nothing about its format.
        column = [data for data in column if data.strip()] or column
    texts = list(filter(is_text, column))
    documents = []
    for data in texts:
        with suppress(*JSON_ERRORS):
            documents.append(parse_json(data))
    names: list[Name] = ["text"] if len(texts) >= _MOST * len(column) else []
    if 2 * sum(map(is_envelope, documents)) >= len(column):
        return ["envelope", "json", *names]
    if part == "value":
        containers = sum(type(document) in (dict, list) for document in documents)
        is_json = containers >= _MANY * len(column) or len(documents) >= _MOST * len(column)
        return ["json", *names] if is_json else names
    if len(documents) < len(column):
        return names
    # The key 42 stays text: the next one may be 42a or 042.
    return ["json", *names] if set(map(type, documents)) in ({dict}, {list}, {str}) else [*names, "json"]


def _primitive_names(column: Sequence[bytes]) -> list[Name]:
    sizes = set(map(len, column))
    if sizes == {_INTEGER_BYTES}:
        return ["int32"]
    if sizes == {LONG_BYTES}:
        return ["float64", "int64"] if _are_doubles(column) else ["int64", "float64"]
    return ["boolean"] if set(column) <= {b"\0", b"\1"} else []


def _are_doubles(column: Sequence[bytes]) -> bool:
    """Return True if most are usual as doubles. Of random integers, such as hashes, one in fifteen is."""
    magnitudes = [abs(number) for number in map(DOUBLE.deserialize, column) if number]
    usual = sum(_USUAL_DOUBLE_MIN <= number <= _USUAL_DOUBLE_MAX or isinf(number) for number in magnitudes)
    return 2 * usual > len(magnitudes)
