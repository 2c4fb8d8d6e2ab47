"""Commands ask for a group's type first. That must need no more permissions than its offsets do."""

import pytest

from ottla.client import Admin, Consumer, Producer, TopicPartition
from ottla.operations.groups import positions
from ottla.testing import KafkaBroker


@pytest.mark.slow
async def test_offsets_are_found_while_a_member_reads_a_hidden_topic() -> None:
    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as broker:
        visible = TopicPartition(broker.topic(), 0)
        hidden = broker.topic()
        alice = broker.user("alice")
        broker.allow("alice", "read", "group:billing", f"topic:{visible.topic}")
        async with Admin.from_config(broker.client_config) as admin:
            await admin.alter_group_offsets("billing", {visible: 0})
        async with Producer.from_config(broker.client_config) as producer:
            await producer.send(hidden, b"bill")
        member = {"group.id": "billing", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        async with Consumer.from_config(broker.client_config | member, topics=[hidden]) as consumer:
            await anext(aiter(consumer))
            async with Admin.from_config(alice) as restricted:
                assert await positions(restricted, "billing") == {visible: 0}
