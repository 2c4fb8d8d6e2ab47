"""Reads what a restore point has besides records, and names what the source does not reveal."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from ottla.backup.create.source import TryAgain, is_denied
from ottla.backup.layout import Acl, GroupOffset, Quota
from ottla.client import Admin, ConfigResource, ConfigValue
from ottla.client._internal import Cluster, is_retriable
from ottla.config.definitions import broker_key, topic_key
from ottla.config.key import ConfigKey, is_default_value
from ottla.model.decommissioned import KEY_PREFIX
from ottla.operations.findings import shown_names
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.describe_acls_request import DescribeAclsRequest
from ottla.wire.messages.describe_acls_response import DescribeAclsResponse
from ottla.wire.messages.list_groups_request import ListGroupsRequest

DELETE_RETENTION_MS: Final = 86_400_000
TOPICS_PER_REQUEST: Final = 200
_ANY: Final = 1


class TopicSettings(Struct, frozen=True, kw_only=True):
    configs: Mapping[str, str] = {}
    inherited_configs: Mapping[str, str] = {}
    is_compacted: bool = False
    delete_retention_ms: int = DELETE_RETENTION_MS
    retention: str = ""
    """A key that is equal for topics with the same retention settings, which can share chunks."""
    is_denied: bool = False


class ClusterSettings(Struct, frozen=True, kw_only=True):
    acls: tuple[Acl, ...]
    quotas: tuple[Quota, ...]
    configs: Mapping[str, str]
    broker_configs: Mapping[int, Mapping[str, str | None]]
    features: Mapping[str, int]
    group_configs: Mapping[str, Mapping[str, str]]


async def read_topic_settings(admin: Admin, names: Iterable[str]) -> dict[str, TopicSettings]:
    """Return the settings of those topics that exist."""
    resources = [ConfigResource("topic", name) for name in names]
    found = {}
    # In parts, because the descriptions of a topic are much larger than what is kept of them.
    for first in range(0, len(resources), TOPICS_PER_REQUEST):
        for resource, values in (await admin.describe_configs(resources[first : first + TOPICS_PER_REQUEST])).items():
            if not isinstance(values, KafkaError):
                found[resource.name] = _topic_settings(values)
            elif is_denied(values):
                found[resource.name] = TopicSettings(is_denied=True)
            elif values.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise values
    return found


async def read_cluster_settings(
    admin: Admin, cluster: Cluster, node_ids: Iterable[int], omissions: list[str]
) -> ClusterSettings:
    """Return the ACLs, quotas, features, and the settings of groups and of some brokers.

    Append to ``omissions`` what is missing.
    """
    acls = await _optional(_acls(cluster), "ACLs", "Describe", omissions)
    quotas = await _optional(admin.describe_quotas(), "Quotas", "DescribeConfigs", omissions)
    configs = await _optional(_defaults(admin, omissions), "The brokers' settings", "DescribeConfigs", omissions)
    brokers = None
    if configs is not None:
        brokers = await _optional(_brokers(admin, node_ids), "Settings of single brokers", "DescribeConfigs", omissions)
    features = await admin.describe_features()
    # An empty list means all users. Apache Kafka never answers a request that it denies if the list is null.
    users = await _optional(admin.describe_users([]), "SCRAM users, if there are any,", "Describe", omissions)
    if users:
        # All of them: after a disaster there is no other list.
        omissions.append(f"SCRAM credentials cannot be read. Create these users again: {', '.join(sorted(users))}.")
    resources = await _other_config_resources(admin)
    if subscriptions := [resource.name for resource in resources if resource.kind == "client_metrics"]:
        omissions.append(f"These client metrics subscriptions are not copied: {some_names(subscriptions)}.")
    groups = [resource for resource in resources if resource.kind == "group"]
    return ClusterSettings(
        acls=acls or (),
        quotas=tuple(Quota(entity=dict(entity), values=values) for entity, values in (quotas or {}).items()),
        configs=configs or {},
        broker_configs=brokers or {},
        features={name: feature.level for name, feature in features.items()},
        group_configs=await _group_configs(admin, groups, omissions),
    )


async def read_group_offsets(admin: Admin, cluster: Cluster, omissions: list[str]) -> tuple[GroupOffset, ...]:
    """Return the committed offsets as the coordinators report them, for a source that hides ``__consumer_offsets``."""
    found = []
    denied = []
    for group in await _group_ids(cluster):
        try:
            offsets = await admin.group_offsets(group)
        except KafkaError as error:
            if not is_denied(error):
                raise
            denied.append(group)
            continue
        for (topic, index), committed in offsets.items():
            if isinstance(committed, KafkaError):
                raise TryAgain(f"the offsets of group {group}: {committed}")
            metadata = committed.metadata or ""
            found.append(
                GroupOffset(group=group, topic=topic, partition=index, offset=committed.offset, metadata=metadata)
            )
    if denied:
        omissions.append(f"The offsets of these groups are missing, for lack of Describe: {some_names(denied)}.")
    return tuple(found)


def some_names(names: Iterable[str]) -> str:
    """Return the first names in order, and the number of the others."""
    return shown_names(sorted(names))


async def _group_ids(cluster: Cluster) -> list[str]:
    """Return the groups that can commit offsets. The admin client would skip a broker that does not answer."""
    found: set[str] = set()
    for node_id in list(cluster.brokers):
        peer = await cluster.peer(node_id)
        response = await peer.request(ApiKey.LIST_GROUPS, ListGroupsRequest())
        if response.error_code:
            raise TryAgain(f"the groups of broker {node_id}: {ErrorCode.of(response.error_code).name}")
        found.update(group.group_id for group in response.groups if group.protocol_type != "share")
    return sorted(found)


def _topic_settings(values: Sequence[ConfigValue]) -> TopicSettings:
    effective = {value.name: value.value for value in values if value.value is not None}
    own = {value.name: value.value for value in values if value.source_name == "topic" and value.value is not None}
    inherited = _beyond_defaults((value for value in values if value.name not in own), topic_key)
    policy = effective.get("cleanup.policy", "delete")
    return TopicSettings(
        configs=own,
        inherited_configs={name: text for name, text in inherited.items() if text is not None},
        is_compacted="compact" in policy,
        delete_retention_ms=int(effective.get("delete.retention.ms", DELETE_RETENTION_MS)),
        retention=f"{effective.get('retention.ms')},{effective.get('retention.bytes')}" if "delete" in policy else "",
    )


def _beyond_defaults(
    values: Iterable[ConfigValue], find_key: Callable[[str], ConfigKey | None]
) -> dict[str, str | None]:
    """Return the values that were set, or that differ from Ottla's defaults. A secret is None.

    What a source calls a default can come from a key in other units, or be the default of another release or product.
    """
    found = {}
    for value in values:
        key = find_key(value.name)
        differs = key is not None and value.value is not None and not is_default_value(key, value.value)
        if differs or (not value.is_default and (value.value is not None or value.sensitive)):
            found[value.name] = value.value
    return found


async def _optional[T](call: Awaitable[T], subject: str, permission: str, omissions: list[str]) -> T | None:
    try:
        return await call
    except KafkaError as error:
        if is_retriable(error):
            raise
        if is_denied(error):
            omissions.append(f"{subject} are missing: the user lacks {permission} on the cluster.")
        else:
            omissions.append(f"{subject} are missing: the brokers refuse the request for them ({error.code.name}).")
    return None


async def _acls(cluster: Cluster) -> tuple[Acl, ...]:
    request = DescribeAclsRequest(
        resource_type_filter=_ANY,
        resource_name_filter=None,
        pattern_type_filter=_ANY,
        principal_filter=None,
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    response: DescribeAclsResponse = await cluster.ask_any(ApiKey.DESCRIBE_ACLS, request)
    if response.error_code not in (ErrorCode.NONE, ErrorCode.SECURITY_DISABLED):
        raise KafkaError(ErrorCode.of(response.error_code), response.error_message)
    return tuple(
        Acl(
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
            pattern_type=resource.pattern_type,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission_type=acl.permission_type,
        )
        for resource in response.resources
        for acl in resource.acls
    )


async def _defaults(admin: Admin, omissions: list[str]) -> dict[str, str]:
    resource = ConfigResource("broker", "")
    values = (await admin.describe_configs([resource]))[resource]
    if isinstance(values, KafkaError):
        raise values
    # The settings that name decommissioned nodes have no value, and mean nothing to a restored cluster.
    dynamic = [value for value in values if value.source_name == "brokers" and not value.name.startswith(KEY_PREFIX)]
    if hidden := [value.name for value in dynamic if value.value is None]:
        omissions.append(f"The brokers do not reveal these dynamic settings: {some_names(hidden)}.")
    return {value.name: value.value for value in dynamic if value.value is not None}


async def _brokers(admin: Admin, node_ids: Iterable[int]) -> dict[int, dict[str, str | None]]:
    found = {}
    resources = [ConfigResource("broker", str(node_id)) for node_id in sorted(node_ids)]
    for resource, values in (await admin.describe_configs(resources)).items():
        if isinstance(values, KafkaError):
            raise values
        found[int(resource.name)] = _beyond_defaults(values, broker_key)
    return found


async def _other_config_resources(admin: Admin) -> Sequence[ConfigResource]:
    try:
        return await admin.list_config_resources(("group", "client_metrics"))
    except KafkaError as error:
        if is_retriable(error):
            raise
        # Brokers before Apache Kafka 4.1 cannot list them. A missing permission is named for the dynamic settings.
        return []


async def _group_configs(
    admin: Admin, groups: Sequence[ConfigResource], omissions: list[str]
) -> dict[str, dict[str, str]]:
    found = {}
    denied = []
    for group, values in (await admin.describe_configs(groups)).items():
        if not isinstance(values, KafkaError):
            own = [value for value in values if value.source_name == "group"]
            found[group.name] = {value.name: value.value for value in own if value.value is not None}
        elif is_denied(values):
            denied.append(group.name)
        else:
            raise values
    if denied:
        omissions.append(
            f"The settings of these groups are missing, for lack of DescribeConfigs: {some_names(denied)}."
        )
    return found
