"""The encoding of a topic's keys or values, from their detected format or declared type, and each record's writer."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final, NamedTuple, cast

import msgspec
from msgspec import Raw, Struct

from ottla.analytics.decoding.arrays import Reject
from ottla.analytics.decoding.columns import STRING, key_type
from ottla.analytics.decoding.records import Serialized
from ottla.analytics.decoding.subjects import Subjects
from ottla.analytics.decoding.writers import SCHEMALESS, Writer, envelope_writer
from ottla.formats.detection.detector import (
    JSON_ERRORS,
    Detected,
    Sampled,
    detect,
    names_schema,
    no_registry,
    without_windows,
)
from ottla.formats.detection.keys import PRIMITIVES
from ottla.formats.framing import FRAME_BYTES, has_schema_header
from ottla.formats.types.conversion import unchanged
from ottla.formats.types.model import DataType, Kind
from ottla.records.columns import has_null, indexes_by_value, take

TEXT: Final = Writer(type=STRING, format="UTF-8", parse=bytes.decode)
BINARY: Final = Writer(type=DataType("bytes"), format="binary", parse=unchanged)
_INTEGER_BYTES: Final = 4
_NUMBER_BYTES: Final[Mapping[Kind, int]] = {"int32": 4, "float32": 4, "int64": 8, "float64": 8}
_NUMERAL: Final = re.compile(rb"[-+\d.eE\s]+")
_NO_REGISTRY: Final = "no schema registry is configured"
_PRIMITIVE_WRITERS: Final[Mapping[str, Writer]] = {
    kind: Writer(type=DataType(cast(Kind, kind)), format=f"big-endian {kind}", parse=serde.deserialize)
    for kind, serde in PRIMITIVES.items()
}


class Payloads(NamedTuple):
    """The payloads that have one writer, and the indexes of their records."""

    writer: Writer
    indexes: Sequence[int]
    data: Sequence[Any]


class SchemasMissingError(Exception):
    """Records name registered schemas that are not available. The message says why."""


class Envelopes:
    """Finds the writers of records in Connect's JSON envelope. A schema has one ``Writer``."""

    def __init__(self) -> None:
        self._writer_of = cache(envelope_writer)

    def locate(self, data: bytes) -> tuple[Writer, Raw]:
        """Return the writer of a key or a value, and its payload. Raises ``ValueError``."""
        try:
            envelope = _parse_envelope(data)
            return self._writer_of(bytes(envelope.schema)), envelope.payload
        except JSON_ERRORS as error:
            raise ValueError(f"not valid JSON with a schema and a payload: {error}") from None


Encoding = Writer | Subjects | Envelopes
"""One writer for all records, a registered schema that each names, or a schema that each contains."""


class _Envelope(Struct, forbid_unknown_fields=True):
    schema: Raw
    payload: Raw


_parse_envelope: Final = msgspec.json.Decoder(_Envelope).decode


def detect_format(sample: Serialized, subjects: Subjects | None, declared: DataType | None) -> Detected:
    """Return the format of a sample that has more than nulls. Raises ``SchemasMissingError``.

    ``declared`` is the type that the user has given the whole key or value.
    """
    if declared is not None and declared.kind == "bytes":
        return Detected("binary")
    records = sample.present()
    detected = detect(sample.part, records, no_registry if subjects is None else subjects.matches)
    if detected.name == "text" and declared is not None and _are_binary_numbers(records, declared):
        return Detected("int32" if len(records[0].data) == _INTEGER_BYTES else "int64")
    if detected.name == "unknown schema":
        named = (one for one in without_windows(records, detected.window) if names_schema(sample.part, *one))
        raise SchemasMissingError(_NO_REGISTRY if subjects is None else subjects.mismatch(*next(named)))
    # Short values with schema ids would pass for numbers. Keys with them are noticed by their values.
    is_unchecked = subjects is None and declared is None and sample.part == "value"
    if is_unchecked and all(names_schema(sample.part, *sampled) for sampled in records):
        raise SchemasMissingError(_NO_REGISTRY)
    return detected


def encoding_of(detected: Detected, subjects: Subjects | None, declared: DataType | None) -> Encoding:
    """Return the encoding of a format, without its window. A declared type decides what the bytes leave open."""
    if detected.name == "registered":
        assert subjects is not None
        return subjects
    declared = key_type(declared, detected.window)
    kind = None if declared is None else declared.kind
    if kind == "bytes":
        return BINARY
    if kind == "string" and detected.name not in PRIMITIVES:
        return TEXT
    match detected.name:
        case "envelope":
            return Envelopes()
        case "json":
            return SCHEMALESS
        case "text":
            return SCHEMALESS if kind in ("any", "boolean", "array", "map", "struct") else TEXT
    return _PRIMITIVE_WRITERS.get(kind or detected.name) or _PRIMITIVE_WRITERS.get(detected.name, BINARY)


def split_by_writer(encoding: Encoding, records: Serialized, reject: Reject) -> list[Payloads]:
    """Return the payloads of the records that are not null. Raises ``RegistryClientError``."""
    indexes: Sequence[int] = range(len(records.data))
    data: Sequence[Any] = records.data
    if has_null(data):
        indexes = [index for index in indexes if data[index] is not None]
    if isinstance(encoding, Writer):
        return [Payloads(encoding, indexes, take(data, indexes))]
    if isinstance(encoding, Envelopes):
        return _split_each(indexes, lambda index: encoding.locate(data[index]), reject)
    headers = records.headers()
    if has_schema_header(records.part, headers):
        return _split_each(indexes, lambda index: encoding.locate(data[index], headers[index]), reject)
    return _split_by_prefix(encoding, data, reject)


def _are_binary_numbers(records: Sequence[Sampled], declared: DataType) -> bool:
    """Return True if text has the size of a declared number, but not its digits: 1094861636 is ``ABCD``."""
    size = _NUMBER_BYTES.get(declared.kind)
    return all(len(data) == size for data, _ in records) and not any(_NUMERAL.fullmatch(data) for data, _ in records)


def _split_by_prefix(subjects: Subjects, data: Sequence[Any], reject: Reject) -> list[Payloads]:
    """Look up each schema id once, in place of once for each record."""
    by_prefix = indexes_by_value([None if item is None else item[:FRAME_BYTES] for item in data])
    by_prefix.pop(None, None)
    groups = []
    for indexes in by_prefix.values():
        try:
            writer = subjects.only_writer(data[indexes[0]])
        except ValueError as error:
            for index in indexes:
                reject(index, str(error))
            continue
        if writer is None:
            groups += _split_each(indexes, lambda index: subjects.locate(data[index], ()), reject)
        else:
            groups.append(Payloads(writer, indexes, [data[index][FRAME_BYTES:] for index in indexes]))
    return groups


def _split_each(indexes: Sequence[int], locate: Callable[[int], tuple[Writer, Any]], reject: Reject) -> list[Payloads]:
    groups: dict[Writer, dict[int, Any]] = {}
    for index in indexes:
        try:
            writer, payload = locate(index)
        except ValueError as error:
            reject(index, str(error))
        else:
            groups.setdefault(writer, {})[index] = payload
    return [Payloads(writer, list(payloads), list(payloads.values())) for writer, payloads in groups.items()]
