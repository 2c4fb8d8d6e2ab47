"""Types and their values come back from each format as they were, and other libraries accept what is written."""

from __future__ import annotations

import json
from typing import Any

import fastavro
import pytest
from hypothesis import HealthCheck, given, settings
from msgspec.structs import replace

from ottla.formats.avro_schema import parse_avro
from ottla.formats.framing import frame
from ottla.formats.registry.readers import SchemaReaders
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.connect_json import from_envelope_schema, to_envelope_schema
from ottla.formats.types.json_values import JsonStyle, json_reader, json_writer
from ottla.formats.types.model import DataType, Field
from ottla.formats.types.registered import (
    declare_avro,
    declare_json,
    declare_protobuf,
    schema_type,
    typed_reader,
)
from ottla.formats.values.json_numbers import decode_json, encode_decimals

from .typed_values import structs, typed

Typed = tuple[DataType, Any]
quick = settings(max_examples=60, suppress_health_check=[HealthCheck.too_slow])


def read_back(declared: Declared, value: Any) -> Any:
    assert isinstance(declared.indexes, bytes)
    readers = SchemaReaders(lambda _: RegisteredSchema(1, declared.kind, declared.text), typed_reader)
    return readers.read(frame(1, declared.indexes + declared.encode(value)))[0]


def comparable(data_type: DataType, **erased: Any) -> DataType:
    """Return a type without what a format adds by itself, and without the attributes in `erased`."""
    keys, items = (part and comparable(part, **erased) for part in (data_type.keys, data_type.items))
    fields = tuple(Field(field.name, comparable(field.type, **erased)) for field in data_type.fields)
    name = None if data_type.kind == "struct" else data_type.name
    return replace(data_type, keys=keys, items=items, fields=fields, name=name, open=False, **erased)


@pytest.mark.parametrize("numbers", [False, True])
@quick
@given(case=typed(structs()))
def test_the_json_envelope(case: Typed, numbers: bool) -> None:
    (data_type, value), style = case, JsonStyle(decimals_as_numbers=numbers, entries_as_pairs=True)
    schema, payload = decode_json(
        encode_decimals([to_envelope_schema(data_type, style), json_writer(data_type, style)(value)])
    )
    assert from_envelope_schema(schema) == data_type
    assert json_reader(data_type)(payload) == value


@quick
@given(typed(structs()))
def test_avro(case: Typed) -> None:
    data_type, value = case
    declared = declare_avro(data_type)
    parse_avro(declared.text)  # As strict about names and defaults as the registry.
    fastavro.parse_schema(json.loads(declared.text))
    assert comparable(schema_type("AVRO", declared.text, {})) == data_type
    assert read_back(declared, value) == value


@pytest.mark.parametrize("numbers", [False, True])
@quick
@given(case=typed(structs()))
def test_json_schema(case: Typed, numbers: bool) -> None:
    data_type, value = case
    declared = declare_json(data_type, decimals_as_numbers=numbers)
    assert comparable(schema_type("JSON", declared.text, {})) == data_type
    assert read_back(declared, value) == value


@quick
@given(typed(structs()))
def test_jsonschema_accepts_the_schema_and_its_values(case: Typed) -> None:
    jsonschema = pytest.importorskip("jsonschema")
    declared = declare_json(case[0], decimals_as_numbers=False)
    written = declared.encode(case[1])
    validator = jsonschema.Draft7Validator(json.loads(declared.text))
    # As in Confluent's converter, an infinite float is a string, although its schema says number.
    assert validator.is_valid(json.loads(written)) == (b'Infinity"' not in written)
    assert not validator.is_valid({case[0].fields[0].name: [[[[[[1]]]]]]})


@pytest.mark.parametrize("nullables", ["optional", "wrapper"])
@quick
@given(case=typed(structs(protobuf=True)))
def test_protobuf(case: Typed, nullables: Any) -> None:
    data_type, value = case
    declared = declare_protobuf(data_type, nullables=nullables)
    erased = {"optional": False, "unit": "ms"}
    assert comparable(schema_type("PROTOBUF", declared.text, {}), **erased) == comparable(data_type, **erased)
    assert read_back(declared, value) == value
