"""The JDBC sink's rules for new keys and types, for rebuilds, and for held partitions."""

from typing import Any

import pytest
from msgspec.structs import replace

from ottla.connect.api import DataType, Default, Field, SinkRecord, TopicPartition, array_of
from ottla.connect.connectors.changes.families import comment_for, family_of
from ottla.connect.connectors.changes.holds import Hold, Holds
from ottla.connect.connectors.changes.rebuilding.plan import Plan, Usage, Version, obstacle, plan_for
from ottla.connect.connectors.changes.rows import Layout
from ottla.connect.connectors.databases.model import Column, Constraints, Dialect, Family, Table, find_column
from ottla.connect.connectors.jdbc.sink import column_types
from ottla.connect.connectors.jdbc.sink.changes import ANY
from ottla.connect.connectors.jdbc.sink.evolution import Rebuild, Retype, decide, fallback_type, may_leave_family
from ottla.formats.types.debezium import POSTGRES_LITERAL

INT = DataType("int32")
TEXT = DataType("string")
JSON = DataType("string", name="io.debezium.data.Json")
DATE = DataType("int32", name="io.debezium.time.Date")
MILLIS = DataType("int64", name="io.debezium.time.Timestamp")
MICROS = DataType("int64", name="io.debezium.time.MicroTimestamp")
INSTANT = DataType("string", name="io.debezium.time.ZonedTimestamp")


def literal(name: str) -> DataType:
    return DataType("string", name=POSTGRES_LITERAL, parameters=(("type", name),))


def table(*, is_own: bool = True, **types: DataType) -> Table:
    """Return a table whose key is its first column. The sink has added the others in any case."""
    columns = [Column(name=name, type="", family="integer", comment=comment_for(each)) for name, each in types.items()]
    if not is_own:
        columns[0] = replace(columns[0], comment="")
    return Table("t", "t", tuple(columns), Constraints(table=("t",), unique_keys=((columns[0].name,),)))


def fields(**types: DataType) -> tuple[Field, ...]:
    return tuple(Field(name, data_type) for name, data_type in types.items())


def decision(target: Table, key_size: int = 1, *, is_merged: bool = False, **types: DataType) -> type | None:
    matches = [find_column(target.columns, name) for name in types]
    found = decide(target, Layout(fields(**types), key_size, is_captured=True), matches, is_merged=is_merged)
    return None if found is None else type(found)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (INT, DataType("int64"), None),
        (INT, DataType("decimal", scale=2), None),
        (MILLIS, MICROS, None),
        (TEXT, DataType("string", name="io.debezium.data.Enum"), None),
        (INT, ANY, None),
        (ANY, TEXT, None),
        (INT, literal("numeric"), None),
        (array_of(INT), literal("int8[]"), None),
        (literal("numeric"), TEXT, Retype),
        (literal("int4[]"), literal("text[]"), Rebuild),
        (TEXT, literal("numeric"), Rebuild),
        (INT, TEXT, Retype),
        (JSON, TEXT, Retype),
        (DATE, MICROS, Retype),
        (TEXT, INT, Rebuild),
        (TEXT, JSON, Rebuild),
        (INT, DATE, Rebuild),
        (INT, DataType("float64"), Rebuild),
        (MICROS, INSTANT, Rebuild),
        (DataType("bytes"), JSON, Rebuild),
        (INT, array_of(INT), Rebuild),
    ],
)
def test_a_new_type(old: DataType, new: DataType, expected: type | None) -> None:
    assert decision(table(id=INT, v=old), id=INT, v=new) is expected
    without_rebuild = None if expected is Rebuild else expected
    assert decision(table(id=INT, v=old, is_own=False), id=INT, v=new) is without_rebuild
    assert decision(table(id=INT, v=old), id=INT, v=new, is_merged=True) is without_rebuild


def test_each_type_of_a_literal_has_a_family() -> None:
    assert "text" not in {family_of(literal(name)) for name in column_types._LITERAL_TYPES}


def test_each_semantic_type_has_a_family_that_fits_into_a_comment() -> None:
    names = [name for name in column_types._TYPES if name is not None and "." in name]
    families = {family_of(DataType("string", name=name)) for name in names}
    assert "text" not in families
    assert all(family.isalpha() for family in families)


@pytest.mark.parametrize(
    ("key_size", "types"), [(1, {"nr": INT}), (2, {"id": INT, "v": INT}), (1, {"v": INT, "id": INT}), (1, {"id": TEXT})]
)
def test_a_new_key_rebuilds_only_the_sinks_own_table(key_size: int, types: dict[str, Any]) -> None:
    assert decision(table(id=INT, v=INT), key_size, **types) is Rebuild
    assert decision(table(id=INT, v=INT, is_own=False), key_size, **types) is None


@pytest.mark.parametrize(
    ("dialect", "name", "family", "is_key", "expected"),
    [
        ("postgres", "jsonb", "json", False, "JSON"),
        ("postgres", "json", "json", False, "TEXT"),
        ("postgres", "time", "time", False, "INTERVAL"),
        ("postgres", "text", "text", False, None),
        ("postgres", "date", "date", True, None),
        ("mysql", "int", "integer", True, "VARCHAR(255)"),
        ("mysql", "float", "float", False, "DOUBLE"),
        ("mysql", "blob", "binary", False, None),
    ],
)
def test_the_type_for_a_rejected_value(
    dialect: Dialect, name: str, family: Family, is_key: bool, expected: str | None
) -> None:
    assert fallback_type(Column(name="v", type=name, family=family), dialect, is_key=is_key) == expected


def test_a_column_whose_type_a_user_has_chosen_keeps_its_family() -> None:
    plain = Column(name="v", type="int4", family="integer")
    limited = Column(name="name", type="varchar", family="text", length=9)
    unmarked = table(id=INT, is_own=False)
    assert may_leave_family(replace(unmarked, columns=(*unmarked.columns, plain)), plain)
    assert not may_leave_family(replace(unmarked, columns=(*unmarked.columns, plain, limited)), plain)
    own = table(id=INT, n=INT)
    assert may_leave_family(own, own.columns[1])
    assert not may_leave_family(replace(own, columns=(*own.columns, plain)), plain)


def planned(*counts: tuple[Version, int]) -> Plan:
    """Return the plan for versions with their numbers of rows, the oldest first."""
    return plan_for(
        [Usage(version=version, count=count, newest=(0, age)) for age, (version, count) in enumerate(counts)]
    )


OLD = Version(fields(id=INT, code=TEXT), 1)
BY_CODE = Version(fields(code=TEXT, id=INT), 1)
RENAMED = Version(fields(nr=INT, code=TEXT), 1)
RETYPED = Version(fields(id=INT, code=INT), 1)


@pytest.mark.parametrize(
    ("new", "fit"),
    [
        (BY_CODE, "convertible"),
        (RENAMED, "without key"),
        (RETYPED, "convertible"),
        (Version(fields(id=INT), 1), "current"),
    ],
)
def test_the_newest_existing_row_decides(new: Version, fit: str) -> None:
    sources = planned((OLD, 2), (new, 1)).sources
    assert [(version, source.fit) for version, source in sources.items()] == [(new, "current"), (OLD, fit)]
    assert list(planned((OLD, 2), (new, 0)).sources) == [OLD]
    assert list(planned((OLD, 0), (new, 0)).sources) == [new]


def test_a_row_with_an_old_key_gets_the_new_one_and_its_deletes() -> None:
    old_delete = Version(fields(id=INT), 1, is_delete=True)
    new_delete = Version(fields(code=TEXT), 1, is_delete=True)
    plan = planned((OLD, 2), (old_delete, 5), (BY_CODE, 1), (new_delete, 5))
    assert list(plan.sources) == [BY_CODE, OLD, new_delete]
    assert (plan.sources[OLD].positions, plan.count("current")) == ((1, 0), 1)
    assert list(planned((OLD, 0), (BY_CODE, 1), (new_delete, 5)).sources) == [BY_CODE]


def test_a_default_that_has_changed_is_not_given_to_older_rows() -> None:
    with_default = Version(fields(id=INT, code=replace(TEXT, default=Default("x"))), 1)
    assert planned((with_default, 1)).sources[with_default].layout.fields[1].type.default is not None
    assert planned((OLD, 0), (with_default, 1)).sources[with_default].layout.fields[1].type.default is None


@pytest.mark.parametrize(
    ("new", "old_rows", "unknown_rows", "is_forced", "seconds", "expected"),
    [
        (RENAMED, 0, 0, False, 0, None),
        (RETYPED, 2, 0, False, 0, "waiting for a backfill of 2 rows"),
        (RETYPED, 2, 0, False, 60, None),
        (RENAMED, 2, 0, False, 60, "the topic has 2 rows without the new key's columns"),
        (RENAMED, 2, 0, True, 60, None),
        (RETYPED, 0, 1, False, 0, "it would lose 1 row"),
        (RETYPED, 0, 1, True, 0, None),
        (replace(OLD, unavailable=("code",)), 0, 0, True, 60, "the topic lacks an unchanged value of 1 row"),
    ],
)
def test_a_table_is_loaded_only_if_it_loses_nothing(
    new: Version, old_rows: int, unknown_rows: int, is_forced: bool, seconds: float, expected: str | None
) -> None:
    plan = planned((OLD, old_rows), (new, 1))
    found = obstacle(plan, unknown_rows=unknown_rows, is_forced=is_forced, seconds_without_snapshot=seconds)
    assert (found and found.reason[: len(expected or "")]) == expected


def test_no_offset_is_committed_past_a_held_or_a_missed_record() -> None:
    first = TopicPartition("a", 0)
    second = TopicPartition("b", 0)
    holds = Holds()
    holds.held[first] = Hold(offset=3, table="a")
    holds.note_missed(second, range(2, 4))
    holds.note_missed(second, range(6, 8))
    assert [holds.covers(SinkRecord(topic="a", value=None, offset=offset)) for offset in (2, 3)] == [False, True]
    assert holds.committable(holds.written({first: 9, second: 9})) == {first: 3, second: 2}
    assert (holds.due(0, ["a"]), holds.due(0, [])) == ([], [first])
    assert not holds.would_fail_all([second], [first, second])
    holds.note_rebuilt(second, 7)
    assert holds.missed
    holds.note_rebuilt(second, 8)
    assert not holds.missed
