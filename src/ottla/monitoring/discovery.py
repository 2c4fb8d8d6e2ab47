"""Finds the Connect workers and SQL servers of a cluster among its groups, so that no port has to be guessed.

The client id of a member is ``PROTOCOL_TYPE-HOST:PORT``, also in Kafka Connect.
"""

import re
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.client import Admin, ErrorCode, GroupListing, KafkaError, TopicPartition
from ottla.monitoring.jobs import SQL_PROTOCOL_TYPE

DISCOVERY_SECONDS: Final = 5.0
CONNECT_PROTOCOL_TYPE: Final = "connect"
CONNECT_CONFIGS: Final = "connect-configs"
QUERY_GROUP: Final = re.compile(r"_confluent-ksql-.*query_.+")
_ADDRESS: Final = re.compile(r"(?P<host>[\w.-]+|\[?[0-9a-fA-F:.]+\]?):(?P<port>[0-9]{1,5})", re.ASCII)

Address = tuple[str, int]
"""A host and a port."""


class Presence(Struct, frozen=True, kw_only=True):
    """What a cluster shows of one kind of service."""

    groups: dict[str, list[Address]] = {}
    """The groups that have running instances, each with the hosts and ports that are known."""
    is_abandoned: bool = False
    """Whether the service has stored work in the cluster, and no instance is running."""


async def find_connect(admin: Admin, groups: Sequence[GroupListing]) -> Presence:
    """Raises ``KafkaError`` and ``ConnectionError``."""
    own = [group for group in groups if group.protocol_type == CONNECT_PROTOCOL_TYPE]
    if running := await instances(admin, [group.group_id for group in own], CONNECT_PROTOCOL_TYPE):
        return Presence(groups=running)
    has_configs = await _has_records(admin, CONNECT_CONFIGS)
    # With another config topic, only the empty group tells that there have been workers.
    return Presence(is_abandoned=bool(own) if has_configs is None else has_configs)


async def find_sql(admin: Admin, groups: Sequence[GroupListing]) -> Presence:
    """Raises ``KafkaError`` and ``ConnectionError``."""
    own = [group.group_id for group in groups if group.protocol_type == SQL_PROTOCOL_TYPE]
    if running := await instances(admin, own, SQL_PROTOCOL_TYPE):
        return Presence(groups=running)
    queries = [group for group in groups if QUERY_GROUP.fullmatch(group.group_id)]
    if active := [group.group_id for group in queries if group.state not in ("Empty", "Dead")]:
        # ksqlDB's servers have no group of their own.
        return Presence(groups={active[0]: []})
    return Presence(is_abandoned=bool(queries))


async def instances(admin: Admin, group_ids: Sequence[str], protocol_type: str) -> dict[str, list[Address]]:
    """Return the addresses in those of the groups that have members. Raises ``KafkaError`` and ``ConnectionError``."""
    described = await admin.describe_groups(group_ids) if group_ids else {}
    found = {}
    for group_id, group in described.items():
        if isinstance(group, KafkaError):
            if group.code is ErrorCode.GROUP_ID_NOT_FOUND:
                continue
            raise group
        if group.members:
            names = (member.client_id.removeprefix(f"{protocol_type}-") for member in group.members)
            matches = filter(None, map(_ADDRESS.fullmatch, names))
            found[group_id] = sorted({(match["host"].strip("[]"), int(match["port"])) for match in matches})
    return found


async def _has_records(admin: Admin, name: str) -> bool | None:
    """Return True if records were written to a topic; None if there is no such topic, or the user cannot see it."""
    try:
        (topic,) = await admin.describe_topics([name])
    except KafkaError as error:
        if error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.TOPIC_AUTHORIZATION_FAILED):
            return None
        raise
    if topic.partitions[0].leader < 0:
        return True
    partition = TopicPartition(name, 0)
    end = (await admin.list_offsets({partition: "latest"}))[partition]
    return isinstance(end, KafkaError) or end.offset > 0
