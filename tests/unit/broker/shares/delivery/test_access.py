"""ACLs and quotas in a running share session."""

import pytest

from harness.share_delivery import GROUP, work_queue
from harness.share_requests import ACCEPT
from harness.tiering import TOPIC
from ottla.client import Acl
from ottla.wire.errors import KafkaError

pytestmark = pytest.mark.slow

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


async def test_a_revoked_permission_applies_to_a_waiting_fetch_and_to_acknowledgements(tmp_path):
    async with work_queue(tmp_path, broker=AUTHORIZER) as queue:
        await queue.produce(1)
        member = await queue.member()
        await member.fetch()
        fetch = await queue.waiting(member, partitions=())
        await queue.admin.create_acls([Acl("topic", TOPIC, "User:ANONYMOUS", "write")])
        await queue.produce(1)
        for request in (fetch, member.acknowledge((0, 0, ACCEPT))):
            with pytest.raises(KafkaError, match="TOPIC_AUTHORIZATION_FAILED"):
                await request
        assert queue.metric("locked_records") == 1
        await queue.admin.create_acls([Acl("group", GROUP, "User:ANONYMOUS", "describe")])
        for call in (member.fetch, member.acknowledge):
            with pytest.raises(KafkaError, match="GROUP_AUTHORIZATION_FAILED"):
                await call()


async def test_a_client_above_its_byte_rate_acknowledges_but_acquires_nothing(tmp_path):
    async with work_queue(tmp_path, broker={"quota.window.size.seconds": "60"}) as queue:
        await queue.produce(1, 400, 1)
        first, second = await queue.member(), await queue.member()
        await second.fetch(max_records=1)
        await queue.admin.alter_quotas({(("client-id", None),): {"consumer_byte_rate": 10}})
        assert await first.fetch() == [(1, 201, 1)]
        assert first.response.throttle_time_ms > 0
        assert await second.fetch((0, 0, ACCEPT)) == []
        assert second.response.throttle_time_ms > 0
        assert queue.metric("locked_records") == 201
