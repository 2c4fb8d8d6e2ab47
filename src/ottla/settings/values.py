"""Parsers for the values of settings, which are text in files and Python objects in programs.

They accept the spellings of Java's clients and of librdkafka. Each raises ``ValueError`` without quoting the value.
"""

import re
from contextlib import suppress
from typing import Any


def parse_boolean(value: Any) -> bool:
    text = normalized(value)
    if text in ("true", "t", "1", "yes", "on"):
        return True
    if text in ("false", "f", "0", "no", "off"):
        return False
    raise ValueError("it is neither true nor false")


def parse_integer(value: Any) -> int:
    """Parse an integer, which may be written as a float: ``1e3``."""
    if isinstance(value, int | str):
        with suppress(ValueError):
            return int(value)  # A float would round beyond 2**53.
    number = parse_number(value)
    if not number.is_integer():
        raise ValueError("expected an integer")
    return int(number)


def parse_number(value: Any) -> float:
    try:
        return float(value)
    except TypeError, ValueError, OverflowError:
        raise ValueError("expected a number") from None


def parse_list(value: Any) -> list[Any]:
    """Return the elements of a collection, or the non-empty parts of a comma-separated text."""
    if isinstance(value, str):
        return [part.strip() for part in value.split(",") if part.strip()]
    try:
        return list(value)
    except TypeError:
        raise ValueError("expected a list") from None


def normalized(value: Any) -> str:
    """Return a value as trimmed, lower-case text."""
    return str(value).strip().lower()


def render(value: Any) -> str | None:
    """Return a parsed value as it is written in a properties file."""
    match value:
        case None:
            return None
        case bool():
            return normalized(value)
        case tuple() | list():
            return ",".join(map(str, value))
        case _:
            return str(value)


def check_pattern(value: str) -> None:
    """Check a regular expression. It is never a secret, so the error quotes it."""
    try:
        re.compile(value)
    except re.error as error:
        raise ValueError(f"{value!r} is not a valid regular expression: {error}") from None


def iso_duration_seconds(text: str) -> float:
    """Parse a duration in the form of ISO 8601 and Java: PnDTnHnMn.nS."""
    found = re.fullmatch(r"P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d*)?)S)?)?", text.upper())
    if found is None or not any(found.groups()):
        raise ValueError("expected a duration such as PT1H30M or P7D")
    days, hours, minutes, seconds = (float(part or 0) for part in found.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + seconds
