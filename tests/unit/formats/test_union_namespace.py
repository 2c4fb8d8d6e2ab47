"""The namespace of a union of classes. Covers: formats/avro_classes."""

import json
from dataclasses import dataclass

import fastavro

from ottla.formats.avro_classes import avro_schema_of


@dataclass
class Withdrawn:
    amount: int


@dataclass
class Reversed:
    original: Withdrawn


def test_each_record_of_a_union_is_in_the_namespace() -> None:
    for union in (Withdrawn | Reversed, Reversed | Withdrawn):
        named: dict[str, dict[str, object]] = {}
        fastavro.parse_schema(json.loads(avro_schema_of(union, namespace="shop")), named)
        assert set(named) == {"shop.Withdrawn", "shop.Reversed"}
