"""Unions of classes through the registry's serializers and back."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any, Literal

import pytest
from msgspec import Struct

from harness.memory_registry import MemoryRegistry
from ottla.client import upgrade_from
from ottla.formats import AvroSerializer, JsonSerializer, ProtobufSerializer, SchemaDeserializer

pydantic = pytest.importorskip("pydantic")
pytestmark = pytest.mark.parametrize("serializer", [AvroSerializer, JsonSerializer])
AT = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)


@dataclass
class Deposited:
    amount: int


@dataclass
class Withdrawn:
    amount: int


@dataclass
class Reversed:
    original: Withdrawn
    at: datetime


@dataclass
class Closed:
    pass


class Owner(pydantic.BaseModel):
    name: str


class Opened(pydantic.BaseModel, extra="forbid"):
    owner: Owner
    at: datetime


class Reopened(Opened):
    pass


class Frozen(pydantic.BaseModel):
    type: Literal["frozen"] = "frozen"


class Thawed(pydantic.BaseModel):
    type: Literal["thawed"] = "thawed"


class Noted(Struct):
    amount: int


class Flagged(Struct, tag="flag"):
    amount: int


OPENED = Opened(owner=Owner(name="ann"), at=AT)
CASES: list[tuple[Any, list[Any]]] = [
    (Deposited | Withdrawn | None, [Deposited(1), Withdrawn(1)]),
    (Reversed | Withdrawn | Closed, [Reversed(Withdrawn(1), AT), Withdrawn(1), Closed()]),
    (Opened | Reopened, [OPENED, Reopened(owner=OPENED.owner, at=AT)]),
    (Annotated[Frozen | Thawed, pydantic.Field(discriminator="type")], [Frozen(), Thawed()]),
    (Opened | Deposited | Noted | Flagged, [OPENED, Deposited(1), Noted(1), Flagged(1)]),
]


def test_each_event_is_read_as_its_class(serializer: Any) -> None:
    for union, events in CASES:
        registry = MemoryRegistry()
        write = serializer(registry, union, subject="s")
        read = SchemaDeserializer(registry, union)
        assert [read(write(event)) for event in events] == events


def test_a_value_that_was_written_with_the_schema_of_one_class_is_read_by_its_name(serializer: Any) -> None:
    registry = MemoryRegistry()
    read = SchemaDeserializer(registry, Deposited | Withdrawn)
    for event in (Deposited(1), Withdrawn(1)):
        assert read(serializer(registry, type(event), subject_name="record")(event)) == event
    proto = 'syntax = "proto3"; message Deposited { int64 amount = 1; } message Withdrawn { int64 amount = 1; }'
    assert read(ProtobufSerializer(registry, proto, message="Withdrawn", subject="p")({"amount": 1})) == Withdrawn(1)


def test_no_class_is_guessed(serializer: Any) -> None:
    registry = MemoryRegistry()
    write = serializer(registry, Deposited | Withdrawn, subject="s")
    for value in ({"amount": 1}, Noted(1), Deposited("1")):  # type: ignore[arg-type]
        with pytest.raises(ValueError, match="schema"):
            write(value)
    with pytest.raises(ValueError, match=r"'Withdrawn' .* classes: Deposited, Noted"):
        SchemaDeserializer(registry, Deposited | Noted)(write(Withdrawn(1)))


def test_old_events_are_upgraded(serializer: Any) -> None:
    @upgrade_from("Deposited", lambda fields: {"cents": fields["amount"] * 100})
    @dataclass
    class Credited:
        cents: int

    registry = MemoryRegistry()
    for written_as in (Deposited | Withdrawn, Deposited):
        data = serializer(registry, written_as, subject=str(written_as))(Deposited(2))
        for read_as in (Credited | Withdrawn, Credited):
            assert SchemaDeserializer(registry, read_as)(data) == Credited(200)
