"""Rules for the APIs of streams groups."""

from typing import Any

from ottla.broker.authorization.access import Access, group, topic
from ottla.broker.authorization.responses import Handle, refuse
from ottla.broker.authorization.rules.groups import describe_with_topics
from ottla.groups.streams.requests import topic_names
from ottla.security.acls.model import Operation
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.wire.messages.streams_group_describe_response import DescribedGroup
from ottla.wire.messages.streams_group_heartbeat_request import StreamsGroupHeartbeatRequest


def heartbeat(access: Access, request: StreamsGroupHeartbeatRequest, handle: Handle) -> Any:
    """Read on the group and Describe on every topic of the topology. Missing internal topics need Create."""

    def may_create(name: str) -> bool:
        return access.check_either(Operation.CREATE, Operation.CREATE, topic(name)) is None

    denial = access.check(Operation.READ, group(request.group_id))
    for name in topic_names(request.topology.subtopologies if request.topology else ()):
        denial = denial or access.check(Operation.DESCRIBE, topic(name))
    return handle(request, may_create) if denial is None else refuse(request, denial)


def describe(access: Access, request: StreamsGroupDescribeRequest, handle: Handle) -> Any:
    """Describe on each group, and on every topic of its topology."""

    def topics_of(found: DescribedGroup) -> list[str]:
        return topic_names(found.topology.subtopologies or ()) if found.topology else []

    return describe_with_topics(access, request, handle, DescribedGroup, topics_of)
