"""PartitionRouting: a partition from fields of the change event, with the same hash functions as in Java."""

import struct
from datetime import date, time
from decimal import Decimal
from functools import reduce
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Record, Setting, SinkRecord, Transform, Type, Values
from ottla.connect.transforms.debezium.envelopes import column, is_envelope
from ottla.connect.transforms.parts import field_type
from ottla.formats.java.datetimes.calendar import DAY_MS
from ottla.formats.types.temporal import TO_INTEGER
from ottla.formats.values.decimals import to_unscaled
from ottla.model.partitioning import string_hash

_INT_MAX: Final = 2**31 - 1
_LONG: Final = 2**64 - 1


class PartitionRouting(Transform):
    """Chooses the partition of a source's change event by a hash of some of its fields."""

    settings = Definition(
        PARTITION_PAYLOAD_FIELDS := Setting(
            "partition.payload.fields",
            Type.LIST,
            "Paths such as `source.table` or `change.name`, where `change` is `before` in a delete and else `after`.",
            required=True,
        ),
        PARTITION_TOPIC_NUM := Setting(
            "partition.topic.num", Type.INT, "The number of partitions.", required=True, minimum=1
        ),
        PARTITION_HASH_FUNCTION := Setting(
            "partition.hash.function", Type.STRING, "The hash function.", "java", choices=("java", "murmur")
        ),
    )

    def __init__(self, config: Values) -> None:
        self._paths = [[name.strip() for name in path.split(".")] for path in config[self.PARTITION_PAYLOAD_FIELDS]]
        self._partitions = config[self.PARTITION_TOPIC_NUM]
        self._hash = _hash_code if config[self.PARTITION_HASH_FUNCTION] == "java" else _murmur_hash

    def __call__(self, record: Record) -> Record:
        event, schema = record.value, record.value_schema
        if event is None or not is_envelope(schema) or event.get("op") in ("t", "m"):
            return record
        if isinstance(record, SinkRecord):
            raise ValueError("PartitionRouting needs a source: a sink does not write to partitions")
        hashes = [self._hash(*found) for path in self._paths if (found := _find(event, schema, path))]
        if not hashes:
            return record
        return replace(record, partition=(sum(hashes) & _INT_MAX) % _INT_MAX % self._partitions)


def _find(event: Any, schema: DataType, path: list[str]) -> tuple[Any, DataType] | None:
    value = event
    for step in path:
        name = ("before" if event.get("op") == "d" else "after") if step == "change" and value is event else step
        if schema.field(name) is None or (value := column(value, schema, name)) is None:
            return None
        schema = field_type(schema, name)
    return value, schema


def _hash_code(value: Any, data_type: DataType) -> int:
    """Return the low 32 bits of ``hashCode`` for the Java class of a value. Bytes have that of their content."""
    match value:
        case bool():
            return 1231 if value else 1237
        case str():
            return string_hash(value)
        case bytes():
            return reduce(lambda code, byte: (31 * code + byte) & _LONG, memoryview(value).cast("b")[::-1], 1)
        case float() if data_type.kind == "float32":
            return int.from_bytes(struct.pack(">f", value))
        case float():
            return _folded(int.from_bytes(struct.pack(">d", value)))
        case Decimal():
            scale = data_type.scale or 0
            unscaled = to_unscaled(value, scale)
            words = struct.iter_unpack(">I", abs(unscaled).to_bytes(unscaled.bit_length() // 32 * 4 + 4))
            return 31 * reduce(lambda code, word: 31 * code + word[0], words, 0) * (-1 if unscaled < 0 else 1) + scale
        case date() | time():
            return _folded(TO_INTEGER[data_type.kind](value) * (DAY_MS if data_type.kind == "date" else 1))
        case int():
            return _folded(value) if data_type.kind == "int64" else value
    raise ValueError(f"a partition cannot be chosen by a value of type {data_type}")


def _folded(long: int) -> int:
    return long ^ (long & _LONG) >> 32


def _murmur_hash(value: Any, data_type: DataType) -> int:
    """Return the hash of Debezium's MurmurHash3, which follows a draft of the algorithm that no library has."""
    data = value.encode() if isinstance(value, str) else value
    if not isinstance(data, bytes):
        data = (_hash_code(value, data_type) % 2**32).to_bytes(4, "little")
    h1, h2, c1, c2 = 0x9368E53C2F6AF274 ^ 9001, 0x586DCD208F7CD3FD ^ 9001, 0x87C37B91114253D5, 0x4CF5AD432745937F
    for start in range(0, len(data), 16):
        block = data[start : start + 16]
        # The bytes of an incomplete block are signed.
        signed = memoryview(block).cast("B" if len(block) == 16 else "b")
        k1, k2 = (_little_endian(signed[half : half + 8]) for half in (0, 8))
        h1 = (h1 ^ _rotated(k1 * c1, 23) * c2) + h2
        h2 = (_rotated(h2, 41) ^ _rotated(k2 * c2, 23) * c1) + h1
        h1, h2 = (h1 * 3 + 0x52DCE729) & _LONG, (h2 * 3 + 0x38495AB5) & _LONG
        c1, c2 = (c1 * 5 + 0x7B7D159C) & _LONG, (c2 * 5 + 0x6BCE6396) & _LONG
    h2 ^= len(data)
    return (_avalanche(h1 + h2) + _avalanche(h1 + 2 * h2)) >> 32


def _little_endian(octets: memoryview) -> int:
    return reduce(lambda word, octet: word << 8 ^ octet, octets[::-1], 0)


def _rotated(word: int, bits: int) -> int:
    return (word << bits | (word & _LONG) >> (64 - bits)) & _LONG


def _avalanche(word: int) -> int:
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53, 1):
        word = _LONG & (word ^ (word & _LONG) >> 33) * factor
    return word
