"""Samples of a topic's records, and the SQL types of sampled JSON."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final, NamedTuple

from ottla.formats.framing import Headers, Part
from ottla.formats.types.model import DataType
from ottla.sql import types
from ottla.sql.formats.coercion import FAILURES, by_upper_case
from ottla.sql.formats.json_rows import decode_value

FIELDS_MAX: Final = 500
"""Objects with more distinct names than this are maps."""
DEPTH_MAX: Final = 20
"""Deeper values are read as their text."""


class Sampled(NamedTuple):
    """A key or a value, with the headers of its record, which may name its schema."""

    data: bytes
    headers: Headers = ()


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
            values.append(decode_value(data))
    return values


def json_type(values: Iterable[Any], depth: int = 0) -> DataType:
    """Return the type that can read all values. If they are of different kinds, or all null, that is STRING."""
    known = [value for value in values if value is not None]
    kinds = set(map(type, known))
    if kinds == {bool}:
        return types.BOOLEAN
    if kinds == {int}:
        return types.BIGINT if min(known) >= -(2**63) and max(known) < 2**63 else types.STRING
    if kinds and kinds <= {int, Decimal}:
        return types.DOUBLE
    if kinds == {list} and depth < DEPTH_MAX:
        return types.array_type(json_type((item for value in known for item in value), depth + 1))
    return _object_type(known, depth + 1) if kinds == {dict} and depth < DEPTH_MAX else types.STRING


def _object_type(objects: Sequence[Mapping[str, Any]], depth: int) -> DataType:
    fields = defaultdict(list)
    for record in objects:
        for name, value in reversed(by_upper_case(record).items()):
            fields[name].append(value)
    if 0 < len(fields) <= FIELDS_MAX and "" not in fields:
        return types.struct_type((name, json_type(values, depth)) for name, values in fields.items())
    return types.map_type(types.STRING, json_type((value for record in objects for value in record.values()), depth))
