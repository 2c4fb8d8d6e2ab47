"""Which differences of a table are harmless. Covers: connect/connectors/postgres/tracking."""

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

from msgspec.structs import replace

from harness.change_events import table
from harness.tables import each_row
from ottla.connect.api import DataType
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.connectors.postgres.tracking.fingerprint import Column, Fingerprint, InspectedTable, Part, difference
from ottla.connect.connectors.postgres.tracking.topics import Topics

INT, TEXT, VARCHAR = 23, 25, 1043
ID = Column(1, "id", INT)
NAME = Column(2, "name", VARCHAR, modifier=9, notation="string")
NEW = Column(3, "new", INT)
STORED = Fingerprint(
    oid=1,
    membership="table 1",
    columns=(ID, NAME),
    last_column=2,
    key=("id",),
    key_constraint=5,
    parts={1: Part(0, 0), 2: Part(2, 7)},
    labels={9: {"a": 1}},
    composites={8: (1, 1)},
)
NOTHING, ALL_ROWS, COMPARISON = "nothing", "all rows", "comparison"
# The fields that differ in the stored fingerprint, in the current one and in the inspection, and what follows.
CASES: list[tuple[dict[str, Any], dict[str, Any], dict[str, Any], str]] = [
    ({}, {"horizon": 9}, {}, NOTHING),
    ({"suspicion": "the caller acts on it"}, {}, {}, NOTHING),
    ({}, {"oid": 3}, {}, COMPARISON),
    ({}, {"membership": "table 2"}, {}, COMPARISON),
    ({}, {"key": ("name",)}, {}, COMPARISON),
    ({}, {"key_constraint": 6}, {}, NOTHING),
    ({}, {"has_full_identity": True}, {}, NOTHING),
    ({"has_full_identity": True}, {"key_constraint": 6}, {}, COMPARISON),
    ({}, {"has_former_key": True, "logs_key": False}, {}, NOTHING),
    ({"has_former_key": True}, {}, {}, COMPARISON),
    ({"logs_key": False}, {}, {}, COMPARISON),
    ({}, {"labels": {9: {"a": 1, "b": 2}}}, {}, NOTHING),
    ({}, {"labels": {9: {"b": 2}}}, {}, COMPARISON),
    ({}, {"composites": {8: (2, 1)}}, {}, COMPARISON),
    ({}, {"columns": (ID,)}, {}, NOTHING),
    ({}, {"columns": (ID, NAME, NEW), "last_column": 3}, {}, NOTHING),
    ({}, {"columns": (ID, NAME, NEW)}, {"filled_columns": frozenset({"new"})}, ALL_ROWS),
    ({}, {"columns": (ID, NEW), "last_column": 3}, {}, ALL_ROWS),
    ({"layouts": (("id", "name", "new"),)}, {"columns": (ID, NEW), "last_column": 3}, {}, NOTHING),
    ({"retired": ("new",)}, {"columns": (ID, NAME, NEW)}, {}, ALL_ROWS),
    ({}, {}, {"defaulted_columns": frozenset({"name"})}, NOTHING),
    ({"blank": ("name",)}, {}, {"defaulted_columns": frozenset({"name"})}, ALL_ROWS),
    ({}, {"columns": (ID, replace(NAME, type_oid=TEXT, modifier=-1, collation=3))}, {}, NOTHING),
    ({"columns": (ID, replace(NAME, modifier=-1, notation=""))}, {}, {}, NOTHING),  # As older releases stored it.
    ({}, {"columns": (ID, replace(NAME, modifier=10, notation="other"))}, {}, ALL_ROWS),
    ({}, {"columns": (ID, replace(NAME, name="title"))}, {}, ALL_ROWS),
    ({}, {"columns": (replace(ID, collation=3), NAME)}, {}, COMPARISON),
    ({"layouts": (("id", "name", "brief"),)}, {}, {}, NOTHING),
    ({"layouts": (("id", "title"),)}, {}, {}, COMPARISON),
    ({}, {"parts": {1: Part(0, 0)}}, {}, COMPARISON),
    ({}, {"parts": {1: Part(0, 0), 2: Part(2, 8)}}, {}, COMPARISON),
    ({}, {"parts": {1: Part(0, 0), 2: Part(3, 7)}, "columns": (ID, replace(NAME, type_oid=INT))}, {}, COMPARISON),
    ({}, {"parts": STORED.parts | {4: Part(4, 9)}}, {}, COMPARISON),
    ({}, {"parts": STORED.parts | {4: Part(4, 9)}}, {"born_attached": frozenset({4})}, NOTHING),
    ({"other_parts": (4,)}, {}, {}, COMPARISON),
    ({"is_new": True}, {}, {}, COMPARISON),
]


class RewrittenRows:
    def is_empty(self, oid: int) -> bool:
        return not oid

    def is_rewritten(self, oid: int) -> bool:
        return bool(oid)


@each_row(("stored", "current", "inspected", "expected"), CASES)
def test_a_table_is_suspect_unless_its_change_is_known_to_be_harmless(
    stored: dict[str, Any], current: dict[str, Any], inspected: dict[str, Any], expected: str
) -> None:
    now = InspectedTable(fingerprint=replace(STORED, **current), **inspected)
    found = difference(replace(STORED, **stored), now, RewrittenRows())
    assert (NOTHING if found is None else ALL_ROWS if found.keeps_keys else COMPARISON) == expected


def test_each_field_of_a_fingerprint_has_a_case() -> None:
    assert {field for stored, current, _, _ in CASES for field in (*stored, *current)} == set(STORED.__struct_fields__)


TABLE = TableId("public", "t")
INT32 = DataType("int32")
# What the stream shows, and the fields that it adds to the stored fingerprint.
EVENTS: list[tuple[Callable[[Topics], None], dict[str, Any]]] = [
    (lambda topics: topics.record_events(1, table(id=INT32, name=INT32)), {}),
    (lambda topics: topics.record_events(1, table(id=INT32)), {"layouts": (("id",),)}),
    (lambda topics: topics.record_events(2, table(id=INT32)), {"suspicion": "another table had its name"}),
    (lambda topics: topics.record_events(1, table(("name",), name=INT32)), {"suspicion": "its key has changed"}),
    (lambda topics: topics.record_name(1, TABLE), {}),
    (lambda topics: topics.record_name(1, TableId("public", "u")), {"suspicion": "it was streamed as public.u"}),
    (lambda topics: topics.record_full_identity(TABLE), {"has_full_identity": True}),
    (lambda topics: topics.record_partition(TABLE, 2), {}),
    (lambda topics: topics.record_partition(TABLE, 4), {"other_parts": (4,)}),
    (lambda topics: topics.record_label(TABLE, 9, "a"), {}),
    (lambda topics: topics.record_label(TABLE, 9, "b"), {"labels": {9: {"a": 1, "b": 0}}}),
    (lambda topics: topics.record_absence(TABLE), {"suspicion": "it was dropped or renamed"}),
]


@each_row(("record", "added"), EVENTS)
def test_what_only_the_stream_shows_is_stored_and_calls_for_an_inspection(
    record: Callable[[Topics], None], added: dict[str, Any]
) -> None:
    queue = SnapshotQueue(Mock(**{"offsets.return_value": []}), "shop")
    topics = Topics(queue, lambda _: True)
    topics.store(TABLE, STORED)
    record(topics)
    assert topics.has_news == bool(added)
    assert Topics(queue, lambda _: True).fingerprints == {TABLE: replace(STORED, **added)}
