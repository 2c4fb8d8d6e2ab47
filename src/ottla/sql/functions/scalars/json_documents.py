"""Functions on JSON text. They read and write it as Jackson does: numbers keep their digits, and output is compact."""

import json
import math
import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, Final, NoReturn

from ottla.formats.types.model import DataType
from ottla.sql.functions.budget import weight
from ottla.sql.functions.definitions import ScalarFunction, T
from ottla.sql.functions.java_text import text_of
from ottla.sql.functions.scalars.overloads import PRIMITIVE, length_cost, overloads
from ottla.sql.functions.scalars.utf16 import from_units
from ottla.sql.types import BOOLEAN, INTEGER, STRING, array_type, map_type

_WHITESPACE: Final = " \t\n\r"
_PATH_STEP: Final = re.compile(r'\.([^.\[]+)|\.?\["((?:[^"\\]|\\.)*)"\]|\.?\[([^\]"]+)\]')
_BACKSLASH_ESCAPE: Final = re.compile(r"\\(.)")
_ESCAPES: Final = {code: f"\\u{code:04X}" for code in range(0x20)} | {
    ord(character): f"\\{letter}" for character, letter in zip('\b\t\n\f\r"\\', 'btnfr"\\', strict=True)
}
_CHARACTER_COST: Final = 8
"""Parsing a character is this much more work than copying it."""


def _reject(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not a number")


_DECODER: Final = json.JSONDecoder(parse_float=Decimal, parse_constant=_reject)


def _parse(text: str) -> Any:
    """Return the first value of a text. Like Jackson, ignore the rest unless it continues a number or keyword."""
    try:
        value, end = _DECODER.raw_decode(text, len(text) - len(text.lstrip(_WHITESPACE)))
    except (ValueError, ArithmeticError, RecursionError) as error:
        raise ValueError(f"the text is not valid JSON: {error}") from None
    if not isinstance(value, dict | list | str) and text[end : end + 1] not in _WHITESPACE:
        raise ValueError(f"the text is not valid JSON: unexpected character at position {end + 1}")
    return value


def _quoted(text: str) -> str:
    return f'"{from_units(text).translate(_ESCAPES)}"'


def _written(node: Any) -> str:
    """Return the text of a value that ``_parse`` returned."""
    match node:
        case str():
            return _quoted(node)
        case list():
            return f"[{','.join(map(_written, node))}]"
        case dict():
            return f"{{{','.join(f'{_quoted(key)}:{_written(item)}' for key, item in node.items())}}}"
        case bool() | None:
            return json.dumps(node)
    return str(node)


def _writer(data_type: DataType) -> Callable[[Any], str]:
    """Return the function that writes a value of a SQL type, or NULL, as JSON."""
    return _or_null(_value_writer(data_type))


def _or_null(write: Callable[[Any], str]) -> Callable[[Any], str]:
    return lambda value: "null" if value is None else write(value)


def _value_writer(data_type: DataType) -> Callable[[Any], str]:
    match data_type.kind:
        case "array":
            item = _writer(data_type.item)
            return lambda array: f"[{','.join(map(item, array))}]"
        case "map":
            key, item = _or_null(text_of(data_type.key)), _writer(data_type.item)
            return lambda entries: f"{{{','.join(f'{_quoted(key(k))}:{item(v)}' for k, v in entries.items())}}}"
        case "struct":
            fields = [(field.name, _quoted(field.name), _writer(field.type)) for field in data_type.fields]
            return lambda row: f"{{{','.join(f'{label}:{write(row[name])}' for name, label, write in fields)}}}"
    text = text_of(data_type)
    if data_type.kind in ("boolean", "int32", "int64", "decimal"):
        return text
    return lambda value: text(value) if isinstance(value, float) and math.isfinite(value) else _quoted(text(value))


@lru_cache(maxsize=256)
def _path_steps(path: str) -> Sequence[str]:
    steps, position = [], 1
    while step := _PATH_STEP.match(path, position):
        steps.append(step[1] or step[3] or _BACKSLASH_ESCAPE.sub(r"\1", step[2]))
        position = step.end()
    if not path.startswith("$") or position < len(path):
        raise ValueError(f"{path[:100]!r} is not a valid JSON path such as $.orders[0].id")
    return steps


def _extract(text: str, path: str) -> str | None:
    node = _parse(text)
    for step in _path_steps(path):
        if isinstance(node, dict) and step in node:
            node = node[step]
        elif isinstance(node, list) and step.isdecimal() and int(step) < len(node):
            node = node[int(step)]
        else:
            return None
    return _unquoted(node)


def _unquoted(node: Any) -> str:
    """Return a string as it is, and any other value as JSON."""
    return from_units(node) if isinstance(node, str) else _written(node)


def _is_json(text: str | None) -> bool:
    try:
        _parse(text or "")
    except ValueError:
        return False
    return True


def _array_contains(text: str | None, value: Any) -> bool:
    try:
        array = _parse(text or "")
    except ValueError:
        return False
    if not isinstance(array, list):
        return False
    if isinstance(value, float):
        return any(isinstance(element, Decimal) and float(element) == value for element in array)
    return any(type(element) is type(value) and element == value for element in array)


def _concat(*texts: str) -> str:
    nodes = [_parse(text) for text in texts]
    if all(isinstance(node, dict) for node in nodes):
        return _written({key: item for node in nodes for key, item in node.items()})
    return _written([item for node in nodes for item in (node if isinstance(node, list) else [node])])


def _if_parsed_as(container: type, compute: Callable[[Any], Any]) -> Callable[[str], Any]:
    return lambda text: compute(node) if isinstance(node := _parse(text), container) else None


_define: Final = partial(overloads, category="JSON", cost=lambda *values: _CHARACTER_COST * length_cost(*values))

FUNCTIONS: Final[list[ScalarFunction]] = [
    *_define(
        "EXTRACTJSONFIELD",
        {"json": STRING, "path": STRING},
        STRING,
        _extract,
        'Returns the value at a path such as `$.orders[0].id` or `$["a.b"]`, or NULL if there is none. A string is '
        "returned without quotes, and any other value as JSON. Paths have no wildcards or filters.",
    ),
    *_define(
        "IS_JSON_STRING",
        {"text": STRING},
        BOOLEAN,
        _is_json,
        "Returns whether the text starts with a valid JSON value. NULL gives false.",
        takes_nulls=True,
    ),
    *_define(
        "JSON_ARRAY_CONTAINS",
        {"json": STRING, "value": PRIMITIVE},
        BOOLEAN,
        _array_contains,
        "Returns whether the text is a JSON array with an element of the same type and value. NULL finds `null`.",
        takes_nulls=True,
    ),
    *_define(
        "JSON_ARRAY_LENGTH",
        {"json": STRING},
        INTEGER,
        _if_parsed_as(list, len),
        "Returns the length of a JSON array, or NULL for any other text.",
    ),
    *_define(
        "JSON_CONCAT",
        {"first": STRING, "others": STRING},
        STRING,
        _concat,
        "Merges JSON objects; the last value of a key wins. If not all are objects, it concatenates them as arrays, "
        "and any other value counts as an array of one element.",
        variadic=1,
    ),
    *_define(
        "JSON_ITEMS",
        {"json": STRING},
        array_type(STRING),
        _if_parsed_as(list, lambda array: list(map(_written, array))),
        "Returns each element of a JSON array as JSON, or NULL for any other text.",
    ),
    *_define(
        "JSON_KEYS",
        {"json": STRING},
        array_type(STRING),
        _if_parsed_as(dict, lambda members: list(map(from_units, members))),
        "Returns the keys of a JSON object, or NULL for any other text.",
    ),
    *_define(
        "JSON_RECORDS",
        {"json": STRING},
        map_type(STRING, STRING),
        _if_parsed_as(dict, lambda members: {from_units(key): _unquoted(item) for key, item in members.items()}),
        "Returns the members of a JSON object, or NULL for any other text. A string is returned without quotes, and "
        "any other value as JSON.",
    ),
    *_define(
        "TO_JSON_STRING",
        {"value": T},
        STRING,
        _written,
        "Returns a value as JSON. NULL gives `null`, bytes are Base64, and dates and times are ISO 8601 strings.",
        specialize=lambda types: _writer(types[0]),
        takes_nulls=True,
        cost=weight,
    ),
]
