"""Samples the topic that is written, to keep the notation of its records and the partitions of its keys.

Its readers expect one notation. A record replaces another only if its key has the same bytes and the same partition.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from enum import StrEnum
from random import Random
from typing import Final

from msgspec import Struct

from ottla.analytics.decoding.records import Records
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.reader import Reader
from ottla.analytics.scans.table import Table
from ottla.client import AuthorizationError, RecordBatch, UnknownTopicError
from ottla.client._internal import PartitionerName, partition_function
from ottla.formats.detection.detector import (
    JSON_ERRORS,
    Detected,
    detect,
    is_envelope,
    is_text,
    names_schema,
    standard_json,
)
from ottla.formats.detection.keys import WINDOW_BYTES
from ottla.formats.framing import Headers, Part
from ottla.formats.values.json_numbers import decode_json, encode_decimals

_PARTITIONERS: Final[tuple[PartitionerName, ...]] = ("default", "consistent_random", "fnv1a_random")
"""The defaults of Java's client, librdkafka and Sarama."""


class Notation(StrEnum):
    """How keys or values are written. The text completes "its keys ..."."""

    PLAIN = "are text or JSON"
    SCHEMA_ID = "have schema ids"
    ENVELOPE = "are JSON with a schema and a payload"
    QUOTED = "are JSON strings, as from to_json()"
    SPACED = "are JSON with optional spaces or escapes"
    BINARY = "are binary"


class Destination(Struct, frozen=True, kw_only=True):
    """What a sample shows about the topic that is written. The defaults describe an empty topic."""

    notations: Mapping[Part, Notation] = {}
    """The notation of most keys and that of most values. A part is missing if it is always null."""
    formats: Mapping[Part, Detected] = {}
    """The format of the keys and that of the values. A column of the matching type is written in a binary one."""
    partitioner: PartitionerName | None = "default"
    """The first known partitioner that explains the partitions of all sampled keys, or None."""
    partitions_without_windows: bool = False
    """True if all windows of a key are in the partition of that key, as SQL and streams write them."""
    has_nan: bool = False
    """True if any value has NaN or Infinity, so that the topic's readers are not strict parsers of JSON."""


def sample_destination(execution: Execution, topic: str, source_formats: Mapping[Part, Detected]) -> Destination:
    """Sample a topic. One that is new, or that the user may only write, counts as empty.

    An empty topic gets the ``source_formats``, which the rows were read in, so that a copy has the same keys.
    """
    try:
        snapshot = execution.request(execution.cluster.snapshot(topic))
        batches = Reader(execution, snapshot, snapshot.ranges).sample()
    except UnknownTopicError, AuthorizationError:
        return Destination(formats=source_formats)
    records = Records(batches)
    notations = {}
    formats = dict(source_formats)
    for column in (records.keys, records.values):
        if sample := column.present():
            counts = Counter(notation_of(column.part, data, headers) for data, headers in sample)
            notations[column.part] = max(counts, key=counts.__getitem__)
            formats[column.part] = detect(column.part, sample)
    partitions = len(snapshot.ranges)
    window = formats["key"].window if "key" in notations and partitions > 1 else None
    without_windows = window is not None and _partitioner(batches, partitions, WINDOW_BYTES[window]) is not None
    return Destination(
        notations=notations,
        formats=formats,
        partitioner=_partitioner(batches, partitions),
        partitions_without_windows=without_windows,
        has_nan=any(has_bare_nan(data) for data, _ in records.values.present()),
    )


def any_has_nan(execution: Execution, tables: Iterable[Table]) -> bool:
    """Return True if a topic of JSON has NaN or Infinity. This reads the topics up to the first such record."""
    for table in tables:
        if table.decoder.is_schemaless:
            with closing(Reader(execution, table.snapshot, table.snapshot.ranges)) as reader:
                if any(has_bare_nan(data) for batch in reader.batches() for data in batch.values.to_list() if data):
                    return True
    return False


def has_bare_nan(data: bytes) -> bool:
    """Return True if JSON has NaN or Infinity outside its strings."""
    return (b"NaN" in data or b"Infinity" in data) and standard_json(data) != data


def notation_of(part: Part, data: bytes, headers: Headers = ()) -> Notation:
    if names_schema(part, data, headers):
        return Notation.SCHEMA_ID
    try:
        document = decode_json(data)
    except JSON_ERRORS:
        return Notation.PLAIN if is_text(data) else Notation.BINARY
    if is_envelope(document):
        return Notation.ENVELOPE
    if isinstance(document, str):
        return Notation.QUOTED
    if part == "key" and isinstance(document, dict | list) and encode_decimals(document) != data:
        return Notation.SPACED
    return Notation.PLAIN


def _partitioner(batches: Sequence[RecordBatch], partitions: int, window_bytes: int = 0) -> PartitionerName | None:
    keys = [(batch, key[: len(key) - window_bytes]) for batch in batches for key in batch.keys.to_list() if key]
    for name in _PARTITIONERS:
        choose = partition_function(name, Random(0))
        if all(choose(batch.topic, key, partitions) == batch.partition for batch, key in keys):
            return name
    return None
