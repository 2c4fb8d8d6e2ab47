"""A value comes back as it went in, whatever its type and wherever it was kept. Covers: streams/values."""

import dataclasses
import json
import math
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import IntEnum, StrEnum
from fractions import Fraction
from ipaddress import IPv4Address
from itertools import count
from pathlib import PurePosixPath
from random import Random
from typing import Annotated, Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest

pytest.importorskip("pydantic", reason="the interop extra is not installed")

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, HttpUrl, SecretStr, create_model

from harness import seeds
from harness.memory_registry import MemoryRegistry
from ottla.formats import AvroSerializer, JsonSerializer, ProtobufSerializer
from ottla.streams import App, Avro, JsonSchema, Protobuf, Session, Stream, TestDriver, Tumbling

_CLASS_NUMBERS = count()


class Level(IntEnum):
    LOW = 1


class Color(StrEnum):
    RED = "red"


class Point(NamedTuple):
    x: int
    y: float


class Kind(NamedTuple):
    """A generated type, and a function that makes a value of it."""

    annotation: Any
    make: Callable[[Random], Any]


def one_of(annotation: Any, *values: Any) -> Kind:
    return Kind(annotation, lambda rng: rng.choice(values))


LEAVES = [
    one_of(int, 0, -7, 2**70),
    one_of(float, 0.1, -0.0, 1e300, math.inf, -math.inf, math.nan),
    one_of(float | None, None, 2.5, math.nan),
    one_of(str, "", "py1:", "null", "é\n"),
    one_of(bool, True, False),
    one_of(bytes, b"", b"\xff\x00"),
    one_of(Decimal, Decimal("1.50"), Decimal("-1E+30")),
    one_of(UUID, UUID(int=5)),
    one_of(date, date(2026, 2, 28)),
    one_of(time, time(23, 59, 59, 1)),
    one_of(timedelta, timedelta(days=-1, microseconds=1)),
    one_of(datetime, datetime.fromisoformat("2026-01-01T01:01:01.000001"), datetime(2026, 1, 1, tzinfo=UTC)),
    one_of(Level, Level.LOW),
    one_of(Color, Color.RED),
    one_of(Point, Point(1, 0.5), Point(2, math.inf)),
    one_of(set[int], set(), {3}),
    one_of(Any, (1, 2), {1: "a"}, Decimal(2), b"x", date(2026, 1, 1), {"a": [None]}, ["list", 1]),
]
UNDECLARED = [
    *(Counter("aab"), OrderedDict(b=1, a=2), defaultdict(list, a=[1]), deque([1, 2], 3), frozenset({"a"})),
    *(Fraction(1, 3), 1 + 2j, IPv4Address("10.0.0.1"), PurePosixPath("/a"), HttpUrl("https://example.com/a")),
    *(bytearray(b"a"), {(1, 2): {3}}, datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)),
]
"""Values whose classes are only promised where no type is declared."""


def generated_kind(rng: Random, depth: int, leaves: list[Kind]) -> Kind:
    if depth == 0:
        return rng.choice(leaves)
    parts = [generated_kind(rng, rng.randrange(depth), leaves) for _ in range(rng.randint(1, 3))]
    return rng.choice([list_of, tuple_of, dict_of, dataclass_of, struct_of, model_of, model_of])(rng, parts)


def list_of(_: Random, parts: list[Kind]) -> Kind:
    return Kind(list[parts[0].annotation], lambda rng: [parts[0].make(rng) for _ in range(rng.randrange(3))])


def tuple_of(_: Random, parts: list[Kind]) -> Kind:
    return Kind(tuple[*(part.annotation for part in parts)], lambda rng: tuple(part.make(rng) for part in parts))


def dict_of(rng: Random, parts: list[Kind]) -> Kind:
    key = rng.choice(["a", 1])
    return Kind(dict[type(key), parts[0].annotation], lambda rng: {key: parts[0].make(rng)})


def in_cents(self: Any) -> None:
    self.price *= 100


def dataclass_of(rng: Random, parts: list[Kind]) -> Kind:
    fields = [("price", int), *((f"field{index}", part.annotation) for index, part in enumerate(parts))]
    namespace = rng.choice([{}, {"__post_init__": in_cents}])
    name = f"Data{next(_CLASS_NUMBERS)}"
    kind = dataclasses.make_dataclass(name, fields, namespace=namespace, slots=rng.random() < 0.5)
    return Kind(kind, lambda rng: kind(rng.choice([0, 2, 2.5]), *(part.make(rng) for part in parts)))


def struct_of(rng: Random, parts: list[Kind]) -> Kind:
    fields = [("price", int), *((f"field_{index}", part.annotation) for index, part in enumerate(parts))]
    namespace = rng.choice([{}, {"__post_init__": in_cents}])
    options = {"frozen": not namespace and rng.random() < 0.5, "gc": rng.random() < 0.5, "rename": "camel"}
    kind = msgspec.defstruct(f"Struct{next(_CLASS_NUMBERS)}", fields, namespace=namespace, **options)
    return Kind(kind, lambda rng: kind(rng.choice([0, 2]), *(part.make(rng) for part in parts)))


SPECIAL_FIELDS: list[tuple[str, Any, Any, dict[str, Any]]] = [
    ("plan", str, Field("free", validation_alias="planName"), {"planName": "gold"}),
    ("shown", str, Field("no", serialization_alias="shownAs"), {"shown": "yes"}),
    ("both", str, Field(alias="Both"), {"Both": "b"}),
    ("token", SecretStr, ..., {"token": "t-1"}),
    ("cents", Annotated[int, AfterValidator(lambda euros: euros * 100)], ..., {"cents": 2}),
    ("hidden", int, Field(0, exclude=True), {"hidden": 9}),
    ("unset", int, 4, {}),
]
"""The name, type and definition of a pydantic field, and the input for it."""


def model_of(rng: Random, parts: list[Kind]) -> Kind:
    special = rng.sample(SPECIAL_FIELDS, rng.randrange(3))
    fields = {name: (annotation, definition) for name, annotation, definition, _ in special}
    # pydantic would make its own copies of the parts; ``Any`` takes them as they are.
    fields |= {f"field{index}": (Any, ...) for index in range(len(parts))}
    given = {name: value for *_, values in special for name, value in values.items()}
    config = ConfigDict(extra=rng.choice(["ignore", "allow", "forbid"]), frozen=rng.random() < 0.5)
    kind = create_model(f"Model{next(_CLASS_NUMBERS)}", __config__=config, **fields)
    return Kind(kind, lambda rng: kind(**given, **{f"field{n}": part.make(rng) for n, part in enumerate(parts)}))


def exactly(value: Any, *, classes: bool) -> Any:
    """Return what tells two values apart, also NaN and secrets. Without ``classes``, an enum is its value."""

    def each(items: Any) -> list[Any]:
        return [exactly(item, classes=classes) for item in items]

    if isinstance(value, SecretStr):
        return "secret", value.get_secret_value()
    if isinstance(value, BaseModel):
        return type(value), each(dict(value).items())
    if dataclasses.is_dataclass(value):
        return type(value), each(getattr(value, field.name) for field in dataclasses.fields(value))
    if isinstance(value, msgspec.Struct):
        return type(value), each(msgspec.structs.astuple(value))
    if isinstance(value, dict | list | tuple):
        return type(value), each(value.items() if isinstance(value, dict) else value)
    if classes:
        return type(value), repr(value)
    return "NaN" if isinstance(value, float) and math.isnan(value) else value


Route = Callable[[Stream[str, Any], Stream[str, Any], Any], Stream[Any, Any]]
"""Takes the values, a stream that asks for them, and their declared type. Returns the values that come back."""


def through_a_table(values: Any, asks: Any, _: Any) -> Any:
    return asks.join(values.to_table(name="rows"), lambda _, row: row)


def through_a_versioned_table(values: Any, asks: Any, _: Any) -> Any:
    return asks.join(values.to_table(name="rows", history="1h"), lambda _, row: row)


def through_a_repartition(values: Any, _: Any, __: Any) -> Any:
    return values.repartition(name="again").repartition(name="and-again")


def through_an_aggregate(values: Any, asks: Any, kind: Any) -> Any:
    totals = values.group_by_key().aggregate(lambda: None, lambda _, value: value, name="totals", value=kind)
    return asks.join(totals, lambda _, total: total)


def through_a_window(values: Any, _: Any, __: Any) -> Any:
    return values.group_by_key().window(Tumbling(1, idle=1)).reduce(max, name="totals").to_stream(emit="final")


def through_a_session(values: Any, _: Any, __: Any) -> Any:
    return values.group_by_key().window(Session(1, idle=1)).reduce(max, name="totals").to_stream(emit="final")


def through_groups(values: Any, asks: Any, _: Any) -> Any:
    groups = values.to_table(name="rows").group_by_pairs(
        lambda *row: row, key=str, name="groups", value=values.value_serde
    )
    return asks.join(groups.reduce(max, min, name="totals"), lambda _, total: total)


def through_a_stream_join(values: Any, asks: Any, _: Any) -> Any:
    return asks.join(values, lambda _, value: value, within="1h", name="pairs")


def through_a_foreign_key_join(values: Any, asks: Any, kind: Any) -> Any:
    rows = values.to_table(name="rows")
    return asks.to_table(name="asks").join(rows, lambda _, row: row, foreign_key=str, name="j", value=kind).to_stream()


def through_a_suppression(values: Any, _: Any, __: Any) -> Any:
    return values.to_table(name="rows").suppress(1, name="held", idle=1).to_stream()


def through_a_grace_buffer(values: Any, asks: Any, _: Any) -> Any:
    rows = asks.to_table(name="asks", history="1h")
    return values.left_join(rows, lambda value, _: value, grace=0, name="buffer")


ROUTES: list[Route] = [route for name, route in dict(globals()).items() if name.startswith("through_")]


def returned(route: Route, values: list[Any], kind: Any) -> list[Any]:
    """Send each value on a route under a key of its own, and restore all state before it is asked for."""
    app = App("a", "127.0.0.1:1")
    found: list[Any] = []
    made = app.stream("in", key=str, value=int).map(values.__getitem__, value=kind)
    route(made, app.stream("asks", key=str, value=str), kind).peek(found.append)
    driver = TestDriver(app)
    for index in range(len(values)):
        driver.send("in", index, key=str(index))
    driver.restart()
    for index in range(len(values)):
        driver.send("asks", str(index), key=str(index))
    for _ in range(3):
        driver.advance("1s")
    return found


def assert_unchanged(route: Route, values: list[Any], kind: Any) -> None:
    expected = [exactly(value, classes=kind is None) for value in values]
    assert [exactly(value, classes=kind is None) for value in returned(route, values, kind)] == expected, kind


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("is_declared", [True, False], ids=["declared", "undeclared"])
def test_values_of_generated_types_come_back_unchanged(route: Route, is_declared: bool) -> None:
    leaves = LEAVES if is_declared else [*LEAVES, one_of(Any, *UNDECLARED)]
    for seed in seeds.several(25):
        rng = Random(f"{seed} {route.__name__}")
        kind = generated_kind(rng, rng.randint(1, 3), leaves)
        assert_unchanged(route, [kind.make(rng) for _ in range(4)], kind.annotation if is_declared else None)


@pytest.mark.parametrize("make_class", [dataclasses.make_dataclass, msgspec.defstruct])
@pytest.mark.parametrize("annotation", [int, float, str | None, bool, Annotated[int, msgspec.Meta(ge=0)]])
def test_a_field_may_hold_a_scalar_of_another_type(make_class: Any, annotation: Any) -> None:
    for name in ("field", "_field"):
        kind = make_class("Flat", [(name, annotation)])
        values = [kind(item) for item in (-1, 2.5, math.nan, math.inf, "a", None, True, Decimal("0.1"))]
        assert_unchanged(through_an_aggregate, values, kind)


@pytest.mark.parametrize("route", ROUTES)
def test_values_without_a_declared_type_keep_their_classes(route: Route) -> None:
    values = [*UNDECLARED, Level.LOW, Color.RED, math.nan, Decimal("NaN"), "py1:"]
    assert_unchanged(route, [*values, *({"in": [value]} for value in [*values, {1: 2}])], None)


@pytest.mark.parametrize("route", ROUTES)
def test_a_value_without_bytes_is_not_a_missing_one(route: Route) -> None:
    assert_unchanged(route, ["", "a"], str)


@pytest.mark.parametrize("route", ROUTES)
def test_numpy_values_come_back_unchanged(route: Route) -> None:
    numpy = pytest.importorskip("numpy")
    values = [numpy.float32(0.1), numpy.float64("nan"), numpy.float64(1.5), numpy.int64(2**62), numpy.bool_(True)]
    values += [numpy.datetime64("2026-01-01T00:00:00.000000001"), numpy.arange(6).reshape(2, 3).T, numpy.array([1])]
    assert_unchanged(route, [*values, *({"in": [value]} for value in values)], None)


@pytest.mark.parametrize("seed", seeds.several(20))
def test_the_rows_of_a_table_are_those_that_its_class_has_read(seed: int) -> None:
    rng = Random(seed)
    special = rng.sample(SPECIAL_FIELDS, 2)
    model = create_model("Row", **{name: (annotation, definition) for name, annotation, definition, _ in special})
    odd_default = dataclasses.field(default=rng.choice([math.inf, None, (1,)]))
    kind = rng.choice(
        [
            model,
            dataclasses.make_dataclass("Row", [("price", int)], namespace={"__post_init__": in_cents}),
            dataclasses.make_dataclass("Row", [("price", int), ("lowest", float, odd_default)]),
        ]
    )
    data = json.dumps({"price": 2} | {name: value for *_, given in special for name, value in given.items()}).encode()
    app = App("a", "127.0.0.1:1")
    found: list[Any] = []
    asks = app.stream("asks", key=str)
    asks.join(app.table("rows", key=str, value=kind, name="rows"), lambda _, row: row).peek(found.append)
    asks.join(app.global_table("all", key=str, value=kind, name="all"), lambda _, row: row).peek(found.append)
    app.stream("events", value=kind).filter(bool).repartition(lambda _: "k", key=str, name="by").peek(found.append)
    driver = TestDriver(app)
    for topic in ("rows", "all", "events", "asks"):
        driver.send_bytes(topic, data, key=b"k")
    expected = kind.model_validate_json(data) if kind is model else kind(2)
    assert [exactly(row, classes=True) for row in found] == [exactly(expected, classes=True)] * 3


def avro_schema(fields: list[str]) -> str:
    described = [{"name": name, "type": "long", "default": 0} for name in fields]
    return json.dumps({"type": "record", "name": "Row", "fields": described})


def json_schema(fields: list[str]) -> str:
    properties = {name: {"type": "integer"} for name in fields}
    return json.dumps({"type": "object", "properties": properties, "additionalProperties": False})


def protobuf_schema(fields: list[str]) -> str:
    return f'syntax = "proto3"; message Row {{ {" ".join(f"int32 {name} = {ord(name)};" for name in fields)} }}'


@pytest.mark.parametrize(
    ("form", "serializer", "schema"),
    [
        (Avro, AvroSerializer, avro_schema),
        (JsonSchema, JsonSerializer, json_schema),
        (Protobuf, ProtobufSerializer, protobuf_schema),
    ],
)
@pytest.mark.parametrize("route", [through_a_table, through_a_repartition, through_groups, through_a_stream_join])
def test_rows_keep_their_fields_while_their_schema_evolves(
    route: Route, form: Any, serializer: Any, schema: Any
) -> None:
    rng = Random(seeds.seed())
    registry: Any = MemoryRegistry()
    app = App("a", "127.0.0.1:1")
    found: list[Any] = []
    rows = app.stream("in", key=str, value=form(registry=registry))
    route(rows, app.stream("asks", key=str, value=str), None).peek(found.append)
    driver = TestDriver(app)
    sent = [dict.fromkeys(sorted(rng.sample("abcd", rng.randint(1, 4))), index + 1) for index in range(12)]
    for index, row in enumerate(sent):
        data = serializer(registry, schema(list(row)), subject="in-value")(row)
        driver.send_bytes("in", data, key=b"%d" % index)
    driver.restart()
    for index in range(len(sent)):
        driver.send("asks", "", key=str(index))
    assert found == sent
