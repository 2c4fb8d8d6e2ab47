"""Functions on strings, many of them also on bytes. Positions start at 1 and count UTF-16 code units."""

import re
import sys
from functools import partial
from typing import Final

from ottla.sql.functions.budget import ELEMENT_COST
from ottla.sql.functions.definitions import ArrayOf, ScalarFunction, T
from ottla.sql.functions.scalars.overloads import STRING_AND_BYTES, any_number, length_cost, overloads
from ottla.sql.functions.scalars.utf16 import from_units, length, units
from ottla.sql.types import BYTES, INTEGER, STRING, map_type

_TRIMMED: Final = "".join(map(chr, range(ord(" ") + 1)))
_WORD_START: Final = re.compile(r"(?<!\S)\S", re.ASCII)
_UNICODE_ESCAPE: Final = re.compile(r"\\u+([0-9a-fA-F]{4})")


def characters[Text: (str, bytes)](text: Text) -> list[Text]:
    """Split at every position. An empty text has one empty part."""
    text = units(text)
    return [from_units(text[index : index + 1]) for index in range(len(text) or 1)]


def _character(code_point: int) -> str | None:
    return from_units(chr(code_point)) if 0 <= code_point <= sys.maxunicode else None


def _unescaped(escapes: str) -> str | None:
    if not _UNICODE_ESCAPE.match(escapes):
        return None
    return from_units(_UNICODE_ESCAPE.sub(lambda escape: chr(int(escape[1], 16)), escapes))


def _joined[Text: (str, bytes)](separator: Text | None, *parts: Text | None) -> Text | None:
    return None if separator is None else separator.join([part for part in parts if part is not None])


def _joined_cost[Text: (str, bytes)](separator: Text | None, *parts: Text | None) -> int:
    return len(separator or "") * len(parts) + length_cost(*parts)


def _elt(position: int | None, *texts: str | None) -> str | None:
    return texts[position - 1] if position is not None and 1 <= position <= len(texts) else None


def _field(text: str | None, *candidates: str | None) -> int:
    return candidates.index(text) + 1 if text is not None and text in candidates else 0


def _initcap(text: str) -> str:
    return _WORD_START.sub(lambda start: start[0].upper(), text.lower())


def _instr(text: str | None, part: str | None, position: int | None = 1, occurrence: int | None = 1) -> int | None:
    if position is None or occurrence is None:
        return None
    if text is None or part is None:
        return 0
    text, part = units(text), units(part)
    if not 0 < abs(position) <= len(text) or not 0 < occurrence <= len(text):
        return 0
    if position > 0:
        return _find(text, part, position - 1, occurrence) + 1
    from_end = _find(text[::-1], part[::-1], -position - 1, occurrence)
    return 0 if from_end < 0 else len(text) - from_end - len(part) + 1


def _find(text: str, part: str, start: int, occurrence: int) -> int:
    found = text.find(part, start)
    while found >= 0 and part and (occurrence := occurrence - 1):
        found = text.find(part, found + 1)
    return found


def _instr_cost(text: str | None, part: str | None, _position: int | None = 1, occurrence: int | None = 1) -> int:
    size = len(text or "")
    return size + min(max(occurrence or 0, 0), size) * (len(part or "") + ELEMENT_COST)


def _padded[Text: (str, bytes)](text: Text, size: int, padding: Text, *, left: bool) -> Text | None:
    if size < 0 or not padding:
        return None
    text, padding = units(text)[:size], units(padding)
    repetitions, rest = divmod(size - len(text), len(padding))
    filling = padding * repetitions + padding[:rest]
    return from_units(filling + text if left else text + filling)


def _padded_cost[Text: (str, bytes)](text: Text, size: int, padding: Text) -> int:
    return len(text) + len(padding) + max(size, 0) if padding else 0


def _replace_cost(text: str, old: str, new: str) -> int:
    return len(text) + text.count(old) * len(new)


def _split[Text: (str, bytes)](text: Text, delimiter: Text) -> list[Text]:
    return text.split(delimiter) if delimiter else characters(text)


def _split_cost[Text: (str, bytes)](text: Text, delimiter: Text, *_others: Text) -> int:
    return len(text) + text.count(delimiter) * ELEMENT_COST


def _split_to_map(text: str, entry_delimiter: str, key_delimiter: str) -> dict[str, str] | None:
    if not entry_delimiter or not key_delimiter or entry_delimiter == key_delimiter:
        return None
    entries = (entry.split(key_delimiter, 2) for entry in text.split(entry_delimiter))
    return {entry[0]: entry[1] for entry in entries if len(entry) > 1}


def _substring[Text: (str, bytes)](text: Text, position: float, size: float | None = None) -> Text:
    text, position = units(text), int(position)
    start = max(len(text) + position if position < 0 else position - 1, 0)
    return from_units(text[start:] if size is None else text[start : start + max(int(size), 0)])


def _substring_cost[Text: (str, bytes)](text: Text, _position: float, size: float | None = None) -> int:
    return len(text) if size is None or not text.isascii() else min(len(text), max(int(size), 0))


_define: Final = partial(overloads, category="STRING")

FUNCTIONS: Final[list[ScalarFunction]] = [
    *_define(
        "CHR",
        {"code_point": INTEGER},
        STRING,
        _character,
        "Returns the character with a Unicode code point, or NULL if there is none.",
    ),
    *_define(
        "CHR",
        {"escapes": STRING},
        STRING,
        _unescaped,
        r"Returns the character for UTF-16 escapes such as `'\u00e9'`, or NULL for other text.",
    ),
    *(
        function
        for data_type, concat in ((STRING, partial(_joined, "")), (BYTES, partial(_joined, b"")))
        for function in _define(
            "CONCAT",
            {"parts": data_type},
            data_type,
            concat,
            "Concatenates the arguments that are not NULL.",
            variadic=0,
            takes_nulls=True,
        )
    ),
    *_define(
        "CONCAT_WS",
        {"separator": T, "parts": T},
        T,
        _joined,
        "Concatenates the parts that are not NULL, with the separator between them. A NULL separator gives NULL.",
        over=STRING_AND_BYTES,
        variadic=1,
        takes_nulls=True,
        cost=_joined_cost,
    ),
    *_define(
        "ELT",
        {"position": INTEGER, "texts": STRING},
        STRING,
        _elt,
        "Returns the text at a position, counted from 1, or NULL if there is none.",
        variadic=1,
        takes_nulls=True,
    ),
    *_define(
        "FIELD",
        {"text": STRING, "candidates": STRING},
        INTEGER,
        _field,
        "Returns the position of the first candidate that equals the text, or 0 if none does or the text is NULL.",
        variadic=1,
        takes_nulls=True,
    ),
    *_define(
        "INITCAP",
        {"text": STRING},
        STRING,
        _initcap,
        "Converts the first character of each word to upper case and the others to lower case. Whitespace ends a word.",
        cost=lambda text: len(text) * ELEMENT_COST // 4,
    ),
    *_define(
        "INSTR",
        {"text": STRING, "part": STRING, "position": INTEGER, "occurrence": INTEGER},
        INTEGER,
        _instr,
        "Returns the position of an occurrence of the part, by default the first, or 0 if there is none or either "
        "string is NULL. The search starts at `position`; a negative one counts from the end and searches backwards.",
        optional=2,
        takes_nulls=True,
        cost=_instr_cost,
    ),
    *_define("LCASE", {"text": STRING}, STRING, str.lower, "Converts to lower case."),
    *_define("UCASE", {"text": STRING}, STRING, str.upper, "Converts to upper case."),
    *_define(
        "LEN",
        {"value": T},
        INTEGER,
        length,
        "Returns the number of UTF-16 code units, or of bytes.",
        over=STRING_AND_BYTES,
        cost=lambda value: 1 if isinstance(value, bytes) or value.isascii() else len(value),
    ),
    *(
        function
        for name, side in (("LPAD", "left"), ("RPAD", "right"))
        for function in _define(
            name,
            {"value": T, "length": INTEGER, "padding": T},
            T,
            partial(_padded, left=side == "left"),
            f"Repeats the padding on the {side} up to a length, or cuts the end off a longer value. A negative length "
            "or an empty padding gives NULL.",
            over=STRING_AND_BYTES,
            cost=_padded_cost,
        )
    ),
    *_define(
        "REPLACE",
        {"text": STRING, "old": STRING, "new": STRING},
        STRING,
        str.replace,
        "Replaces every occurrence of `old` with `new`.",
        cost=_replace_cost,
    ),
    *_define(
        "SPLIT",
        {"value": T, "delimiter": T},
        ArrayOf(T),
        _split,
        "Splits at each delimiter and keeps empty parts. An empty delimiter splits into single characters or bytes.",
        over=STRING_AND_BYTES,
        cost=_split_cost,
    ),
    *_define(
        "SPLIT_TO_MAP",
        {"text": STRING, "entry_delimiter": STRING, "key_delimiter": STRING},
        map_type(STRING, STRING),
        _split_to_map,
        "Splits into entries, and each entry into a key and a value. Entries without `key_delimiter` are skipped, and "
        "the last value of a key wins. Empty or equal delimiters give NULL.",
        cost=_split_cost,
    ),
    *_define(
        "SUBSTRING",
        {"value": T, "position": any_number("N"), "length": any_number("M")},
        T,
        _substring,
        "Returns the part that starts at a position, counted from 1 or, if negative, from the end. Without a length it "
        "extends to the end.",
        over=STRING_AND_BYTES,
        optional=1,
        cost=_substring_cost,
    ),
    *_define(
        "TRIM",
        {"text": STRING},
        STRING,
        lambda text: text.strip(_TRIMMED),
        "Removes spaces and the control characters below U+0020 from both ends.",
    ),
]
