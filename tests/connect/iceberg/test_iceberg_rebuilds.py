"""A copy in Iceberg follows its source's key and types, and a table that cannot names its remedy."""

from collections.abc import Callable
from datetime import time
from typing import Any
from unittest.mock import Mock

import pytest

pytest.importorskip("pyiceberg", reason="needs the iceberg extra")
import pyarrow as pa
from pyiceberg.schema import Schema
from pyiceberg.types import BooleanType, IntegerType, NestedField, StringType

from harness.change_pipeline import (
    Pipeline,
    Time,
    Timestamp,
    keep_a_later_result_in_a_restore,
    lose_a_delete_in_a_restore,
    rename_key,
    resume_late,
)
from harness.iceberg_lake import Lake
from harness.rebuild_cases import (
    CASES,
    Store,
    a_deleted_row_stays_deleted_when_rows_without_the_new_key_are_given_up,
    remove_time_limits,
    values,
)
from ottla.client import ErrorCode, KafkaError
from ottla.connect.tasks.input import TaskInput

UPSERTING = {"iceberg.tables.upsert-mode-enabled": "true", "iceberg.tables.default-id-columns": "id"}


class Tables:
    def __init__(self, lake: Lake) -> None:
        self.settings = lake.recipe_config()
        self._lake = lake

    def rows(self, table: str) -> list[dict[str, Any]]:
        return self._lake.rows(f"lake.{table}")

    def drop(self, table: str) -> None:
        self._lake.catalog.drop_table(f"lake.{table}")

    def add_row(self, table: str, key: int) -> None:
        found = self._lake.table(f"lake.{table}")
        found.append(pa.Table.from_pylist([self.rows(table)[0] | {"id": key}], found.schema().as_arrow()))

    def delete_row(self, table: str, key: int) -> None:
        self._lake.table(f"lake.{table}").delete(f"id = {key}")

    def create(self, table: str) -> None:
        self._lake.catalog.create_namespace("lake")
        schema = Schema(NestedField(1, "id", IntegerType()), NestedField(2, "n", BooleanType()))
        self._lake.catalog.create_table(f"lake.{table}", schema)


@pytest.fixture
def store(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> Store:
    monkeypatch.setattr("ottla.connect.connectors.iceberg.task.RETRY_SECONDS", 0)
    remove_time_limits(monkeypatch)
    return Tables(lake)


@pytest.mark.parametrize("case", CASES)
def test_the_promises_of_every_copy(store: Store, case: Callable[[Store], None]) -> None:
    case(store)


def test_a_sink_that_was_away_and_has_missed_nothing_keeps_its_table(store: Store, lake: Lake) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        copy.settle()
        lake.table("lake.t").update_schema().add_column("note", StringType()).commit()
        resume_late(copy)
    assert values(store, "id", "note") == [(1, None), (2, None)]


def test_offsets_that_went_back_cause_a_rebuild(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        lose_a_delete_in_a_restore(copy, keeps_ids=True)
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.settle()
    assert values(store, "id", "n") == [(1, 0), (2, 0)]


def test_a_users_table_is_named_after_a_restore(store: Store, lake: Lake) -> None:
    store.create("t")
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=True)
        with copy.undone_by_restore():
            copy.write(id=9, n=True)
            copy.settle()
        copy.write(id=2, n=True)
        copy.run()
        assert "lake.t may differ from its source, because its topic was restored" in copy.status
        assert values(store, "id") == [(1,), (2,), (9,)]
        lake.table("lake.t").delete()
        copy.tasks[0].offsets.clear()
        copy.tasks[0].restart()
        copy.settle()
    assert values(store, "id") == [(1,), (2,)]


@pytest.mark.parametrize("refills", [True, False])
def test_the_copy_of_a_querys_table_is_named_after_a_restore(lake: Lake, refills: bool) -> None:
    with Pipeline(lake.config(UPSERTING)) as copy:
        keep_a_later_result_in_a_restore(copy)
        if refills:
            lake.table("db.t").delete()
            copy.tasks[0].offsets.clear()
        copy.tasks[0].restart({} if refills else {"name": "another"})
        copy.write_result(id=3)
        copy.settle()
    assert sorted(row["id"] for row in lake.rows("db.t")) == ([1, 2, 3] if refills else [1, 2, 3, 9])


def test_an_offline_partition_does_not_keep_the_sink_from_starting(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a leader knows the offsets."""
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        monkeypatch.setattr(copy.topics, "extent", Mock(side_effect=KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)))
        copy.run()
    assert values(store, "id") == [(1,)]


def test_an_offline_partition_does_not_hold_up_a_querys_table(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    with Pipeline(lake.config(UPSERTING)) as copy:
        copy.write_result(id=1)
        copy.settle()
        monkeypatch.setattr(TaskInput, "extent", Mock(side_effect=KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)))
        copy.tasks[0].restart()
        copy.write_result(id=2)
        copy.settle()
    assert sorted(row["id"] for row in lake.rows("db.t")) == [1, 2]


def test_a_users_numeric_column_takes_no_text_that_it_would_change(store: Store, lake: Lake) -> None:
    lake.catalog.create_namespace("lake")
    lake.catalog.create_table("lake.t", Schema(NestedField(1, "id", IntegerType()), NestedField(2, "n", IntegerType())))
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n="7")
        copy.settle()
        copy.write(id=2, n="01234")
        copy.run()
        assert "column n: a number would not keep the text as it is: rename or drop the table" in copy.status
        assert values(store, "id", "n") == [(1, 7)]
        store.drop("t")
        copy.settle()
    assert values(store, "id", "n") == [(1, "7"), (2, "01234")]


def test_snapshots_and_partitions_are_kept_and_a_users_column_is_named(store: Store, lake: Lake) -> None:
    with Pipeline(store.settings | {"iceberg.tables.default-partition-by": "n, day(_cdc.ts)"}) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        old = lake.table("lake.t")
        old.update_schema().add_column("note", StringType()).commit()
        rename_key(copy, [1])
        copy.run()
        assert "replacing it would drop the column note: remove that" in copy.status
        lake.table("lake.t").update_schema().delete_column("note").commit()
        copy.settle()
        new = lake.table("lake.t")
        assert (new.spec(), new.schema().identifier_field_names()) == (old.spec(), {"nr"})
        assert new.scan(snapshot_id=old.metadata.current_snapshot_id).to_arrow()["id"].to_pylist() == [1]
        copy.write("nr", nr=1, n="one")
        copy.run()
        assert "the column n partitions or sorts it, and cannot keep its type: rename or drop" in copy.status
        lake.catalog.rename_table("lake.t", "lake.old")
        copy.settle()
    assert values(store, "nr", "n") == [(1, "one")]


@pytest.mark.parametrize("has_table", [False, True])
def test_a_column_of_times_becomes_text_for_one_outside_a_day(store: Store, *, has_table: bool) -> None:
    hour = 3600 * 10**6
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=Time(1), other=Time(hour))
        if has_table:
            copy.settle()
        else:
            copy.topics.delete("shop.t")
        copy.write(id=2, n=Time(24 * hour), other=Time(hour))
        copy.settle()
        copy.write(id=1, n=Time(1), other=Time(hour))
        copy.write(id=3, n=Time(-838 * hour), other=Time(hour))
        copy.settle()
    texts = ["00:00:00.000001", "24:00:00", "-838:00:00"]
    assert values(store, "id", "n", "other") == [(key, text, time(1)) for key, text in enumerate(texts, 1)]


def test_a_value_that_no_new_table_would_hold_is_changed_in_the_source(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=Timestamp(10**18))
        copy.run()
        assert "the years 1 to 9999: change the value in the source, and copy the table again" in copy.status
        copy.write(id=1, n=Timestamp(0))
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.settle()
    assert [row["n"].year for row in store.rows("t")] == [1970]


def test_a_delete_is_not_loaded_as_a_row(store: Store) -> None:
    """A brief run has only some of `CASES`, and must have this one."""
    a_deleted_row_stays_deleted_when_rows_without_the_new_key_are_given_up(store)
