"""With which schema a key is written after DDL. Covers: connect/connectors/debezium/key_schemas."""

from decimal import Decimal
from unittest.mock import Mock

from harness.change_events import table
from harness.tables import each_row
from ottla.connect.api import DataType
from ottla.connect.connectors.debezium.key_schemas import KeySchemas, as_written, envelope_for
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.connectors.debezium.value_types import enum_type

SMALL, INT, BIG, TEXT = (DataType(kind) for kind in ("int16", "int32", "int64", "string"))


def decimal(precision: int, scale: int) -> DataType:
    return DataType("decimal", precision=precision, scale=scale)


# The types that the key column has had, a key, and the position of the type that it is written with.
CASES = [
    ([INT], 7, 0),
    ([SMALL, INT, BIG], -32768, 0),
    ([SMALL, INT, BIG], 32768, 1),
    ([SMALL, INT, BIG], 2**31, 2),
    ([BIG, SMALL], 7, 0),
    ([INT, TEXT], "7", 1),
    ([INT, TEXT, INT], 7, 0),
    ([decimal(3, 2), decimal(9, 2)], Decimal("9.99"), 0),
    ([decimal(3, 2), decimal(9, 2)], Decimal("10.00"), 1),
    ([decimal(3, 2), decimal(9, 3)], Decimal("1.000"), 1),
    ([enum_type(("a",)).schema, enum_type(("a", "b")).schema], "b", 0),
]


@each_row(("types", "value", "position"), CASES)
def test_a_key_has_the_first_schema_that_holds_it(types: list[DataType], value: object, position: int) -> None:
    queue = SnapshotQueue(Mock(**{"offsets.return_value": []}), "shop")
    tables = [table(id=column_type) for column_type in types]
    earlier = [KeySchemas(queue).earlier(schema) for schema in tables]
    key, schema = as_written({"id": value}, tables[-1], earlier[-1])
    assert (key, schema) == ({"id": value}, tables[position].key_schema)


@each_row(
    ("column_type", "value", "expected"),
    [
        (SMALL, 7, "SMALLINT"),
        (SMALL, 32768, "BIGINT"),
        (TEXT, "any", "STRING"),
        (decimal(3, 2), Decimal("1.5"), "DECIMAL(3, 2)"),
        (decimal(3, 2), Decimal(-1000), "DECIMAL(6, 2)"),
        (decimal(3, 2), Decimal("1.234"), "DECIMAL(4, 3)"),
    ],
)
def test_the_delete_of_a_stale_key_has_a_type_that_holds_it(
    column_type: DataType, value: object, expected: str
) -> None:
    before = envelope_for(table(id=column_type), {"id": value}).field("before")
    assert before is not None
    assert str(before.type.fields[0].type) == expected
