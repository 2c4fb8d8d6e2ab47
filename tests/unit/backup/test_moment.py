"""What `--at` restores and names where the generated histories do not reach: compaction, gaps and copied timestamps."""

from contextlib import nullcontext
from pathlib import Path

import click
import pytest

from harness.built_backups import COMPACT, MOMENT_MS, BuiltBackup, BuiltLog
from harness.moments.restored import read_restored
from ottla.backup.deviations import Deviation
from ottla.cli import options
from ottla.cli.calls.restores import accept_deviations
from ottla.groups.records import CommittedOffset, OffsetKey, OffsetRecord, encode_record
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE

pytestmark = pytest.mark.slow

AT = 500


class Shop:
    """Times are seconds after the first restore point. The moment is at `AT`, and the second point at twice that."""

    def __init__(self, home: Path) -> None:
        self.backup = BuiltBackup(home / "backup")
        self.offsets = self.backup.topic(CONSUMER_OFFSETS, COMPACT)
        self._data = home / "data"

    def commit(self, group: str, topic: str, offset: int, second: int, producer_id: int | None = None) -> None:
        record = encode_record(OffsetRecord(OffsetKey(group, topic, 0), CommittedOffset(offset, -1, "", ms(second))))
        if producer_id is None:
            self.offsets.append([record], ms(second))
        else:
            self.offsets.append_in_transaction(producer_id, record, at_ms=ms(second))
            self.offsets.end_transaction(producer_id, committed=True, at_ms=ms(second), epoch=second)

    async def restore(self, **fields: object) -> dict[str, list[str]]:
        """Write the second point, and restore the moment. Return the topics of each deviation."""
        await self.backup.write(entry_number=2, moment_ms=ms(2 * AT), **fields)
        report = await self.backup.restore(self._data, at_ms=ms(AT))
        self.restored = read_restored(self._data)
        return {deviation.cause: list(deviation.topics) for deviation in report.deviations}

    def values(self, topic: str) -> list[int]:
        return [record.value for record in self.restored.topics[topic].logs[0].records]


@pytest.fixture
def shop(tmp_path: Path) -> Shop:
    return Shop(tmp_path)


def ms(second: int) -> int:
    return MOMENT_MS + 1000 * second


def write(log: BuiltLog, *seconds: int, producer_id: int = -1) -> None:
    """Append a batch for each time, with that as its value."""
    for sequence, second in enumerate(seconds):
        fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
        log.append([(b"key", b"%d" % second)], ms(second), **(fields if producer_id >= 0 else {}))


def transact(producer_id: int, second: int, *logs: BuiltLog, epoch: int | None = None) -> None:
    for log in logs:
        log.append_in_transaction(producer_id, (b"key", b"%d" % second), at_ms=ms(second))
        log.end_transaction(producer_id, committed=True, at_ms=ms(second), epoch=second if epoch is None else epoch)


def compact(log: BuiltLog, offset: int) -> None:
    log.batches = [(end, batch) for end, batch in log.batches if end != offset + 1]


@pytest.mark.parametrize(
    ("job_id", "job_seconds", "other_reader", "kept", "cause"),
    [
        (8, (100, 200), None, [50], "output_left_out"),
        (8, (100, 200), "shipping", [50, 100, 200], "later_records"),
        (8, (100, 200), "accounting", [50, 100, 200], "later_records"),
        (-1, (100, 200), None, [50, 100, 200], "later_records"),
        (6, (100, 200), None, [50, 100, 200], "later_records"),
        (7, (100, 200), None, [50, 100, 200], None),
        (8, (101, 201), None, [50, 101, 201], None),
    ],
    ids=[
        "later job",
        "earlier reader",
        "mutual",
        "no producer id",
        "older producer",
        "same producer",
        "own timestamps",
    ],
)
async def test_copied_timestamps_are_left_out_only_if_nothing_else_explains_them(
    shop: Shop,
    *,
    job_id: int,
    job_seconds: tuple[int, ...],
    other_reader: str | None,
    kept: list[int],
    cause: str | None,
) -> None:
    orders = shop.backup.topic("orders")
    invoices = shop.backup.topic("invoices")
    await shop.backup.write()
    write(orders, 100, 200, producer_id=7)
    write(invoices, 50)
    write(invoices, *job_seconds, producer_id=job_id)
    if other_reader == "shipping":
        shop.commit("shipping", "orders", 2, 300)
    shop.commit("billing", "orders", 2, 700)
    if other_reader == "accounting":
        shop.commit("accounting", "invoices", 3, 800)
    deviations = await shop.restore()
    assert (shop.values("orders"), shop.values("invoices")) == ([100, 200], kept)
    assert [name for name, topics in deviations.items() if "invoices" in topics] == ([cause] if cause else [])


async def test_a_compacted_topic_is_named_and_affects_no_other(shop: Shop) -> None:
    orders = shop.backup.topic("orders")
    prices = shop.backup.topic("prices", COMPACT)
    later = shop.backup.topic("compacted-later", COMPACT)
    write(prices, -20, -10)
    await shop.backup.write()
    write(orders, 100, 600)
    write(prices, 100, 600)
    write(later, 100, 600, 700, 800)
    for offset in range(3):
        compact(prices, offset)
    compact(later, 2)
    assert await shop.restore() == {"compacted": ["prices"]}
    assert [shop.values(name) for name in ("orders", "prices", "compacted-later")] == [[100], [-20, -10], [100]]


async def test_a_job_whose_commits_were_compacted_goes_back_with_its_output(shop: Shop) -> None:
    orders, audit, shared = map(shop.backup.topic, ("orders", "audit", "shared"))
    write(orders, -10)
    shop.commit("audit", "orders", 1, -5)
    await shop.backup.write()
    write(orders, 100, 600)
    write(shared, 50)
    for offset, second in ((2, 110), (3, 610)):
        transact(7, second, audit, shared)
        shop.commit("audit", "orders", offset, second, producer_id=7)
    compact(shop.offsets, 1)
    deviations = await shop.restore()
    assert (deviations["job_falls_back"], deviations["output_repeated"]) == (["audit"], ["shared"])
    assert [shop.values(name) for name in ("orders", "audit", "shared")] == [[-10, 100], [], [50, 110]]
    assert shop.restored.offsets == {("audit", "orders"): 1}


async def test_a_transaction_that_was_open_at_the_earlier_point_is_not_split_by_a_job(shop: Shop) -> None:
    shared, receipts, repartition = map(shop.backup.topic, ("shared", "receipts", "sum-by-user-repartition"))
    for log in (shared, receipts):
        log.append_in_transaction(6, (None, b"1"))
    await shop.backup.write()
    for log in (shared, receipts):
        log.end_transaction(6, committed=True, at_ms=ms(50))
    transact(7, 100, repartition, shared)
    shop.commit("sum", "orders", 1, 100, producer_id=7)
    repartition.start = repartition.end
    assert "receipts" in (await shop.restore())["job_falls_back"]
    assert shop.values("shared") == shop.values("receipts") == []


async def test_a_source_connector_goes_back_with_its_compacted_offsets(shop: Shop) -> None:
    orders, rows = map(shop.backup.topic, ("orders", "rows"))
    offsets = shop.backup.topic("connect-offsets", COMPACT)
    write(rows, -10)
    await shop.backup.write()
    write(orders, 100)
    transact(7, 100, rows, offsets)
    transact(7, 600, rows, offsets)
    compact(offsets, 0)
    assert await shop.restore() == {"job_falls_back": ["connect-offsets", "rows"]}
    assert (shop.values("orders"), shop.values("rows")) == ([100], [-10])


async def test_a_new_query_whose_input_was_trimmed_begins_at_its_start_offsets(shop: Shop) -> None:
    orders = shop.backup.topic("orders")
    write(orders, -10)
    await shop.backup.write()
    repartition, totals = map(shop.backup.topic, ("sum-by-user-repartition", "totals"))
    shop.commit("sum", "orders", 1, 50)
    write(orders, 100)
    transact(7, 110, repartition, totals)
    shop.commit("sum", "orders", 2, 110, producer_id=7)
    repartition.start = repartition.end
    assert (await shop.restore())["job_falls_back"] == ["sum-by-user-repartition", "totals"]
    assert (shop.values("totals"), shop.restored.offsets) == ([], {("sum", "orders"): 1})


async def test_a_query_from_after_the_moment_takes_nothing_back(shop: Shop) -> None:
    payments = shop.backup.topic("payments")
    await shop.backup.write()
    transact(6, 100, payments)
    repartition = shop.backup.topic("faulty-by-user-repartition")
    transact(7, 600, repartition, payments)
    shop.commit("faulty", "orders", 1, 600, producer_id=7)
    repartition.start = repartition.end
    assert (await shop.restore())["topic_left_out"] == ["faulty-by-user-repartition"]
    assert shop.values("payments") == [100]


async def test_transactions_that_cannot_be_told_apart_go_back_alone(shop: Shop) -> None:
    orders, left, right = map(shop.backup.topic, ("orders", "left", "right"))
    shop.backup.topic(TRANSACTION_STATE, COMPACT)
    await shop.backup.write()
    write(orders, 100)
    transact(7, 499, left, epoch=0)
    transact(7, 501, right, epoch=0)
    assert await shop.restore() == {"job_falls_back": ["left", "right"]}
    assert [shop.values(name) for name in ("orders", "left", "right")] == [[100], [], []]


@pytest.mark.parametrize(("is_open", "values"), [(False, [-10, 200]), (True, [-10])], ids=["ended", "open"])
async def test_a_gap_commits_no_transaction_whose_marker_it_hides(
    shop: Shop, *, is_open: bool, values: list[int]
) -> None:
    orders = shop.backup.topic("orders")
    write(orders, -10)
    orders.append_in_transaction(7, (None, b"666"), at_ms=ms(-5))
    if not is_open:
        orders.end_transaction(7, committed=False)
    await shop.backup.write()
    orders.end_transaction(7, committed=False, at_ms=ms(100))
    orders.start = orders.end
    transact(7, 200, orders)
    assert (await shop.restore())["not_copied"] == ["orders"]
    assert shop.values("orders") == values


async def test_a_topic_that_a_point_excludes_is_not_taken_for_deleted_or_new(shop: Shop) -> None:
    write(shop.backup.topic("dropped"), -10)
    await shop.backup.write(excluded_topics=("added",))
    del shop.backup.logs["dropped"]
    write(shop.backup.topic("added"), 600)
    assert await shop.restore(excluded_topics=("dropped",)) == {"not_copied": ["dropped"]}
    assert (shop.values("dropped"), shop.values("added")) == ([-10], [])


async def test_a_log_that_has_diverged_ends_at_the_earlier_point(shop: Shop) -> None:
    orders = shop.backup.topic("orders")
    write(orders, -20, -10)
    await shop.backup.write()
    orders.batches.pop()
    orders.end -= 1
    write(orders, 600, 700)
    assert await shop.restore() == {"not_copied": ["orders"]}
    assert shop.values("orders") == [-20, -10]


@pytest.mark.parametrize(
    ("has_terminal", "flags", "refusal"),
    [
        (False, {}, None),
        (True, {}, click.exceptions.Exit),
        (True, {"yes": True}, None),
        (False, {"exact": True, "yes": True}, options.Failure),
    ],
)
def test_deviations_are_shown_and_need_consent_only_on_a_terminal(
    *,
    has_terminal: bool,
    flags: dict[str, bool],
    refusal: type[Exception] | None,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(options, "_has_terminal", lambda: has_terminal)
    monkeypatch.setattr(click, "confirm", lambda *_, **__: False)
    flags = {"exact": False, "yes": False} | flags
    accept_deviations((), **flags)
    with pytest.raises(refusal) if refusal else nullcontext():
        accept_deviations([Deviation("deleted", ("orders",))], **flags)
    assert "earlier point: orders" in capsys.readouterr().err


async def test_the_throttles_of_a_reassignment_are_no_change_of_settings(shop: Shop) -> None:
    for name in ("moved", "changed"):
        shop.backup.topic(name)
    await shop.backup.write()
    shop.backup.alter("moved", {"leader.replication.throttled.replicas": "0:1"})
    shop.backup.alter("changed", {"retention.ms": "-1"})
    assert await shop.restore() == {"settings": ["changed"]}
