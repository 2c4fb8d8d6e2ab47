"""What a backfill owes after another request or a restart. Covers: connect/connectors/debezium/snapshot_queue."""

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

from msgspec.structs import replace

from harness.tables import each_row
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, Baseline, Request, SnapshotQueue

TABLE = TableId("public", "t")
PARTITION = {"server": "shop", "namespace": "public", "table": "t"}
BASELINE = Baseline("shop.public.t", "id", {0: 5})


def restored(offset: dict[str, Any] | None = None) -> tuple[SnapshotQueue, Mock]:
    context = Mock(**{"offsets.return_value": [(PARTITION, offset)] if offset else []})
    return SnapshotQueue(context, "shop"), context


def read_some(queue: SnapshotQueue) -> None:
    queue.backfills[TABLE].baseline = BASELINE
    queue.put(replace(queue.pending[TABLE], last_key=["3"]))


def test_a_backfill_of_release_0_4_resumes_where_it_was() -> None:
    backfill = '{"reason":"r","mark":{"topic":"shop.public.t","topic_id":"id","ends":{"0":5}},"doubt":"d"}'
    queue, context = restored({"snapshot": "incremental", "last_key": '["3"]', "backfill": backfill})
    assert queue.backfills[TABLE] == Backfill(reason="r", baseline=BASELINE, omission="d")
    assert queue.pending[TABLE].last_key == ["3"]
    queue.save(TABLE)
    assert context.advance.call_args.args[1]["backfill"] == backfill


def test_an_interrupted_comparison_starts_over_once_and_then_emits_all_rows_and_resumes() -> None:
    queue, context = restored()
    queue.backfill(TABLE, "a test")
    after_restarts = []
    for _ in range(3):
        read_some(queue)
        queue, context = restored(context.advance.call_args.args[1])
        backfill = queue.backfills[TABLE]
        after_restarts.append((backfill.only_differences, backfill.baseline, queue.pending[TABLE].last_key))
    assert after_restarts == [(True, None, None), (False, None, None), (False, BASELINE, ["3"])]


def test_a_comparison_does_not_replace_rows_that_were_asked_for() -> None:
    def emits_all_after(*earlier: Request, is_read: bool = False, reads_again: bool = False) -> bool:
        queue, _ = restored()
        for request in earlier:
            queue.put(request, is_signalled=True)
        if is_read:
            queue.finish_reading(TABLE)
            queue.backfills[TABLE].reads_again = reads_again
        queue.backfill(TABLE, "a test")
        return not queue.backfills[TABLE].only_differences

    whole = Request(TABLE, "incremental")
    assert not emits_all_after()
    assert emits_all_after(whole)
    assert emits_all_after(replace(whole, condition="id = 1"))
    assert not emits_all_after(whole, is_read=True)
    assert emits_all_after(whole, is_read=True, reads_again=True)


SOME = Request(TABLE, "incremental", condition="id = 1")


@each_row(
    "interrupt",
    [
        lambda queue, _: queue.backfill(TABLE, "another cause") or queue,
        lambda queue, _: queue.begin(TABLE, Backfill(only_differences=True, needs_rows=False)) or queue,
        lambda queue, _: queue.start_over(TABLE) or queue,
        lambda _, context: restored(context.advance.call_args.args[1])[0],
    ],
)
def test_a_backfill_that_starts_over_emits_the_rows_of_a_signal_that_has_waited_for_it(
    interrupt: Callable[[SnapshotQueue, Mock], SnapshotQueue],
) -> None:
    queue, context = restored()
    queue.begin(TABLE, Backfill(only_differences=True, needs_rows=False))
    queue.finish_reading(TABLE)
    queue.put(SOME, is_signalled=True)
    backfill = interrupt(queue, context).backfills[TABLE]
    assert (backfill.only_differences, backfill.needs_rows, backfill.deletes) == (False, True, True)


OTHER = replace(SOME, condition="id = 2")
QUERY = Request(TABLE, "blocking", query="SELECT 1")
ALL = Request(TABLE, "incremental")


@each_row(
    ("signals", "expected"),
    [
        ([SOME, SOME], [SOME]),
        ([SOME, OTHER, OTHER], [SOME, OTHER]),
        ([SOME, QUERY, OTHER], [SOME, QUERY, OTHER]),
        ([QUERY, replace(QUERY, query="SELECT 2")], [QUERY, replace(QUERY, query="SELECT 2")]),
        ([ALL, SOME], [ALL]),
        ([SOME, OTHER, ALL], [ALL]),
    ],
)
def test_signals_read_the_rows_that_they_select_and_no_others(signals: list[Request], expected: list[Request]) -> None:
    queue, context = restored()
    for request in signals:
        queue.put(request)
    served = []
    while TABLE in (queue := restored_into(context)).pending:
        served.append(replace(queue.pending[TABLE], is_queued=False))
        queue.finish_reading(TABLE)
    assert served == expected


def restored_into(context: Mock) -> SnapshotQueue:
    context.offsets.return_value = [(PARTITION, context.advance.call_args.args[1])]
    return SnapshotQueue(context, "shop")
