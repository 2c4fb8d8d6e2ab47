"""Samples of a topic's records, and the SQL types of sampled JSON."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from ottla.formats.detection.detector import Sampled, parse_json
from ottla.formats.detection.json_types import kind_of
from ottla.formats.framing import Part
from ottla.formats.types.model import DataType
from ottla.sql import types
from ottla.sql.formats.coercion import FAILURES, by_upper_case

FIELDS_MAX: Final = 500
"""Objects with more distinct names than this are maps."""
DEPTH_MAX: Final = 20
"""Deeper values are read as their text."""


Sample = Mapping[Part, Sequence[Sampled]]
"""Some keys and values of a topic, without the nulls. Those of its latest records come last."""
Sampler = Callable[[str], Awaitable[Sample]]
"""Takes the name of a topic. Raises ``SqlError`` if it does not exist."""


async def no_sample(_: str) -> Sample:
    return {"key": (), "value": ()}


def json_values(serialized: Iterable[bytes]) -> list[Any]:
    """Return the values of those that are valid JSON."""
    values = []
    for data in serialized:
        with suppress(*FAILURES):
            values.append(parse_json(data))
    return values


def json_type(values: Iterable[Any], depth: int = 0) -> DataType:
    """Return the type that can read all values. If they are of different kinds, or all null, that is STRING."""
    known = [value for value in values if value is not None]
    match kind_of(known):
        case "boolean":
            return types.BOOLEAN
        case "number":
            return _number_type(known)
        case "array" if depth < DEPTH_MAX:
            items = (item for value in known if type(value) is list for item in value)
            return types.array_type(json_type(items, depth + 1))
        case "object" if depth < DEPTH_MAX:
            return _object_type([value for value in known if type(value) is dict], depth + 1)
    return types.STRING


def _number_type(numbers: Sequence[int | Decimal | float]) -> DataType:
    if any(type(number) is not int for number in numbers):
        return types.DOUBLE
    return types.BIGINT if min(numbers) >= -(2**63) and max(numbers) < 2**63 else types.STRING


def _object_type(objects: Sequence[Mapping[str, Any]], depth: int) -> DataType:
    fields = defaultdict(list)
    for record in objects:
        for name, value in reversed(by_upper_case(record).items()):
            fields[name].append(value)
    if 0 < len(fields) <= FIELDS_MAX and "" not in fields:
        return types.struct_type((name, json_type(values, depth)) for name, values in fields.items())
    return types.map_type(types.STRING, json_type((value for record in objects for value in record.values()), depth))
