"""The names that a dead-letter topic may have."""

import pytest
from msgspec.structs import replace

from ottla.config.groups.share import ShareGroupConfig
from ottla.shares.delivery.dead_letters import check_topic
from ottla.wire.errors import KafkaError


@pytest.mark.parametrize(("name", "prefix"), [("__consumer_offsets", ""), ("payments", "dlq.")])
def test_a_group_cannot_make_the_broker_write_to_any_topic(name, prefix):
    group = replace(ShareGroupConfig.resolve({}, {}), dead_letter_topic_prefix=prefix, dead_letter_auto_create=True)
    check_topic(replace(group, dead_letter_topic="dlq.payments"), None)
    with pytest.raises(KafkaError, match="its name"):
        check_topic(replace(group, dead_letter_topic=name), None)
