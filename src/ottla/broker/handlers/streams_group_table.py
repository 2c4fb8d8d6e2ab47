"""The APIs of streams groups. These rows are part of ``table``."""

from collections.abc import Mapping
from functools import partial

from ottla.broker.parts import Build, Parts
from ottla.broker.server.dispatch import Handler
from ottla.wire.apis import ApiKey


def _heartbeat(parts: Parts) -> Handler:
    from ottla.broker.coordinators.streams.internal_topics import InternalTopics
    from ottla.broker.handlers.streams_group_heartbeat import StreamsGroupHeartbeatHandler

    internal_topics = InternalTopics(
        create_topics=parts.creator.create_topics, clock=parts.clock, supervisor=parts.shares.parts.supervisor
    )
    return StreamsGroupHeartbeatHandler(
        coordinator=parts.groups, internal_topics=internal_topics, is_enabled=partial(_is_enabled, parts)
    )


def _describe(parts: Parts) -> Handler:
    from ottla.broker.handlers.streams_group_describe import StreamsGroupDescribeHandler

    return StreamsGroupDescribeHandler(coordinator=parts.groups, is_enabled=partial(_is_enabled, parts))


def _update_description(_parts: Parts) -> Handler:
    from ottla.broker.handlers.streams_group_topology_description_update import (
        StreamsGroupTopologyDescriptionUpdateHandler,
    )

    return StreamsGroupTopologyDescriptionUpdateHandler()


def _is_enabled(parts: Parts) -> bool:
    is_finalized = parts.image().features.get("streams.version", 0) > 0
    return is_finalized and "streams" in parts.config.groups.rebalance_protocols


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    ApiKey.STREAMS_GROUP_HEARTBEAT: (_heartbeat, "streams_groups.heartbeat"),
    ApiKey.STREAMS_GROUP_DESCRIBE: (_describe, "streams_groups.describe"),
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: (_update_description, "groups.read"),
}
