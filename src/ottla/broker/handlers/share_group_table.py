"""The APIs for the membership and the administration of share groups. These rows are part of ``table``."""

from collections.abc import Mapping
from functools import partial

from ottla.broker.parts import Build, Parts
from ottla.broker.server.dispatch import Handler
from ottla.wire.apis import ApiKey


def _share_group_heartbeat(parts: Parts) -> Handler:
    from ottla.broker.handlers.share_group_heartbeat import ShareGroupHeartbeatHandler

    return ShareGroupHeartbeatHandler(
        coordinator=parts.groups, state=parts.share_group_state, is_enabled=parts.has_share_groups
    )


def _share_group_describe(parts: Parts) -> Handler:
    from ottla.broker.handlers.share_group_describe import ShareGroupDescribeHandler

    return ShareGroupDescribeHandler(coordinator=parts.groups, is_enabled=parts.has_share_groups)


def _describe_share_group_offsets(parts: Parts) -> Handler:
    from ottla.broker.coordinators.group.end_offsets import EndOffsets
    from ottla.broker.handlers.describe_share_group_offsets import DescribeShareGroupOffsetsHandler
    from ottla.broker.shares.in_flight import describe_in_flight

    brokers = parts.shares.parts.channel("share-lag")
    return DescribeShareGroupOffsetsHandler(
        coordinator=parts.groups,
        state=parts.share_group_state,
        end_offsets=EndOffsets(node_id=parts.config.node_id, partitions=parts.partitions, brokers=brokers),
        in_flight=partial(describe_in_flight, parts.shares),
        image=parts.image,
        is_enabled=parts.has_share_groups,
    )


def _alter_share_group_offsets(parts: Parts) -> Handler:
    from ottla.broker.handlers.alter_share_group_offsets import AlterShareGroupOffsetsHandler

    return AlterShareGroupOffsetsHandler(
        state=parts.share_group_state, image=parts.image, is_enabled=parts.has_share_groups
    )


def _delete_share_group_offsets(parts: Parts) -> Handler:
    from ottla.broker.handlers.delete_share_group_offsets import DeleteShareGroupOffsetsHandler

    return DeleteShareGroupOffsetsHandler(
        state=parts.share_group_state, image=parts.image, is_enabled=parts.has_share_groups
    )


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    ApiKey.SHARE_GROUP_HEARTBEAT: (_share_group_heartbeat, "groups.consumer_heartbeat"),
    ApiKey.SHARE_GROUP_DESCRIBE: (_share_group_describe, "share_groups.describe"),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: (_describe_share_group_offsets, "share_groups.describe_offsets"),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: (_alter_share_group_offsets, "share_groups.alter_offsets"),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: (_delete_share_group_offsets, "share_groups.delete_offsets"),
}
