"""Avro's binary decoding, generated for one schema. ``fastavro`` interprets the schema again for every value.

It reads records, unions and scalars. A schema with anything else, and bytes that are malformed or unusual, are left to
``fastavro``, so values and errors are the same. For a record with the optional boolean ``paid`` it is about this::

    def decode(data):
        position = 0
        branch = data[position]
        position += 1
        if branch == 0:
            paid = None
        elif branch == 2:
            paid = data[position] != 0
            position += 1
        else:
            raise ValueError
        return {"paid": paid}

The source consists of templates and generated names. Whatever comes from the schema is bound to such a name.
"""

import struct
from collections.abc import Callable
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from functools import cache
from io import BytesIO
from itertools import count
from textwrap import indent
from typing import Any, Final

import fastavro

from ottla.formats.values.avro_numbers import clamp_open_end
from ottla.formats.values.avro_record_names import RecordNames, with_record_names

_VALUES_MAX: Final = 500
_DEPTH_MAX: Final = 20
"""Limits of a schema, in which a named type counts at each use. A recursive one exceeds them."""
_BRANCHES_MAX: Final = 64
"""The index of so many branches takes one byte."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TIMESTAMP_UNITS: Final = {
    "long-timestamp-millis": timedelta(milliseconds=1),
    "long-timestamp-micros": timedelta(microseconds=1),
}
"""Multiplying these is several times faster than the readers of ``fastavro``."""
_CLAMPED: Final = "ottla-clamped"
_VARINT: Final = """\
number = data[position]
position += 1
if number > 127:
    number -= 128
    for shift in (7, 14, 21, 28, 35, 42, 49, 56):
        byte = data[position]
        position += 1
        if byte < 128:
            number += byte << shift
            break
        number += byte - 128 << shift
    else:
        raise ValueError
"""
_NOT_NEGATIVE: Final = _VARINT + "if number & 1:\n    raise ValueError\n"
_SIZED: Final = _NOT_NEGATIVE + "start = position\nposition += number >> 1\n"
_INTEGER: Final = _VARINT + "{0} = ~(number >> 1) if number & 1 else number >> 1\n"
_SCALARS: Final = {
    "null": "{0} = None\n",
    "boolean": "{0} = data[position] != 0\nposition += 1\n",
    "int": _INTEGER,
    "long": _INTEGER,
    "float": "({0},) = unpack_from('<f', data, position)\nposition += 4\n",
    "double": "({0},) = unpack_from('<d', data, position)\nposition += 8\n",
    "bytes": _SIZED + "{0} = data[start:position]\n",
    "string": _SIZED + "{0} = data[start:position].decode()\n",
}
_FUNCTION: Final = """\
def decode(data):
    try:
        position = 0
{0}
        if position {1} len(data) and type(data) is bytes:
            return value
    except Exception:
        pass
    return general(data)
"""


class _Unsupported(Exception):
    """A schema is left to ``fastavro``."""


def avro_decoder(
    parsed: Any, *, whole: bool = False, named: RecordNames | None = None, clamp: bool = False
) -> Callable[[bytes], Any]:
    """Return the function that decodes a value of a schema that ``fastavro`` has parsed. Raises what that raises.

    With ``whole``, bytes after the value are a ``ValueError``. In unions, the ``named`` records have their names.
    With ``clamp``, dates and timestamps are read after ``clamp_open_end``.
    """
    clamping = cache(lambda: _with_clamped_times(parsed))

    def general(data: bytes) -> Any:
        buffer = BytesIO(data)
        try:
            value = fastavro.schemaless_reader(buffer, parsed, None, return_record_name=bool(named))
        except OverflowError, ValueError:
            if not clamp:
                raise
            # Only now, so that other values keep the compiled readers of their logical types.
            buffer.seek(0)
            value = fastavro.schemaless_reader(buffer, clamping(), None, return_record_name=bool(named))
        if whole and buffer.tell() < len(data):
            raise ValueError(f"the value ends after {buffer.tell()} of {len(data)} bytes")
        return with_record_names(value, named) if named else value

    if named:
        return general
    generator = _Generator()
    try:
        statements = generator.read(parsed, "value", 0)
    except _Unsupported:
        return general
    namespace: dict[str, Any] = generator.bound | {"general": general, "unpack_from": struct.unpack_from}
    source = _FUNCTION.format(indent(statements, " " * 8), "==" if whole else "<=")
    exec(compile(source, "<avro>", "exec"), namespace)  # noqa: S102
    decode: Callable[[bytes], Any] = namespace.pop("decode")
    return decode


def _with_clamped_times(parsed: Any) -> Any:
    """Return a copy of a parsed schema in which ``_read_clamped`` reads the logical types of integers."""
    for kind in ("int", "long"):
        fastavro.read.LOGICAL_READERS[f"{kind}-{_CLAMPED}"] = _read_clamped
    copy = deepcopy(parsed)
    pending = [copy]
    seen: set[int] = set()
    while pending:
        part = pending.pop()
        if not isinstance(part, dict | list) or id(part) in seen:
            continue
        seen.add(id(part))
        if isinstance(part, dict) and part.get("type") in ("int", "long") and "logicalType" in part:
            part |= {"logicalType": _CLAMPED, "declared": dict(part)}
        else:
            pending += part.values() if isinstance(part, dict) else part
    return copy


def _read_clamped(number: int, writer_schema: Any, _reader_schema: Any) -> Any:
    declared = writer_schema["declared"]
    kind = declared["type"]
    logical = declared["logicalType"]
    convert = fastavro.read.LOGICAL_READERS.get(f"{kind}-{logical}")
    return number if convert is None else convert(clamp_open_end(kind, logical, number), declared, None)


class _Generator:
    def __init__(self) -> None:
        self.bound: dict[str, Any] = {}
        self._named: dict[str, Any] = {}
        self._values = count()

    def read(self, schema: Any, target: str, depth: int) -> str:
        """Return the statements that read a value at ``position`` into the variable ``target``."""
        if depth > _DEPTH_MAX or next(self._values) > _VALUES_MAX:
            raise _Unsupported
        if isinstance(schema, list):
            return self._union(schema, target, depth)
        if isinstance(schema, str):
            schema = {"type": schema} if schema in _SCALARS else self._named.get(schema, {"type": None})
        if "name" in schema:
            self._named[schema["name"]] = schema
        kind = schema["type"]
        if kind in _SCALARS:
            statements = _SCALARS[kind].format(target)
        elif kind == "enum":
            statements = f"{_NOT_NEGATIVE}{target} = {self._bind(schema['symbols'])}[number >> 1]\n"
        elif kind == "record":
            statements = self._record(schema["fields"], target, depth)
        else:
            raise _Unsupported
        return statements + self._logical_value(schema, target)

    def _logical_value(self, schema: Any, target: str) -> str:
        """Return the statement that converts a value to its logical type, if it has one."""
        name = f"{schema['type']}-{schema.get('logicalType')}"
        convert = fastavro.read.LOGICAL_READERS.get(name)
        if convert is None:
            return ""
        # An application may have registered a reader of its own.
        if name in _TIMESTAMP_UNITS and str(getattr(convert, "__module__", "")).startswith("fastavro."):
            return f"{target} = {self._bind(_EPOCH)} + {self._bind(_TIMESTAMP_UNITS[name])} * {target}\n"
        return f"{target} = {self._bind(convert)}({target}, {self._bind(schema)}, None)\n"

    def _union(self, branches: list[Any], target: str, depth: int) -> str:
        if not 0 < len(branches) <= _BRANCHES_MAX:
            raise _Unsupported
        statements = "branch = data[position]\nposition += 1\n"
        for index, branch in enumerate(branches):
            statements += f"{'elif' if index else 'if'} branch == {2 * index}:\n"
            statements += indent(self.read(branch, target, depth + 1), "    ")
        return statements + "else:\n    raise ValueError\n"

    def _record(self, fields: list[Any], target: str, depth: int) -> str:
        statements = ""
        entries = []
        for index, field in enumerate(fields):
            variable = f"{target}_{index}"
            statements += self.read(field["type"], variable, depth + 1)
            entries.append(f"{self._bind(field['name'])}: {variable}")
        return f"{statements}{target} = {{{', '.join(entries)}}}\n"

    def _bind(self, value: object) -> str:
        name = f"constant_{len(self.bound)}"
        self.bound[name] = value
        return name
