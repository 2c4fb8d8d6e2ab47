"""The cluster as a whole: brokers, the metadata quorum, log directories, features, versions of the APIs."""

import asyncio
from collections.abc import Sequence
from typing import Final, Protocol

from msgspec.structs import replace

from ottla.client import Admin, ErrorCode, KafkaError, parse_bootstrap
from ottla.client._internal import Cluster
from ottla.operations.rows import ApiRow, BrokerRow, ClusterInfo, FeatureRow, LogDirRow, Quorum, QuorumReplica
from ottla.wire.apis import ApiKey

ANSWER_SECONDS: Final = 5.0
"""How long to wait for the quorum's leader, or for the cluster id at one address."""


class Addresses(Protocol):
    """Connects to single addresses of a cluster."""

    @property
    def bootstrap(self) -> str: ...

    def at(self, address: str, /) -> "Addresses": ...

    def cluster(self) -> Cluster: ...


async def cluster_info(admin: Admin) -> ClusterInfo:
    """As ``describe_cluster``, with the leader of the metadata quorum as the controller; -1 if it cannot be found.

    Under KRaft a broker names any live broker as the controller, since all of them forward requests to the real one.
    """
    info = await describe_cluster(admin)
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            leader = (await admin.describe_quorum()).leader
    except (TimeoutError, KafkaError) as error:
        if isinstance(error, KafkaError) and error.code is ErrorCode.UNSUPPORTED_VERSION:
            return info  # With ZooKeeper, brokers name the real controller.
        leader = -1
    brokers = [replace(broker, controller=broker.node_id == leader) for broker in info.brokers]
    return replace(info, controller=leader, brokers=brokers)


async def describe_cluster(admin: Admin) -> ClusterInfo:
    """Return the brokers with their numbers of leaders and replicas, and the numbers of unhealthy partitions.

    A broker is ``behind`` with the replicas that are not in sync.
    """
    topics = await admin.list_topics(internal=True)
    led: dict[int, int] = {}
    held: dict[int, int] = {}
    behind: dict[int, int] = {}
    partitions = [partition for topic in topics for partition in topic.partitions.values()]
    for metadata in partitions:
        led[metadata.leader] = led.get(metadata.leader, 0) + 1
        for node_id in metadata.replicas:
            held[node_id] = held.get(node_id, 0) + 1
            behind[node_id] = behind.get(node_id, 0) + (node_id not in metadata.isr)
    cluster = await admin.describe_cluster(fenced=True)
    rows = [
        BrokerRow(
            node_id=broker.node_id,
            host=broker.host,
            port=broker.port,
            rack=broker.rack,
            controller=broker.node_id == cluster.controller,
            fenced=broker.fenced,
            leaders=led.get(broker.node_id, 0),
            replicas=held.get(broker.node_id, 0),
            behind=behind.get(broker.node_id, 0),
        )
        for broker in sorted(cluster.brokers, key=lambda broker: broker.node_id)
    ]
    return ClusterInfo(
        cluster_id=cluster.cluster_id,
        controller=cluster.controller,
        brokers=rows,
        topics=len(topics),
        partitions=len(partitions),
        under_replicated=sum(len(partition.isr) < len(partition.replicas) for partition in partitions),
        offline=sum(partition.leader < 0 for partition in partitions),
    )


async def cluster_ids(connection: Addresses, brokers: Sequence[BrokerRow]) -> dict[str, str]:
    """Return the cluster id at each bootstrap address and at each broker's address, as far as they answer."""

    async def cluster_id_at(address: str) -> str | None:
        try:
            async with asyncio.timeout(ANSWER_SECONDS), connection.at(address).cluster() as cluster:
                return cluster.cluster_id
        except OSError, KafkaError:
            return None

    pairs = [*parse_bootstrap(connection.bootstrap), *((broker.host, broker.port) for broker in brokers)]
    addresses = sorted({f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in pairs})
    found = await asyncio.gather(*map(cluster_id_at, addresses))
    return {address: cluster_id for address, cluster_id in zip(addresses, found, strict=True) if cluster_id}


async def describe_quorum(admin: Admin) -> Quorum:
    """Return the voters and observers of the metadata log, with the lag of each."""
    quorum = await admin.describe_quorum()
    states = [("leader" if voter.node_id == quorum.leader else "voter", voter) for voter in quorum.voters]
    states += [("observer", observer) for observer in quorum.observers]
    end = max((replica.log_end_offset for _, replica in states), default=0)
    replicas = [
        QuorumReplica(
            node_id=replica.node_id,
            role=role,
            log_end_offset=replica.log_end_offset,
            lag=max(0, end - max(replica.log_end_offset, 0)),
            last_fetch_ms=replica.last_fetch_at if replica.last_fetch_at > 0 else None,
            last_caught_up_ms=replica.last_caught_up_at if replica.last_caught_up_at > 0 else None,
            directory_id=str(replica.directory_id),
        )
        for role, replica in states
    ]
    return Quorum(
        leader=quorum.leader, leader_epoch=quorum.leader_epoch, high_watermark=quorum.high_watermark, replicas=replicas
    )


async def log_directories(admin: Admin, brokers: tuple[int, ...] = ()) -> tuple[list[LogDirRow], dict[int, KafkaError]]:
    """Return all log directories of all brokers, or of some ``brokers``, and the errors of the other brokers."""
    rows, errors = [], {}
    for node_id, directories in (await admin.describe_log_dirs(brokers=brokers or None)).items():
        if isinstance(directories, KafkaError):
            errors[node_id] = directories
            continue
        for directory in directories:
            sizes = sorted(
                ((replica.size, str(partition)) for partition, replica in directory.replicas.items()), reverse=True
            )
            row = LogDirRow(
                broker=node_id,
                directory=directory.path,
                error=None if directory.error is None else str(directory.error),
                topics=len({partition.topic for partition in directory.replicas}),
                partitions=len(sizes),
                size=sum(size for size, _ in sizes),
                total_bytes=directory.total_bytes if directory.total_bytes >= 0 else None,
                usable_bytes=directory.usable_bytes if directory.usable_bytes >= 0 else None,
                largest=[name for _, name in sizes[:3]],
            )
            rows.append(row)
    return rows, errors


async def features(admin: Admin) -> list[FeatureRow]:
    """Return the features with the finalised level of the cluster and the levels that the broker supports."""
    return [
        FeatureRow(feature=name, finalized=feature.level, min_supported=feature.lowest, max_supported=feature.highest)
        for name, feature in sorted((await admin.describe_features()).items())
    ]


async def api_versions(cluster: Cluster) -> list[ApiRow]:
    """Return the APIs of a broker, with the version that this client uses of each."""
    from ottla import __version__
    from ottla.wire.apis import API_SPECS
    from ottla.wire.messages.api_versions_request import ApiVersionsRequest

    request = ApiVersionsRequest(client_software_name="ottla", client_software_version=__version__)
    answer = await cluster.ask_any(ApiKey.API_VERSIONS, request)
    rows = []
    for versions in sorted(answer.api_keys, key=lambda api: api.api_key):
        spec = API_SPECS.get(ApiKey(versions.api_key)) if versions.api_key in set(ApiKey) else None
        used = None if spec is None else min(versions.max_version, spec.latest_stable)
        spoken = spec is not None and used is not None and used >= max(spec.lowest, versions.min_version)
        rows.append(
            ApiRow(
                api=f"unknown {versions.api_key}" if spec is None else spec.name,
                key=versions.api_key,
                min_version=versions.min_version,
                max_version=versions.max_version,
                used=used if spoken else None,
            )
        )
    return rows
