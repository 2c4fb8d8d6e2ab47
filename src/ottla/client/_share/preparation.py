"""What a share consumer does before it joins: it checks the cluster, and applies the group's settings.

The first fetch from a partition fixes where the group starts, so ``share.auto.offset.reset`` must be in place by then.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from ottla.client._admin.configs import NUMBERS, ConfigResource, alter_configs, describe_configs
from ottla.client._admin.routing import ask_every_broker, only
from ottla.client._admin.share_groups import share_group_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import Retries
from ottla.client._errors import AuthorizationError, RetriableError, error_of
from ottla.client._share.jobs import Limits
from ottla.client._share.membership import NO_SHARE_GROUPS
from ottla.client._share.requests import RENEW_VERSION, ShareSettings
from ottla.settings.values import normalized
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.describe_configs_request import DescribeConfigsRequest, DescribeConfigsResource

OFFSET_RESET: Final = "share.auto.offset.reset"
DELIVERY_LIMIT: Final = "share.delivery.count.limit"
ISOLATION: Final = "share.isolation.level"
ADVICE_SECONDS: Final = 10.0
"""How long the start may wait for requests that it can do without."""


def require_support(cluster: Cluster, *, record_limit: bool) -> None:
    """Raise ``UnsupportedError`` if a connected broker lacks what the consumer needs."""
    for peer in cluster.connected_peers():
        if not peer.speaks(ApiKey.SHARE_FETCH):
            raise error_of(ErrorCode.UNSUPPORTED_VERSION, NO_SHARE_GROUPS)
        if record_limit and peer.version_of(ApiKey.SHARE_FETCH) < RENEW_VERSION:
            message = "acquire_mode='record_limit' and run() need Apache Kafka 4.2 or newer"
            raise error_of(ErrorCode.UNSUPPORTED_VERSION, message)


async def configure_group(cluster: Cluster, settings: ShareSettings, config: Mapping[str, str | int | bool]) -> None:
    """Give the group these settings unless it has them, and wait until the brokers know them. Raises ``KafkaError``."""
    resource = ConfigResource("group", settings.group_id)
    wanted = {name: value.strip() if isinstance(value, str) else normalized(value) for name, value in config.items()}
    tries = Retries(cluster, settings.api_seconds, initial=0.02)
    altered = False
    while not tries.over:
        with suppress(ConnectionError):
            if await _brokers_have(cluster, settings.group_id, wanted, exactly=not altered):
                return
            if not altered:
                error = (await alter_configs(cluster, {resource: wanted}, validate_only=False))[resource]
                if isinstance(error, AuthorizationError):
                    needs = f"this client's user needs AlterConfigs on Group:{settings.group_id}"
                    raise error_of(error.code, f"group_config: not authorized; {needs}")
                if error is not None and not error.retriable:
                    raise error_of(error.code, f"group_config: {error.message}")
                altered = error is None
        await tries.pause()
    raise error_of(ErrorCode.REQUEST_TIMED_OUT, "group_config was not applied within default_api_timeout_ms")


async def _brokers_have(cluster: Cluster, group_id: str, wanted: Mapping[str, str], *, exactly: bool) -> bool:
    """Return True if all reachable brokers report these values. Unless ``exactly``, they may differ in case."""
    resource = DescribeConfigsResource(
        resource_type=NUMBERS["group"], resource_name=group_id, configuration_keys=list(wanted)
    )
    answers = await ask_every_broker(cluster, ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest(resources=[resource]))
    reported = [
        {entry.name: entry.value for entry in answer.results[0].configs}
        for answer in answers.values()
        if not isinstance(answer, ConnectionError)
    ]
    form = str if exactly else normalized
    return bool(reported) and all(
        form(values.get(name)) == form(value) for values in reported for name, value in wanted.items()
    )


async def skip_aborted_jobs(cluster: Cluster, settings: ShareSettings) -> None:
    """Make a group without an isolation level ``read_committed``, if this user may change its settings.

    Raises ``ConnectionError``, ``TimeoutError`` and ``RetriableError``.
    """
    try:
        if not await _is_set(cluster, settings.group_id, ISOLATION):
            await configure_group(cluster, settings, {ISOLATION: "read_committed"})
    except ConnectionError, TimeoutError, RetriableError:
        raise
    except KafkaError as error:
        logger.info("share group %s: cannot make sure that %s is set: %s", settings.group_id, ISOLATION, error)


async def _is_set(cluster: Cluster, group_id: str, name: str) -> bool:
    resource = ConfigResource("group", group_id)
    described = await describe_configs(cluster, [resource], names=[name], documentation=False)
    return any(value.source_name == "group" for value in only(described, resource))


async def read_limits(cluster: Cluster, settings: ShareSettings, *, known: Limits) -> Limits:
    """Return the limits that follow from the group's delivery limit; ``known`` if that cannot be read."""
    resource = ConfigResource("group", settings.group_id)
    try:
        async with asyncio.timeout(ADVICE_SECONDS):
            described = await describe_configs(cluster, [resource], names=[DELIVERY_LIMIT], documentation=False)
        values = only(described, resource)
    except (TimeoutError, ConnectionError, KafkaError) as error:
        logger.debug("share group %s: cannot read its delivery limit: %s", settings.group_id, error)
        return known
    for value in values:
        if value.name == DELIVERY_LIMIT and value.value is not None:
            limit = int(value.value)
            return Limits(attempts=limit, deliveries=limit, is_explicit=value.source_name == "group")
    return known


async def warn_of_default_start(cluster: Cluster, settings: ShareSettings) -> None:
    """Log a warning if the group is about to skip a topic's records only because that is the default."""
    try:
        async with asyncio.timeout(ADVICE_SECONDS):
            with suppress(AuthorizationError):
                if await _is_set(cluster, settings.group_id, OFFSET_RESET):
                    return
            started = {partition.topic for partition in await share_group_offsets(cluster, settings.group_id, None)}
    except (TimeoutError, ConnectionError, KafkaError) as error:
        logger.debug("share group %s: cannot tell where it starts: %s", settings.group_id, error)
        return
    for topic in settings.topics:
        if topic not in started:
            logger.warning(
                "share group %(group)s is new to topic %(topic)s, and by default skips all records written before its "
                "assignment. To choose, create groups with group_config={'share.auto.offset.reset': 'earliest'} or "
                "'latest'. To get the skipped records, stop the members and run: "
                "ottla group seek %(group)s --topic %(topic)s --to start",
                {"group": settings.group_id, "topic": topic},
            )
