"""One property for every path that a decimal can take: it arrives with all its digits, or is rejected with the name of
its field.
Covers: formats/values/decimals, formats/values/json_numbers, and their use in the CLI, Connect, SQL and the console."""

import json
from base64 import b64decode
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal, localcontext
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from harness.converters import converter_of
from harness.memory_registry import MemoryRegistry
from ottla.cli.options import Failure
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.csv.records import CsvFile
from ottla.cli.records.ndjson import JsonText, encode_bytes
from ottla.cli.records.parsers import ProduceOptions
from ottla.cli.records.schema_values import Schemas, encode_text
from ottla.connect.connectors.jdbc.source.fields import numeric_field
from ottla.connect.converters.json_converter import JsonCodec
from ottla.formats import JSON, AvroSerializer, JsonSerializer, ProtobufSerializer, SchemaDeserializer, serde_of
from ottla.formats.display.rendering import show
from ottla.formats.texts import TextSerializer
from ottla.formats.types.avro import to_avro
from ottla.formats.types.model import DataType, struct_of
from ottla.formats.values.decimals import DIGITS_MAX
from ottla.formats.values.json_numbers import encode_json
from ottla.sql.analysis.expressions import analyze
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.coercion import coercer
from ottla.sql.formats.serdes import value_serde
from ottla.sql.parser.expressions import parse_expression
from ottla.sql.plan import ir
from ottla.sql.plan.relation import Column, Format
from ottla.sql.types import STRING, decimal_type, struct_type

PROTO = 'syntax = "proto3"; import "confluent/type/decimal.proto"; message R { confluent.type.Decimal price = 1; }'
NUMBER_SCHEMA = '{"properties": {"price": {"type": "number"}}}'


@dataclass
class Priced:
    price: Decimal


@dataclass(frozen=True)
class Case:
    """A number, and the precision and scale of its field on the paths that declare them."""

    number: Decimal
    precision: int
    scale: int

    @property
    def line(self) -> bytes:
        return f'{{"price": {self.number}}}'.encode()

    @property
    def fits(self) -> bool:
        _, digits, exponent = self.number.as_tuple()
        significant = "".join(map(str, digits)).rstrip("0")
        places = -int(exponent) - (len(digits) - len(significant))
        return not significant or (places <= self.scale and self.number.adjusted() < self.precision - self.scale)

    def avro(self, kind: str = "bytes") -> str:
        decimal = {"type": kind, "logicalType": "decimal", "precision": self.precision, "scale": self.scale}
        fixed = {"name": "D", "size": self.precision // 2 + 1} if kind == "fixed" else {}
        return json.dumps(
            {"type": "record", "name": "R", "fields": [{"name": "price", "type": ["null", decimal | fixed]}]}
        )


def price_in(text: bytes | str) -> Decimal:
    """Read the result with the standard library, independently of the code under test."""
    return Decimal(json.loads(text, parse_float=Decimal, parse_int=Decimal)["price"])


def command_line(kind: str, schema: Callable[[Case], str]) -> Callable[[Case], Decimal]:
    def path(case: Case) -> Decimal:
        registry: Any = MemoryRegistry()
        data = encode_text("value", TextSerializer(registry, (kind, schema(case)), subject="s"), case.line)
        text = encode_json(SchemaDeserializer(registry)(data or b""))
        return price_in(encode_bytes(JsonText(text)))

    return path


def csv_cell(case: Case) -> Decimal:
    registry: Any = MemoryRegistry()
    schemas = Schemas("t", {"value": TextSerializer(registry, ("AVRO", case.avro()))})
    file = CsvFile("a.csv", CsvOptions(), ProduceOptions(topic="t"), schemas)
    try:
        ((_, data, *_),) = file.feed(f"price\n{case.number}\n".encode(), final=True).values()
    except Failure as failure:
        raise ValueError(failure.message) from None
    return Decimal(SchemaDeserializer(registry)(data or b"")["price"])


def python_class(serializer: Any, schema: Callable[[Case], Any]) -> Callable[[Case], Decimal]:
    def path(case: Case) -> Decimal:
        registry: Any = MemoryRegistry()
        data = serializer(registry, schema(case), subject="s")(Priced(case.number))
        return Decimal(SchemaDeserializer(registry, Priced)(data).price)

    return path


def pydantic_model(case: Case) -> Decimal:
    model = pytest.importorskip("pydantic").create_model("Priced", price=(Decimal, ...))
    registry: Any = MemoryRegistry()
    registry.register("s", NUMBER_SCHEMA, "JSON")
    return Decimal(SchemaDeserializer(registry, model)(b"\0\0\0\0\1" + case.line).price)


def stream_to_avro(case: Case) -> Decimal:
    registry: Any = MemoryRegistry()
    data = AvroSerializer(registry, case.avro(), subject="s")(JSON.deserialize(case.line))
    return Decimal(SchemaDeserializer(registry)(data or b"")["price"])


def jdbc_row(case: Case, mapping: str = "none") -> tuple[dict[str, Any], DataType]:
    field = numeric_field(case.precision, case.scale, mapping, optional=True)
    assert field is not None
    try:
        return {"price": field[1](case.number)}, struct_of([("price", field[0])])
    except ValueError as error:
        raise ValueError(f"column price: {error}") from None  # As the source reports it.


def connect_json(case: Case, *, numbers: bool = False, mapping: str = "none") -> Decimal:
    converter = JsonCodec(schemas=True, decimals_as_numbers=numbers)
    written = converter.to_bytes("t", *jdbc_row(case, mapping))
    return price_in(converter_of("StringConverter").to_bytes("t", converter.from_bytes("t", written)[0], None) or b"")


def connect_base64(case: Case) -> Decimal:
    written = json.loads(JsonCodec(schemas=False).to_bytes("t", *jdbc_row(case)) or b"")["price"]
    return Decimal(f"{int.from_bytes(b64decode(written), signed=True)}E-{case.scale}")


def connect_avro(case: Case) -> Decimal:
    registry: Any = MemoryRegistry()
    row, schema = jdbc_row(case)
    data = AvroSerializer(registry, json.dumps(to_avro(schema)), subject="s")(row)
    return Decimal(SchemaDeserializer(registry)(data or b"")["price"])


def connect_schemaless(case: Case) -> Decimal:
    converter = JsonCodec(schemas=False)
    return price_in(converter.to_bytes("t", converter.from_bytes("t", case.line)[0], None) or b"")


def sql_json(case: Case) -> Decimal:
    serde = value_serde([Column("price", STRING)], Format("JSON"), "t", None)
    return price_in(serde.serialize(serde.deserialize(case.line)))


def sql_nested(case: Case) -> Decimal:
    serde = value_serde([Column("all", STRING)], Format("JSON"), "t", None)
    return price_in(serde.deserialize(b'{"all": %b}' % case.line)[0])


def sql_cast(case: Case) -> Decimal:
    column = Column("price", decimal_type(case.precision, case.scale))
    row = value_serde([column], Format("JSON"), "t", None).deserialize(case.line)
    cast = analyze(parse_expression("CAST(price AS STRING)"), lambda _: ir.Column(column.type, 0))
    return Decimal(row_function([cast], pytest.fail)(row)[0])


def console(case: Case) -> Decimal:
    shown = show(case.line)
    assert shown is not None
    return price_in(shown.text)


PATHS: dict[str, Callable[[Case], Decimal]] = {
    "produce avro": command_line("AVRO", Case.avro),
    "produce avro fixed": command_line("AVRO", lambda case: case.avro("fixed")),
    "produce json schema": command_line("JSON", lambda _: NUMBER_SCHEMA),
    "produce protobuf": command_line("PROTOBUF", lambda _: PROTO),
    "produce csv": csv_cell,
    "class avro": python_class(AvroSerializer, Case.avro),
    "class json schema": python_class(JsonSerializer, lambda _: Priced),
    "class protobuf": python_class(ProtobufSerializer, lambda _: PROTO),
    "pydantic": pydantic_model,
    "stream json": lambda case: price_in(JSON.serialize(JSON.deserialize(case.line))),
    "stream dict": lambda case: price_in(serde_of(dict).serialize(serde_of(dict).deserialize(case.line))),
    "stream class": lambda case: price_in(serde_of(Priced).serialize(serde_of(Priced).deserialize(case.line))),
    "stream to avro": stream_to_avro,
    "connect json": connect_json,
    "connect numeric": lambda case: connect_json(case, numbers=True),
    "connect best_fit": lambda case: connect_json(case, mapping="best_fit"),
    "connect base64": connect_base64,
    "connect avro": connect_avro,
    "connect schemaless": connect_schemaless,
    "sql json": sql_json,
    "sql nested": sql_nested,
    "sql avro": lambda case: Decimal(coercer(struct_type([("price", STRING)]), None)({"price": case.number})["price"]),
    "sql cast": sql_cast,
    "console": console,
}


@st.composite
def cases(draw: st.DrawFn) -> Case:
    """Draw a field, and a number that mostly fits it but may have a digit too many on either side."""
    precision = draw(st.integers(1, 120))
    scale = draw(st.integers(0, precision))
    digits = draw(st.text("0123456789", min_size=max(1, precision - 3), max_size=precision + 1))
    exponent = draw(st.sampled_from([0, 0, 0, -1, 1])) - scale
    return Case(Decimal(f"{draw(st.sampled_from(['', '-']))}{digits}E{exponent}"), precision, scale)


@pytest.mark.parametrize("path", PATHS)
@settings(max_examples=40, deadline=None)
@given(case=cases())
@example(case=Case(Decimal("1.123456789012345678"), 38, 18))
@example(case=Case(Decimal("123456789012345678.91"), 20, 2))
@example(case=Case(Decimal("12345678901234.123456789012345678"), 38, 18))
@example(case=Case(Decimal("1234567890123456.79"), 18, 2))
@example(case=Case(Decimal("0." + "7" * 1000), 1000, 1000))
@example(case=Case(Decimal("1E+999999999"), 38, 18))
@example(case=Case(Decimal("1E-999999999"), 38, 18))
def test_a_decimal_arrives_exactly_or_is_rejected_by_name(path: str, case: Case) -> None:
    try:
        with localcontext(prec=5):
            outcome: Decimal | ValueError = PATHS[path](case)
    except ValueError as error:
        outcome = error
    if isinstance(outcome, Decimal):
        assert outcome == case.number
        return
    assert "price" in str(outcome)
    beyond_limits = abs(case.number.adjusted()) > DIGITS_MAX
    assert beyond_limits or not case.fits or "more digits than a double holds" in str(outcome)
