"""The wait of a share group or an application without members follows from the snapshot alone."""

from math import inf

import pytest

from ottla.client._internal import ClusterSnapshot, GroupSnapshot, Position
from ottla.model import TopicPartition
from ottla.model.delays import retry_topic
from ottla.monitoring.job_rules import judge_jobs
from ottla.monitoring.kinds import APPLICATIONS
from ottla.monitoring.observers.applications import status_of
from ottla.monitoring.observers.share_groups import wait_without_members

JOBS, RETRIES = TopicPartition("jobs", 0), TopicPartition(retry_topic("workers", "jobs"), 0)
NOW_MS = 1_000_000


@pytest.mark.parametrize(
    ("partition", "backlog", "timestamps", "seconds"),
    [
        pytest.param(JOBS, 5, [NOW_MS - 7_000], 7, id="a job"),
        pytest.param(JOBS, 5, [], inf, id="a topic that the user may not read"),
        pytest.param(JOBS, 0, [], None, id="no backlog"),
        pytest.param(JOBS, 1, [None], None, id="a transaction marker"),
        pytest.param(RETRIES, 5, [0], None, id="a stored retry"),
    ],
)
def test_the_wait_is_the_age_of_the_oldest_job(
    partition: TopicPartition, backlog: int, timestamps: list[int | None], seconds: float | None
) -> None:
    group = GroupSnapshot(type="share", members=0, offsets={partition: 3}, backlog={partition: backlog})
    snapshot = ClusterSnapshot(
        brokers={},
        topics=(),
        end_offsets={partition: 3 + backlog},
        groups={"workers": group},
        timestamps={Position(partition, 3): timestamp for timestamp in timestamps},
    )
    wait = wait_without_members(snapshot, "workers", NOW_MS)
    assert (wait and wait.seconds) == seconds


def test_a_stopped_application_with_unreadable_input_is_stalled_for_any_threshold() -> None:
    group = GroupSnapshot(type="classic", members=0, offsets={JOBS: 3})
    snapshot = ClusterSnapshot(brokers={}, topics=(), end_offsets={JOBS: 5}, groups={"app": group})
    [row] = judge_jobs(APPLICATIONS, [status_of("app", snapshot, None, [], NOW_MS)], stall_seconds=3600)
    assert "app is stalled, for an unknown time: no instance is running" in row.finding


def test_a_first_record_of_a_partition_does_not_exceed_a_long_threshold() -> None:
    group = GroupSnapshot(type="classic", members=0, offsets={JOBS: 3})
    ends = {JOBS: 3, TopicPartition("jobs", 1): 1}
    status = status_of(
        "app", ClusterSnapshot(brokers={}, topics=(), end_offsets=ends, groups={"app": group}), None, [], NOW_MS
    )
    for seconds, is_healthy in ((60, False), (3600, True)):
        assert [row.healthy for row in judge_jobs(APPLICATIONS, [status], stall_seconds=seconds)] == [is_healthy]
