"""Which branch of a union a value is, and the column ``type`` of an Avro union of records. Covers: sql/formats."""

import io
import json
from typing import Any

import fastavro
import pytest

from harness.sql_columns import columns_of
from ottla.formats.framing import frame
from ottla.formats.registry_client import RegisteredSchema
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import value_serde
from ottla.sql.plan.relation import Format

INTEGER, STRING = {"type": "integer"}, {"type": "string"}


def read(serialization: Format, declarations: str, schema: Any, payload: bytes) -> Any:
    schemas = Schemas(None)
    kind = serialization.name.removesuffix("_SR")
    schemas._cache._schemas[7, "s-value"] = RegisteredSchema(7, kind, json.dumps(schema))
    return value_serde(columns_of(declarations), serialization, "s", schemas).deserialize(frame(7, payload))


def object_of(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties, "required": list(properties)}


def array_of(items: Any) -> dict[str, Any]:
    return {"type": "array", "items": items}


def branch_of(branches: list[Any], value: Any) -> int:
    declarations = "connect_union_field_0 STRING, connect_union_field_1 STRING"
    row = read(Format("JSON_SR"), declarations, {"anyOf": branches}, json.dumps(value).encode())
    (index,) = (index for index, column in enumerate(row) if column is not None)
    return index


@pytest.mark.parametrize(
    ("other", "satisfied", "value"),
    [
        (object_of(type={"enum": ["Earned"]}), object_of(type={"enum": ["Spent"]}), {"type": "Spent"}),
        (object_of(kind={"const": "a"}), object_of(kind={"const": "b"}), {"kind": "b"}),
        (object_of(type={"const": "a"}, n=INTEGER), object_of(type={"const": "b"}), {"type": "b", "n": 1}),
        ({"enum": ["a", "b"]}, {"enum": ["c", "d"]}, "d"),
        (object_of(n=INTEGER), object_of(n=STRING), {"n": "1"}),
        (object_of(n=INTEGER), object_of(n={"type": "number"}), {"n": 1.5}),
        (object_of(n=STRING), object_of(n=INTEGER), {"n": 1.0}),
        (object_of(n=INTEGER), object_of(n={"type": ["integer", "null"]}), {"n": None}),
        (object_of(n=INTEGER), object_of(n={"type": ["integer", "string"]}), {"n": "a"}),
        (object_of(n=INTEGER), object_of(n={}), {"n": "a"}),
        (object_of(o=object_of(a=INTEGER)), object_of(o=object_of(b=INTEGER)), {"o": {"b": 1}}),
        (object_of(a=INTEGER) | {"additionalProperties": False}, object_of(b=INTEGER), {"a": 1, "b": 1}),
        (array_of({"const": "a"}), array_of({"const": "b"}), ["b"]),
    ],
    ids=str,
)
def test_a_json_value_is_in_the_branch_that_it_satisfies(other: Any, satisfied: Any, value: Any) -> None:
    assert branch_of([other, satisfied], value) == 1
    assert branch_of([satisfied, other], value) == 0


def test_an_invalid_json_value_is_in_the_branch_that_it_names() -> None:
    branches = [object_of(type={"const": "Closed"}), object_of(type={"const": "Spent"}, points=INTEGER)]
    assert branch_of(branches, {"type": "Spent"}) == 1


def test_of_several_satisfied_branches_the_closest_is_chosen() -> None:
    assert branch_of([object_of(a=INTEGER), object_of(a=INTEGER, b=INTEGER)], {"a": 1, "b": 2}) == 1
    assert branch_of([{"type": "number"}, INTEGER], 1) == 1


def record_of(name: str, **fields: Any) -> dict[str, Any]:
    declared = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": declared}


def read_avro(declarations: str, schema: Any, value: Any, *, wrap_single: bool | None = None) -> Any:
    buffer = io.BytesIO()
    fastavro.schemaless_writer(buffer, schema, value)
    return read(Format("AVRO", wrap_single=wrap_single), declarations, schema, buffer.getvalue())


EARNED, SPENT = record_of("Earned", points="long"), record_of("shop.Spent", points="long")
SPENT_30 = "shop.Spent", {"points": 30}


# A schema with an array is read by fastavro, and the others by generated code.
@pytest.mark.parametrize("more", [[], ["null"], [record_of("Tagged", tags={"type": "array", "items": "string"})]])
def test_the_column_type_has_the_name_of_an_avro_unions_record(more: list[Any]) -> None:
    union = [*more, EARNED, SPENT, record_of("Closed")]
    events: list[tuple[str, dict[str, int]]] = [("Earned", {"points": 100}), SPENT_30, ("Closed", {})]
    rows = [read_avro("type STRING, points INT", union, event) for event in events]
    assert rows == [["Earned", 100], ["Spent", 30], ["Closed", None]]
    assert read_avro("`type` STRING, spent STRUCT<points INT>", union, SPENT_30) == ["Spent", {"POINTS": 30}]


def test_a_null_in_an_avro_union_is_no_row() -> None:
    assert read_avro("type STRING, points INT", ["null", EARNED, SPENT], None) is None


@pytest.mark.parametrize(
    ("declarations", "schema", "value", "row"),
    [
        ("type STRING", [record_of("Paid", Type="string"), SPENT], ("Paid", {"Type": "cash"}), ["cash"]),
        ("type STRING", [record_of("Paid", Type="string"), SPENT], SPENT_30, [None]),
        ("type STRING", [record_of("Type"), SPENT], SPENT_30, [None]),
        ("type INT", [EARNED, SPENT], SPENT_30, [None]),
        ("type STRING", SPENT, {"points": 30}, [None]),
        ("type STRING", ["null", SPENT], SPENT_30, [None]),
        ("v STRUCT<type STRING>", record_of("R", v=[EARNED, SPENT]), {"v": SPENT_30}, [{"TYPE": None}]),
    ],
)
def test_no_other_column_has_a_records_name(declarations: str, schema: Any, value: Any, row: list[Any]) -> None:
    assert read_avro(declarations, schema, value) == row


def test_an_unwrapped_string_has_only_the_records_fields() -> None:
    assert read_avro("type STRING", [EARNED, SPENT], SPENT_30, wrap_single=False) == ['{"points":30}']
