"""Which records a backup has missed, and when the health checks expect its next restore point."""

import pytest

from ottla.backup.create.missed import last_copied, missed_records
from ottla.backup.layout import PartitionState, Point, TopicState
from ottla.model.backup_status import BackupStatus, MissedRecords, decode_statuses
from ottla.monitoring.observers.backups import HOUR_MS, job_status

EARLIER = MissedRecords(count=100, first_ms=1, last_ms=2, last="earlier")


def topic(log_id: int, start: int, end: int, *, name: str = "t", topic_id: str = "id") -> TopicState:
    state = PartitionState(log_id=log_id, start_offset=start, cut_offset=end, end_offset=end)
    return TopicState(
        name=name, topic_id=topic_id, replication_factor=1, configs={}, inherited_configs={}, partitions=(state,)
    )


@pytest.mark.parametrize(
    ("now", "count"),
    [
        pytest.param(topic(0, 15, 20), 0, id="deleted-after-the-copy"),
        pytest.param(topic(1, 10, 20), 0, id="copied-again"),
        pytest.param(topic(1, 15, 20), 5, id="overtaken"),
        pytest.param(topic(1, 3, 20, topic_id="other"), 3, id="recreated"),
        pytest.param(topic(1, 4, 20, name="new"), 4, id="new"),
        pytest.param(topic(1, 4, 20, name="denied"), 0, id="readable-only-now"),
        pytest.param(topic(1, 4, 20, name="app-repartition"), 0, id="repartition"),
        pytest.param(topic(1, 4, 20, name="app-join-subscription-response-topic"), 0, id="foreign-key-join"),
        pytest.param(topic(1, 4, 20, name="app-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic"), 0, id="unnamed"),
    ],
)
def test_the_gap_between_two_points_is_added_to_the_total(now: TopicState, count: int) -> None:
    previous = Point(moment_ms=5, topics=(topic(0, 0, 10),), denied_topics=("denied",), missed=EARLIER)
    missed = missed_records(previous, [now], 9)
    assert missed is not None
    assert (missed.count, missed.first_ms, missed.last_ms) == (100 + count, 1, 9 if count else 2)


def test_a_gap_is_counted_across_the_points_in_which_its_topic_was_denied() -> None:
    point = Point(moment_ms=1, topics=(topic(0, 0, 10),))
    for moment_ms in (2, 3):
        point = Point(moment_ms=moment_ms, topics=(), denied_topics=("t",), last_copied=last_copied(point, ["t"]))
    assert missed_records(point, [topic(1, 15, 20)], 9) == MissedRecords(
        count=5, first_ms=9, last_ms=9, last="offsets 10 to 14 of t-0"
    )


def test_the_first_point_has_missed_nothing() -> None:
    assert missed_records(None, [topic(0, 15, 20)], 9) is None


@pytest.mark.parametrize(
    ("spacing_hours", "age_hours", "is_old"), [(1, 25, False), (1, 27, True), (168, 169, False), (168, 171, True)]
)
def test_single_runs_are_due_daily_or_as_rarely_as_before(spacing_hours: int, age_hours: int, is_old: bool) -> None:
    status = BackupStatus(moment_ms=1000 * HOUR_MS, previous_ms=(1000 - spacing_hours) * HOUR_MS)
    job = job_status("url", status, (1000 + age_hours) * HOUR_MS)
    assert (bool(job.warnings), job.stall) == (is_old, None)


def test_the_status_of_an_earlier_release_is_read_and_a_foreign_record_is_not() -> None:
    values = {b"url": b'{"moment_ms":7}', b"other": b"text", b"\xff": b'{"moment_ms":7}'}
    assert decode_statuses(values) == {"url": BackupStatus(moment_ms=7)}
