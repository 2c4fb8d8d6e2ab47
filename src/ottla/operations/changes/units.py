"""Durations and sizes in settings. Kafka takes plain numbers; the end of a setting's name tells their unit."""

import math
import re
from collections.abc import Mapping
from contextlib import suppress
from fractions import Fraction
from typing import Final

from ottla.model.counts import count_text
from ottla.operations.errors import OperationError
from ottla.operations.positions import parse_duration

LONG_MAX: Final = 2**63 - 1
_TIME_UNITS_MS: Final = {"ms": 1, "second": 1000, "minute": 60_000, "hour": 3_600_000, "day": 86_400_000}
_BINARY_UNITS: Final = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")
_SIZE_PREFIXES: Final = {
    "": 1,
    **{prefix: 1000**power for power, prefix in enumerate("kmgtp", 1)},
    **{f"{prefix}i": 1024**power for power, prefix in enumerate("kmgtp", 1)},
}
_SIZE: Final = re.compile(r"(\d{1,20}(?:\.\d{1,20})?) *([kmgtp]i?|)b?", re.ASCII | re.IGNORECASE)
_WITH_UNIT: Final = re.compile(r"\d[\d.]* *(?![eE][-+]?\d)[A-Za-z]")  # Not the exponent of a double.
_TIME_WORD: Final = re.compile(r"(second|minute|min|hour|day|week)s?")
_BYTE_RATE_NAME: Final = re.compile(r"\.bytes\.per\.second$|\.throttled\.rate$|_byte_rate$")
_SIZE_NAME: Final = re.compile(r"\bbytes\b|\.buffer\.size$")
_TIME_NAME: Final = re.compile(r"(?<!\.per)\.(ms|second|minute|hour)s?$")
_RETENTION_NAME: Final = re.compile(r"(log\.)?(local\.)?retention\.(ms|minutes|hours|bytes)")


def parse_size(text: str) -> int:
    """Parse a size such as ``500k``, ``20 MB`` or ``1.5 GiB`` to bytes, rounded down. Raises ``ValueError``."""
    match = _SIZE.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a size like 500k, 20 MB or 1 GiB")
    number, prefix = match.groups()
    return int(Fraction(number) * _SIZE_PREFIXES[prefix.lower()])


def parse_byte_rate(text: str) -> int:
    """Parse a size with an optional ``/s``. Raises ``ValueError``."""
    return parse_size(text.removesuffix("/s"))


def without_units[Text: (str, str | None)](settings: Mapping[str, Text]) -> dict[str, Text]:
    """Return the settings as Kafka takes them: ``retention.ms=7d`` becomes ``retention.ms=604800000``.

    Values without a unit stay as they are, for the broker to check. Raises ``OperationError``.
    """
    plain = dict(settings)
    for name, value in settings.items():
        if value and _WITH_UNIT.match(value.strip()):
            try:
                plain[name] = _without_unit(name, value.strip())
            except ValueError as error:
                raise OperationError(f"{name}: {error}") from None
    return plain


def parse_quota(name: str, text: str) -> float:
    """Parse the value of a quota. A byte rate may have a unit. Raises ``ValueError``."""
    with suppress(ValueError):
        if math.isfinite(number := float(text)):
            return number
    if not _BYTE_RATE_NAME.search(name):
        raise ValueError(f"{text!r} is not a number")
    return float(parse_byte_rate(text.strip()))


def readable(name: str, value: str | None) -> str | None:
    """Return a setting's value in a larger unit, such as ``7 days``; None if the value needs no explanation."""
    if value is None:
        return None
    if _RETENTION_NAME.fullmatch(name) and value == "-2" and "local." in name:
        return "same as the total retention"
    if value == str(LONG_MAX) or (_RETENTION_NAME.fullmatch(name) and value == "-1"):
        return "unlimited"
    if not re.fullmatch(r"[0-9]{1,19}", value):
        return None
    number = int(value)
    if _BYTE_RATE_NAME.search(name):
        return f"{binary_size_text(number)}/s" if number >= 1024 else None
    if _SIZE_NAME.search(name):
        return binary_size_text(number) if number >= 1024 else None
    if unit := _TIME_NAME.search(name):
        unit_ms = _TIME_UNITS_MS[unit[1]]
        if any(unit_ms < larger <= number * unit_ms for larger in _TIME_UNITS_MS.values()):
            return duration_text(number * unit_ms)
    return None


def with_readable(name: str, value: str | None) -> str | None:
    """Return a value for a table: ``604800000 (7 days)``."""
    explanation = readable(name, value)
    return value if explanation is None else f"{value} ({explanation})"


def duration_text(milliseconds: int) -> str:
    """Format a duration in the largest unit that fits: ``7 days``, ``about 1.02 minutes``."""
    if milliseconds < _TIME_UNITS_MS["second"]:
        return f"{milliseconds} ms"
    unit = [unit for unit, unit_ms in _TIME_UNITS_MS.items() if unit_ms <= milliseconds][-1]
    exact = Fraction(milliseconds, _TIME_UNITS_MS[unit])
    rounded = round(exact, 2)
    text = count_text(int(rounded), unit) if rounded.denominator == 1 else f"{float(rounded):,} {unit}s"
    return text if rounded == exact else f"about {text}"


def binary_size_text(size: int) -> str:
    """Format a number of bytes with at most one decimal: ``4 KiB``, ``1.5 GiB``."""
    power = min(max(size.bit_length() - 1, 0) // 10, len(_BINARY_UNITS) - 1)
    return f"{round(size / 1024**power, 1):g} {_BINARY_UNITS[power]}"


def _without_unit(name: str, value: str) -> str:
    if _BYTE_RATE_NAME.search(name):
        return str(parse_byte_rate(value))
    if _SIZE_NAME.search(name):
        return str(parse_size(value))
    unit = _TIME_NAME.search(name)
    if unit is None:
        return value
    # Durations are displayed with words, so these are accepted too: "1 day 12 hours" becomes "1d12h".
    short = _TIME_WORD.sub(lambda word: word[0][0], value)
    short = re.sub(r"(?<=\d) +(?=[a-z])|(?<=[a-z]) +(?=\d)", "", short)
    number, remainder = divmod(parse_duration(short), _TIME_UNITS_MS[unit[1]])
    if remainder:
        raise ValueError(f"{value!r} is not a whole number of {unit[1]}s")
    return str(number)
