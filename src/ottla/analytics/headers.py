"""``_headers`` as a map of texts. The column is a list, which keeps order, repeated names and bytes.

DuckDB has no type that is both, and no way to overload brackets, so a lookup by name gets a conversion::

    t._headers['trace']   ->   header_map(t._headers)['trace']
"""

import re
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from ottla.analytics.database import Column
from ottla.analytics.rewriting.aliases import edited_with_aliases
from ottla.analytics.rewriting.tokens import Edit, Token, tokens_of

NAME: Final = "_headers"
_TYPE: Final = 'STRUCT("name" VARCHAR, "value" BLOB)[]'
_UTF8: Final = "([0-7].|(C[2-9A-F]|D.|E0[AB].|ED[89].|(E[1-9ABCEF]|F0[9AB].|F48.|F[1-3]~)~)~)*".replace("~", "[89AB].")
"""Valid UTF-8 in hexadecimal. DuckDB 1.5 cannot bind ``try(decode(...))`` in a lambda."""
# Of a repeated name the last value counts, as in Java's `lastHeader`. A user's own `_headers` may be a map already.
CREATE_MACRO: Final = f"""
    CREATE TEMPORARY MACRO header_map(headers {_TYPE}) AS map_from_entries(list_transform(
        list_filter(headers, lambda __header, __index: NOT list_contains(
            list_transform(headers[__index + 1:], lambda __later: __later['name']), __header['name']
        )),
        lambda __header: (__header['name'], CASE
            WHEN regexp_full_match(hex(__header['value']), '{_UTF8}') THEN decode(__header['value'])
            ELSE __header['value']::VARCHAR
        END)
    )), (headers) AS headers
"""
_POSITION: Final = re.compile(r"'-?\d+'")
_ESCAPED_BYTE: Final = re.compile(rb"""[^ -~]|['"\\]""")


def with_lookups(text: str) -> str:
    """Return a statement in which ``_headers['name']`` is the text of that header."""
    if NAME not in text.lower():
        return text
    tokens = tokens_of(text)
    return edited_with_aliases(text, tokens, _conversions(tokens))


def are_headers(column: Column) -> bool:
    return column.name == NAME and str(column.type).replace('"', "") == _TYPE.replace('"', "")


def as_json(headers: Sequence[Mapping[str, Any] | None]) -> str:
    """Return headers as an object of texts for display. It repeats the names that they repeat."""
    encode = msgspec.json.encode
    pairs = (b"%s:%s" % (encode(header["name"]), encode(_text(header["value"]))) for header in headers if header)
    return f"{{{b','.join(pairs).decode()}}}"


def readable(cell: Sequence[Mapping[str, Any] | None] | None) -> str | None:
    """Return ``as_json`` of a cell from ``cells_of``, which has the values in base64."""
    if cell is None:
        return None
    return as_json(
        [{**item, "value": None if item["value"] is None else b64decode(item["value"])} for item in cell if item]
    )


def _text(value: bytes | None) -> str | None:
    """Return UTF-8 as it is, and other bytes as DuckDB casts them to text."""
    if value is None:
        return None
    try:
        return value.decode()
    except UnicodeDecodeError:
        return _ESCAPED_BYTE.sub(lambda match: b"\\x%02X" % match[0][0], value).decode()


def _conversions(tokens: Sequence[Token]) -> Iterator[Edit]:
    for index, (column, bracket, key) in enumerate(zip(tokens, tokens[1:], tokens[2:], strict=False)):
        # DuckDB takes '1' for a position in the list.
        is_name = key.text.startswith("'") and not _POSITION.fullmatch(key.text)
        if column.name.lower() != NAME or bracket.text != "[" or not is_name:
            continue
        first = index
        while first >= 2 and tokens[first - 1].text == ".":
            first -= 2
        if tokens[first].text not in (")", "]"):
            yield Edit(tokens[first].start, tokens[first].start, "header_map(")
            yield Edit(column.end, column.end, ")")
