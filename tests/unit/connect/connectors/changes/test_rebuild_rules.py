"""The types of a rebuilt table, and the fields for which an index is rebuilt."""

from typing import Any

import pytest

from ottla.connect.api import DataType, struct_of
from ottla.connect.connectors.changes.rebuilding.records import general_type
from ottla.connect.connectors.elasticsearch.ownership import CopyState, meta_with, state_in, unfit_fields

INT = DataType("int32")
LONG = DataType("int64")
TEXT = DataType("string")


def test_the_newest_family_wins_and_is_widened_for_older_rows() -> None:
    newest = struct_of([("id", INT), ("code", INT), ("added", TEXT)])
    older = struct_of([("id", LONG), ("code", TEXT), ("dropped", INT)])
    found = [(field.name, field.type.kind, field.type.optional) for field in general_type([newest, older]).fields]
    assert found == [
        ("id", "int64", False),
        ("code", "int32", False),
        ("added", "string", True),
        ("dropped", "int32", True),
    ]


@pytest.mark.parametrize(
    ("field", "first_type", "wanted", "rules", "is_unfit"),
    [
        ({"type": "long"}, "long", "text", {}, True),
        ({"type": "long"}, None, "double", {}, True),
        ({"type": "double"}, "double", "long", {}, False),
        ({"type": "long"}, "double", "double", {}, False),
        ({"type": "keyword"}, None, "text", {}, False),
        ({"type": "long", "index": False}, "long", "text", {}, False),
        ({"type": "long"}, "long", "text", {"dynamic": "strict"}, False),
    ],
)
def test_only_a_field_that_the_sink_has_mapped_gets_another_type(
    field: dict[str, Any], first_type: str | None, wanted: str, rules: dict[str, str], is_unfit: bool
) -> None:
    state = CopyState(key={}, types={"n": first_type} if first_type else {})
    assert bool(unfit_fields(state, {"properties": {"n": field}, **rules}, {"n": {"type": wanted}})) == is_unfit


def test_the_state_of_an_index_leaves_a_users_metadata_alone() -> None:
    state = CopyState(key={"id": "number"}, types={})
    mapping = {"_meta": {"owner": "sales"}}
    assert state_in(mapping) is None
    assert state_in(meta_with(state, mapping)) == state
    assert meta_with(state, mapping)["_meta"]["owner"] == "sales"
