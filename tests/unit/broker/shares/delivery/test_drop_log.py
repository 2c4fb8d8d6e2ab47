"""The log of given-up records is bounded, and loses no count."""

import pytest

from ottla.broker.shares.delivery.drop_log import LINES_MAX, DropLog
from ottla.model import TopicPartition
from ottla.shares.delivery.ledger import Undeliverable


async def test_a_flood_gets_one_short_line_for_each_partition(caplog: pytest.LogCaptureFixture) -> None:
    drop_log = DropLog()
    for offset in range(0, 4000, 2):
        drop_log.add("g", TopicPartition("jobs", 0), [Undeliverable(offset, offset + 1, 1, is_rejected=True)])
    for number in range(1, 3 * LINES_MAX):
        drop_log.add("g", TopicPartition("jobs", number), [Undeliverable(7, 10, 5, is_rejected=False)])
    assert len(caplog.messages) == 1
    drop_log.close()
    assert len(caplog.messages) == 3 * LINES_MAX + 1
    assert "998,1000 and some of 1002-3998" in caplog.messages[1]
    assert "count=1999" in caplog.messages[1]
    assert "offsets=7-9" in caplog.messages[2]
