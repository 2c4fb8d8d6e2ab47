"""The settings of one group: defaults, overrides, bounds and refusals.

Covers: config/groups.
"""

import pytest

from ottla.config.groups.checks import check_group_settings
from ottla.config.groups.share import ShareGroupConfig
from ottla.config.groups.streams import StreamsGroupConfig
from ottla.config.key import ConfigError


def test_an_override_comes_before_the_setting_of_the_broker() -> None:
    broker = {"group.share.delivery.count.limit": "3", "group.share.record.lock.duration.ms": "20000"}
    config = ShareGroupConfig.resolve(broker, {"share.delivery.count.limit": "7"})
    assert (config.delivery_count_limit, config.lock_duration_ms, config.record_locks_max) == (7, 20_000, 2_000)


def test_a_stored_override_follows_bounds_that_have_changed() -> None:
    assert ShareGroupConfig.resolve({}, {"share.record.lock.duration.ms": "1000"}).lock_duration_ms == 15_000
    assert StreamsGroupConfig.resolve({}, {"streams.num.standby.replicas": "5"}).standby_replicas == 2


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("share.record.lock.duration.ms", "1000", "must be in the range 15000 to 60000"),
        ("streams.num.standby.replicas", "3", "must be less than or equal to 2"),
        ("errors.deadletterqueue.topic.name", "__consumer_offsets", "must not start with '__'"),
        ("share.session.timeout.ms", "5000", "must be greater than share.heartbeat.interval.ms"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(name: str, value: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        check_group_settings({"group.share.min.session.timeout.ms": "1000"}, {name: value})
