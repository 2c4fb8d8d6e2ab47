"""Debezium's modes `avro` and `avro_unicode`, which make any name a valid one for Avro."""

import re
from typing import Final

_NOT_IN_SCHEMA_NAME: Final = re.compile(r"[^A-Za-z0-9._]")
_NOT_IN_FIELD_NAME: Final = re.compile(r"[^A-Za-z0-9_]")


def adjusted_schema_name(name: str, mode: str) -> str:
    return _adjust(name, _NOT_IN_SCHEMA_NAME, mode)


def adjusted_field_name(name: str, mode: str) -> str:
    return _adjust(name, _NOT_IN_FIELD_NAME, mode)


def _adjust(name: str, invalid: re.Pattern[str], mode: str) -> str:
    if mode == "none":
        return name
    escape = mode == "avro_unicode"
    adjusted = replaced(name, invalid, escape=escape)
    if adjusted[:1].isdigit():
        return _escaped(adjusted[0]) + adjusted[1:] if escape else f"_{adjusted}"
    return adjusted


def replaced(name: str, invalid: re.Pattern[str], *, escape: bool) -> str:
    """Return a name with `_` for each invalid character, or with ``escape`` its code such as `_u002d`."""
    if escape:
        return with_escapes(name.replace("_", _escaped("_")), invalid)
    return invalid.sub(lambda match: "_" * len(_code_units(match[0])), name)


def with_escapes(name: str, invalid: re.Pattern[str]) -> str:
    """Return a name with the code of each invalid character."""
    return invalid.sub(lambda match: _escaped(match[0]), name)


def _escaped(character: str) -> str:
    return "".join(f"_u{unit}" for unit in _code_units(character))


def _code_units(character: str) -> list[str]:
    """Return Java's characters, in hexadecimal: two for one outside the Basic Multilingual Plane."""
    return character.encode("utf-16-be").hex(" ", 2).split()
