"""The wait of a share group without members follows from the snapshot alone."""

import pytest

from ottla.client._internal import ClusterSnapshot, GroupSnapshot, Position
from ottla.model import TopicPartition
from ottla.model.delays import retry_topic
from ottla.monitoring.jobs import STALL_SECONDS
from ottla.monitoring.observers.share_groups import wait_without_members

JOBS, RETRIES = TopicPartition("jobs", 0), TopicPartition(retry_topic("workers", "jobs"), 0)
NOW_MS = 1_000_000


@pytest.mark.parametrize(
    ("partition", "backlog", "timestamps", "seconds"),
    [
        pytest.param(JOBS, 5, [NOW_MS - 7_000], 7, id="a job"),
        pytest.param(JOBS, 5, [], STALL_SECONDS, id="a topic that the user may not read"),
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
