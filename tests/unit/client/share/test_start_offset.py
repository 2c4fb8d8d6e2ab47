"""With the default reset, a group starts where its partitions ended when they were assigned."""

import pytest

from harness.processes import wait_until
from harness.work_queues import WorkQueue, values
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.slow


def test_records_written_between_the_assignment_and_the_first_read_are_delivered(kafka: KafkaBroker) -> None:
    queue = WorkQueue(kafka.bootstrap_servers, range(3), partitions=3)
    with queue.blocking_consumer(group_config={}) as consumer:
        wait_until(lambda: queue.lag() == 0, seconds=30, what="the start offsets")
        queue.send(range(3, 9))
        records = [record for _ in range(6) for record in consumer.get_many(1, seconds=60)]
    assert values(records) == list(range(3, 9))
