"""What is asked of the registry, and what is kept. Covers: formats/registry/cache, formats/registry/readers."""

from __future__ import annotations

import json
from functools import partial
from typing import Any
from uuid import UUID

import pytest

from harness.memory_registry import MemoryRegistry
from ottla.formats import AvroSerializer, SchemaDeserializer
from ottla.formats.framing import frame
from ottla.formats.registry import cache, readers
from ottla.formats.registry.cache import SchemaCache, SchemaNeeded, UnknownSchemaError
from ottla.formats.registry.readers import SchemaReaders
from ottla.formats.registry_client import RegisteredSchema, RegistryClientError
from ottla.services.errors import ErrorClass, classify

SUBJECT = "t-value"


class Registry(MemoryRegistry):
    """Records what it is asked, and fails with ``failure`` while there is one."""

    def __init__(self) -> None:
        super().__init__()
        self.asked: list[int | UUID] = []
        self.failure: Exception | None = None

    def schema(self, number: int | UUID, subject: str | None = None) -> RegisteredSchema:
        self.asked.append(number)
        if self.failure is not None:
            raise self.failure
        return super().schema(number, subject)


@pytest.fixture
def registry() -> Any:
    registry = Registry()
    for kind in ("int", "long", "string"):
        registry.register(SUBJECT, json.dumps(kind))
    return registry


@pytest.fixture
def schemas(registry: Any) -> SchemaCache:
    return SchemaCache(lambda: registry)


async def test_a_known_schema_is_fetched_once_and_an_unknown_one_for_each_batch(
    registry: Registry, schemas: SchemaCache
) -> None:
    batch = [frame(1, b"a"), frame(4, b"b"), frame(1, b"c"), frame(4, b"d"), None, b"", b"text"]
    with pytest.raises(SchemaNeeded):
        schemas.get(4, SUBJECT)
    await schemas.prefetch("t", "value", batch)
    with pytest.raises(UnknownSchemaError) as unknown:
        schemas.get(4, SUBJECT)
    assert classify(unknown.value) is ErrorClass.BAD_RECORD
    registry.register(SUBJECT, '"double"')
    await schemas.prefetch("t", "value", batch)
    assert (schemas.get(4, SUBJECT).text, registry.asked) == ('"double"', [1, 4, 4])


@pytest.mark.parametrize(
    ("failure", "error_class"),
    [
        (RegistryClientError("no response"), ErrorClass.RETRIABLE),
        (RegistryClientError("the 404 of a gateway", 404), ErrorClass.RETRIABLE),
        (RegistryClientError("wrong password", 401), ErrorClass.FATAL),
        (RegistryClientError("a reference is missing", 404, 40402, fatal=True), ErrorClass.FATAL),
    ],
)
async def test_a_failure_of_the_registry_makes_no_schema_unknown(
    registry: Registry, schemas: SchemaCache, failure: Exception, error_class: ErrorClass
) -> None:
    registry.failure = failure
    with pytest.raises(RegistryClientError) as raised:
        await schemas.prefetch("t", "value", [frame(1, b"")])
    with pytest.raises(SchemaNeeded) as needed:
        schemas.get(1, SUBJECT)
    assert (classify(raised.value), classify(needed.value)) == (error_class, ErrorClass.RETRIABLE)
    registry.failure = None
    assert schemas.load(1, SUBJECT).text == '"int"'


async def test_the_schemas_of_the_oldest_batches_are_dropped(
    schemas: SchemaCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache, "SCHEMAS_MAX", 2)
    monkeypatch.setattr(cache, "UNKNOWN_MAX", 2)
    for ids in ([1, 2, 7, 8], [3, 1, 9]):
        await schemas.prefetch("t", "value", [frame(number, b"") for number in ids])
    assert [number for number in range(10) if schemas.find(number, SUBJECT)] == [1, 3]
    assert [number for number in range(10) if schemas.was_unknown((number, SUBJECT), float("inf"))] == [8, 9]


def test_compiled_readers_are_bounded(schemas: SchemaCache, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readers, "READERS_MAX", 2)
    compiled: list[int] = []

    def compile_reader(schema: RegisteredSchema, _: object) -> Any:
        compiled.append(schema.id)
        return lambda _: schema.id

    read = SchemaReaders[int](partial(schemas.load, subject=SUBJECT), compile_reader).read
    assert [read(frame(number, b"")) for number in (1, 2, 1, 3, 1)] == [1, 2, 1, 3, 1]
    assert compiled == [1, 2, 3, 1]


async def test_avro_that_only_looks_as_if_it_had_a_prefix_is_read_by_its_header(
    registry: Any, schemas: SchemaCache
) -> None:
    fields = [{"name": name, "type": "int"} for name in "abcdef"]
    schema = json.dumps({"type": "record", "name": "Zeros", "fields": fields})
    value = {"a": 0, "b": 0, "c": 0, "d": 0, "e": -1, "f": 5}
    headers: list[tuple[str, bytes | None]] = []
    data = AvroSerializer(registry, schema, id_in_header=True).for_topic("t", "value")(value, headers)
    assert data == frame(1, b"\x0a")
    assert SchemaDeserializer(registry).read_record("value", data, headers) == value
    await schemas.prefetch("t", "value", [data], [headers])
    assert 1 not in registry.asked
