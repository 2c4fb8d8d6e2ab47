"""What the Iceberg and Elasticsearch sinks both promise for new keys and types. Each case gets an empty store."""

from collections.abc import Callable
from typing import Any, Protocol

import pytest

from harness.change_pipeline import (
    Cents,
    Pipeline,
    leave_out_an_incomplete_topic,
    lose_a_delete_in_a_restore,
    miss_a_tombstone,
    rename_key,
)
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rebuilding import held_tables, plan, rebuild


class Store(Protocol):
    """A target whose sink retries at once. The tables are named as in the source."""

    settings: dict[str, str]

    def rows(self, table: str) -> list[dict[str, Any]]: ...

    def drop(self, table: str) -> None: ...

    def add_row(self, table: str, key: int) -> None:
        """Add a row with this `id`, as another program would."""
        ...

    def delete_row(self, table: str, key: int) -> None: ...

    def create(self, table: str) -> None:
        """Create a table of a user's, in which `id` is the key and `n` a boolean."""
        ...


def remove_time_limits(patch: pytest.MonkeyPatch) -> None:
    """Make no result depend on the speed of the machine."""
    patch.setattr(plan, "SNAPSHOT_SECONDS", 3600.0)
    patch.setattr(held_tables, "_TURN_SECONDS", 3600.0)
    patch.setattr(rebuild, "_LOAD_SHARE", float("inf"))


def values(store: Store, *names: str, table: str = "t") -> list[tuple[Any, ...]]:
    return sorted(tuple(row[name] for name in names) for row in store.rows(table))


def several_tasks_follow_a_new_key_and_new_types(store: Store) -> None:
    with Pipeline(store.settings, partitions=3, task_count=2) as copy:
        for key in range(6):
            copy.write(id=key, n=0)
        copy.settle()
        rename_key(copy, range(6))
        copy.settle()
        assert values(store, "nr", "n") == [(key, key) for key in range(6)]
        for key in range(6):
            copy.write("nr", nr=key, n=f"0{key}")
        copy.delete(nr=5)
        copy.settle()
    assert values(store, "nr", "n") == [(key, f"0{key}") for key in range(5)]


def a_rebuild_waits_for_the_backfill_and_holds_up_no_other_table(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.write(id=2, n=0)
        copy.write(id=1, n="one")
        copy.write(table="other", id=1)
        copy.run()
        assert "is being rebuilt, because" in copy.status
        assert "waiting for a backfill of 1 row" in copy.status
        assert (values(store, "id", "n"), values(store, "id", table="other")) == ([(1, 0), (2, 0)], [(1,)])
        copy.tasks[0].restart()
        copy.write(id=2, n="two")
        copy.settle()
    assert values(store, "id", "n") == [(1, "one"), (2, "two")]


def rows_get_the_new_key_from_their_values_without_a_backfill(store: Store) -> None:
    with Pipeline(store.settings, partitions=2) as copy, pytest.MonkeyPatch.context() as patch:
        patch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
        for key in range(3):
            copy.write(id=key, code=f"c{key}", n=0)
        copy.settle()
        copy.write("code", id=0, code="c0", n=1)
        copy.delete(code="c1")
        copy.settle()
        assert values(store, "code", "n") == [("c0", 1), ("c2", 0)]
        copy.write("code", id=2, code="c2", n=2)
        copy.settle()
    assert values(store, "code", "n") == [("c0", 1), ("c2", 2)]


def a_deleted_row_stays_deleted_when_rows_without_the_new_key_are_given_up(store: Store) -> None:
    with Pipeline(store.settings) as copy, pytest.MonkeyPatch.context() as patch:
        patch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
        copy.write(id=1, n=0)
        copy.settle()
        copy.write("nr", nr=2, n=0)
        copy.write("nr", nr=3, n=0)
        copy.delete(nr=3)
        copy.run()
        assert "the topic has 1 row without the new key's columns" in copy.status
        store.drop("t")
        copy.settle()
    assert values(store, "nr", "n") == [(2, 0)]


def a_key_from_values_can_change_again(store: Store) -> None:
    with Pipeline(store.settings) as copy, pytest.MonkeyPatch.context() as patch:
        patch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
        for number, key in enumerate(("id", "id n", "n")):
            copy.write(key, id=number, n=number + 10)
            copy.settle()
    assert values(store, "id", "n") == [(0, 10), (1, 11), (2, 12)]


def a_row_whose_key_got_a_new_scale_is_deleted_under_its_old_key(store: Store) -> None:
    one = Cents("ZA==")
    with Pipeline(store.settings) as copy, pytest.MonkeyPatch.context() as patch:
        patch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
        copy.write(id=1, n=1)
        copy.write(id=2, n=2)
        copy.settle()
        copy.write(id=one, n=10)
        copy.settle()
        assert values(store, "n") == [(2,), (10,)]
        copy.delete(id=1)
        copy.delete(id=2)
        copy.write(id=one, n=11)
        copy.settle()
    assert values(store, "n") == [(11,)]


def a_topic_that_lacks_an_unchanged_value_can_be_left_out(store: Store) -> None:
    with Pipeline(store.settings, task_count=2) as copy:
        leave_out_an_incomplete_topic(copy, later_key="id")


def a_topic_whose_rebuild_waits_can_be_left_out(store: Store) -> None:
    with Pipeline(store.settings, task_count=2) as copy, pytest.MonkeyPatch.context() as patch:
        patch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
        leave_out_an_incomplete_topic(copy, later_key="code")


def foreign_rows_are_removed_only_on_request(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        store.add_row("t", 9)
        rename_key(copy, [1])
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.settle()
    assert values(store, "nr", "n") == [(1, 1)]


def a_row_that_is_added_during_a_rebuild_is_not_lost(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        copy.write(id=2, n="two")
        copy.run()
        store.add_row("t", 9)
        copy.write(id=1, n="one")
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
    assert values(store, "id") == [(1,), (9,)]


def a_users_table_waits_alone_and_is_built_anew_once_dropped(store: Store) -> None:
    store.create("t")
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        copy.settle()
        copy.write(id=2, n="maybe")
        copy.write(table="other", id=1)
        copy.run()
        assert "the record shop.t-0 at offset 1 cannot be written" in copy.status
        assert "column n:" in copy.status or "field [n]" in copy.status
        assert "and the sink builds a new one" in copy.status
        assert values(store, "id", table="other") == [(1,)]
        with pytest.raises(TableError, match="only copies that it has created"):
            copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        store.drop("t")
        copy.settle()
    assert sorted((row["id"], row.get("n")) for row in store.rows("t")) == [(1, None), (2, "maybe")]


def missed_changes_are_named_until_the_table_is_rebuilt(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.write(id=2, n=0)
        copy.settle()
        copy.delete(id=2)
        copy.topics.expire("shop.t")
        copy.write(id=3, n=0)
        for _ in range(2):
            copy.tasks[0].restart()
            copy.run()
            assert "lacks changes that were deleted before the sink read them: drop the copy" in copy.status
        store.drop("t")
        copy.write(id=1, n=0)
        copy.write(id=3, n=0)
        copy.settle()
    assert values(store, "id") == [(1,), (3,)]


def a_tombstone_without_its_delete_event_deletes_after_a_restart(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        copy.write(id=2)
        copy.settle()
        copy.tasks[0].restart()
        copy.delete(id=1)
        copy.settle()
    assert values(store, "id") == [(2,)]


def a_tombstone_that_compaction_has_removed_is_noticed(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        miss_a_tombstone(copy)
        store.delete_row("t", 1)
        copy.settle()
    assert values(store, "id") == [(2,), (3,)]


def a_restored_topic_causes_a_rebuild_that_continues_once_stale_rows_are_deleted(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        lose_a_delete_in_a_restore(copy)
        store.delete_row("t", 9)
        copy.settle()
        copy.tasks[0].restart()
        copy.write(id=3, n=0)
        copy.settle()
    assert values(store, "id", "n") == [(1, 0), (2, 0), (3, 0)]


def a_topic_without_rows_empties_the_copy_only_on_request(store: Store) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        copy.write(id=2)
        copy.settle()
        copy.topics.expire("shop.t")
        copy.delete(nr=7)
        copy.run()
        assert "it would lose 2 rows that the topic does not have" in copy.status
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.settle()
        assert store.rows("t") == []
        copy.write("nr", nr=3)
        copy.settle()
    assert values(store, "nr") == [(3,)]


CASES: list[Callable[[Store], None]] = [
    several_tasks_follow_a_new_key_and_new_types,
    a_rebuild_waits_for_the_backfill_and_holds_up_no_other_table,
    rows_get_the_new_key_from_their_values_without_a_backfill,
    a_deleted_row_stays_deleted_when_rows_without_the_new_key_are_given_up,
    a_key_from_values_can_change_again,
    a_row_whose_key_got_a_new_scale_is_deleted_under_its_old_key,
    a_topic_that_lacks_an_unchanged_value_can_be_left_out,
    a_topic_whose_rebuild_waits_can_be_left_out,
    foreign_rows_are_removed_only_on_request,
    a_row_that_is_added_during_a_rebuild_is_not_lost,
    a_users_table_waits_alone_and_is_built_anew_once_dropped,
    missed_changes_are_named_until_the_table_is_rebuilt,
    a_tombstone_without_its_delete_event_deletes_after_a_restart,
    a_tombstone_that_compaction_has_removed_is_noticed,
    a_restored_topic_causes_a_rebuild_that_continues_once_stale_rows_are_deleted,
    a_topic_without_rows_empties_the_copy_only_on_request,
]
