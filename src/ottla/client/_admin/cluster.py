"""Administration of the cluster itself: brokers, quorum, features, log directories."""

from collections.abc import Iterable, Mapping
from typing import Final, Literal

from msgspec import Struct, json

from ottla import __version__
from ottla.client._admin.routing import TIMEOUT_MS, ask_broker, ask_controller, ask_every_broker, by_topic, outcome
from ottla.client._cluster.cluster import Cluster
from ottla.client._errors import error_of, raise_for
from ottla.model import TopicPartition, Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.disk_status import DISKS_TAG, BrokerDisks, DiskStatus
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.add_raft_voter_request import AddRaftVoterRequest, Listener
from ottla.wire.messages.alter_replica_log_dirs_request import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from ottla.wire.messages.api_versions_request import ApiVersionsRequest
from ottla.wire.messages.api_versions_response import ApiVersionsResponse
from ottla.wire.messages.describe_cluster_request import DescribeClusterRequest
from ottla.wire.messages.describe_cluster_response import DescribeClusterResponse
from ottla.wire.messages.describe_log_dirs_request import DescribableLogDirTopic, DescribeLogDirsRequest
from ottla.wire.messages.describe_quorum_request import DescribeQuorumRequest, PartitionData, TopicData
from ottla.wire.messages.describe_quorum_response import DescribeQuorumResponse, ReplicaState
from ottla.wire.messages.remove_raft_voter_request import RemoveRaftVoterRequest
from ottla.wire.messages.unregister_broker_request import UnregisterBrokerRequest
from ottla.wire.messages.unregister_controller_request import UnregisterControllerRequest
from ottla.wire.messages.update_features_request import FeatureUpdateKey, UpdateFeaturesRequest
from ottla.wire.messages.update_features_response import UpdateFeaturesResponse

UPGRADES: Final = {"upgrade": 1, "safe_downgrade": 2, "unsafe_downgrade": 3}
FENCED_VERSION: Final = 2


class BrokerDescription(Struct, frozen=True, kw_only=True):
    """A broker of the cluster."""

    node_id: int
    host: str
    port: int
    rack: str | None
    fenced: bool


class ClusterDescription(Struct, frozen=True, kw_only=True):
    """The cluster. ``controller`` is the broker that clients should treat as the controller."""

    cluster_id: str
    controller: int
    brokers: tuple[BrokerDescription, ...]


class QuorumReplica(Struct, frozen=True, kw_only=True):
    """A voter or observer of the quorum. Times are in milliseconds, -1 if not known. ``listeners`` maps the name of
    each listener of a voter to its host and port; it is empty before Kafka 3.9."""

    node_id: int
    directory_id: Uuid
    log_end_offset: int
    last_fetch_at: int
    last_caught_up_at: int
    listeners: Mapping[str, tuple[str, int]] = {}

    def __hash__(self) -> int:
        return hash((self.node_id, self.directory_id))


class QuorumDescription(Struct, frozen=True, kw_only=True):
    """The Raft quorum of the cluster's metadata."""

    leader: int
    leader_epoch: int
    high_watermark: int
    voters: tuple[QuorumReplica, ...]
    observers: tuple[QuorumReplica, ...]


class FeatureDescription(Struct, frozen=True, kw_only=True):
    """A feature: the cluster's level (0: off), and the levels that the answering broker supports."""

    level: int
    lowest: int
    highest: int


class ReplicaSize(Struct, frozen=True, kw_only=True):
    """The size of a replica in a log directory, in bytes. ``future`` is True while the replica is being moved there."""

    size: int
    offset_lag: int
    future: bool


class LogDirDescription(Struct, frozen=True, kw_only=True):
    """A log directory of a broker. Sizes are in bytes, -1 if not known. ``error`` is set if the directory has
    failed. ``disk`` has the reserve of its disk and the time left, and ``metadata_disk`` the same for the broker's
    separate metadata directory. ``offline_replicas`` are those of the broker whose logs it could not open or create.
    Apache Kafka reports none of the three.
    """

    path: str
    error: KafkaError | None
    total_bytes: int
    usable_bytes: int
    replicas: Mapping[TopicPartition, ReplicaSize]
    disk: DiskStatus | None = None
    metadata_disk: DiskStatus | None = None
    offline_replicas: frozenset[TopicPartition] = frozenset()


async def describe_cluster(cluster: Cluster, *, fenced: bool) -> ClusterDescription:
    def request(version: int) -> DescribeClusterRequest:
        if version >= FENCED_VERSION:
            return DescribeClusterRequest(include_fenced_brokers=fenced)
        return DescribeClusterRequest()

    try:
        response: DescribeClusterResponse = await cluster.ask_any(ApiKey.DESCRIBE_CLUSTER, request)
    except KafkaError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return await _described_by_metadata(cluster)
    raise_for(response.error_code, response.error_message, "the cluster")
    brokers = [
        BrokerDescription(
            node_id=broker.broker_id, host=broker.host, port=broker.port, rack=broker.rack, fenced=broker.is_fenced
        )
        for broker in response.brokers
    ]
    return ClusterDescription(
        cluster_id=response.cluster_id,
        controller=response.controller_id,
        brokers=tuple(sorted(brokers, key=lambda broker: broker.node_id)),
    )


async def _described_by_metadata(cluster: Cluster) -> ClusterDescription:
    """Describe the cluster by its metadata: brokers before Kafka 2.8 have no request for this."""
    await cluster.refresh(())
    return ClusterDescription(
        cluster_id=cluster.cluster_id or "",
        controller=cluster.controller_id,
        brokers=tuple(
            BrokerDescription(
                node_id=broker.node_id, host=broker.host, port=broker.port, rack=broker.rack, fenced=False
            )
            for broker in sorted(cluster.brokers.values(), key=lambda broker: broker.node_id)
        ),
    )


async def describe_quorum(cluster: Cluster) -> QuorumDescription:
    topic = TopicData(topic_name="__cluster_metadata", partitions=[PartitionData(partition_index=0)])
    response: DescribeQuorumResponse = await cluster.ask_any(
        ApiKey.DESCRIBE_QUORUM, DescribeQuorumRequest(topics=[topic])
    )
    raise_for(response.error_code, response.error_message, "the quorum")
    partition = response.topics[0].partitions[0]
    raise_for(partition.error_code, partition.error_message, "the quorum")
    listeners = {
        node.node_id: {listener.name: (listener.host, listener.port) for listener in node.listeners}
        for node in response.nodes
    }
    return QuorumDescription(
        leader=partition.leader_id,
        leader_epoch=partition.leader_epoch,
        high_watermark=partition.high_watermark,
        voters=tuple(_replica(state, listeners.get(state.replica_id, {})) for state in partition.current_voters),
        observers=tuple(_replica(state, {}) for state in partition.observers),
    )


async def add_voter(
    cluster: Cluster, node_id: int, directory_id: Uuid, listeners: Mapping[str, tuple[str, int]]
) -> None:
    request = AddRaftVoterRequest(
        cluster_id=cluster.cluster_id,
        timeout_ms=TIMEOUT_MS,
        voter_id=node_id,
        voter_directory_id=directory_id,
        listeners=[Listener(name=name, host=host, port=port) for name, (host, port) in listeners.items()],
    )
    response = await cluster.ask_any(ApiKey.ADD_RAFT_VOTER, request)
    raise_for(response.error_code, response.error_message, f"voter {node_id}")


async def remove_voter(cluster: Cluster, node_id: int, directory_id: Uuid) -> None:
    request = RemoveRaftVoterRequest(cluster_id=cluster.cluster_id, voter_id=node_id, voter_directory_id=directory_id)
    response = await cluster.ask_any(ApiKey.REMOVE_RAFT_VOTER, request)
    raise_for(response.error_code, response.error_message, f"voter {node_id}")


async def unregister_broker(cluster: Cluster, node_id: int) -> None:
    response = await ask_controller(cluster, ApiKey.UNREGISTER_BROKER, UnregisterBrokerRequest(broker_id=node_id))
    raise_for(response.error_code, response.error_message, f"broker {node_id}")


async def unregister_controller(cluster: Cluster, node_id: int) -> None:
    request = UnregisterControllerRequest(controller_id=node_id)
    response = await ask_controller(cluster, ApiKey.UNREGISTER_CONTROLLER, request)
    raise_for(response.error_code, response.error_message, f"controller {node_id}")


async def describe_features(cluster: Cluster) -> dict[str, FeatureDescription]:
    request = ApiVersionsRequest(client_software_name="ottla", client_software_version=__version__)
    response: ApiVersionsResponse = await cluster.ask_any(ApiKey.API_VERSIONS, request)
    raise_for(response.error_code, None, "features")
    levels = {feature.name: feature.max_version_level for feature in response.finalized_features}
    return {
        feature.name: FeatureDescription(
            level=levels.get(feature.name, 0), lowest=feature.min_version, highest=feature.max_version
        )
        for feature in sorted(response.supported_features, key=lambda feature: feature.name)
    }


async def update_features(
    cluster: Cluster,
    levels: Mapping[str, int],
    *,
    kind: Literal["upgrade", "safe_downgrade", "unsafe_downgrade"],
    validate_only: bool,
) -> dict[str, KafkaError | None]:
    def request(version: int) -> UpdateFeaturesRequest:
        if version < 1:
            raise error_of(ErrorCode.UNSUPPORTED_VERSION, "the broker does not validate features without changing them")
        updates = [
            FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=UPGRADES[kind])
            for name, level in levels.items()
        ]
        return UpdateFeaturesRequest(timeout_ms=TIMEOUT_MS, feature_updates=updates, validate_only=validate_only)

    response: UpdateFeaturesResponse = await ask_controller(cluster, ApiKey.UPDATE_FEATURES, request)
    if response.results:
        return {
            result.feature: outcome(result.error_code, result.error_message, f"feature {result.feature}", None)
            for result in response.results
        }
    # From version 2 on, there is one result for all features.
    return dict.fromkeys(levels, outcome(response.error_code, response.error_message, "features", None))


async def describe_log_dirs(
    cluster: Cluster, *, brokers: Iterable[int] | None, partitions: Iterable[TopicPartition] | None
) -> dict[int, list[LogDirDescription] | KafkaError]:
    topics = (
        None
        if partitions is None
        else [DescribableLogDirTopic(topic=name, partitions=numbers) for name, numbers in by_topic(partitions).items()]
    )
    request = DescribeLogDirsRequest(topics=topics, unknown_tagged_fields=((DISKS_TAG, b""),))
    answers = await ask_every_broker(cluster, ApiKey.DESCRIBE_LOG_DIRS, request, brokers)
    found: dict[int, list[LogDirDescription] | KafkaError] = {}
    for node_id, answer in answers.items():
        if isinstance(answer, ConnectionError):
            found[node_id] = error_of(ErrorCode.NETWORK_EXCEPTION, str(answer))
            continue
        reported = dict(answer.unknown_tagged_fields).get(DISKS_TAG)
        disks = BrokerDisks(logs=[]) if reported is None else json.decode(reported, type=BrokerDisks)
        directories = [
            LogDirDescription(
                path=result.log_dir,
                error=outcome(result.error_code, None, f"log directory {result.log_dir}", None),
                total_bytes=result.total_bytes,
                usable_bytes=result.usable_bytes,
                replicas={
                    TopicPartition(topic.name, part.partition_index): ReplicaSize(
                        size=part.partition_size, offset_lag=part.offset_lag, future=part.is_future_key
                    )
                    for topic in result.topics
                    for part in topic.partitions
                },
                disk=next((disk for disk in disks.logs if disk.path == result.log_dir), None),
                metadata_disk=disks.metadata,
                offline_replicas=frozenset(TopicPartition(*replica) for replica in disks.offline),
            )
            for result in answer.results
        ]
        found[node_id] = outcome(answer.error_code, None, f"log directories of broker {node_id}", directories)
    return found


async def alter_replica_log_dirs(
    cluster: Cluster, node_id: int, paths: Mapping[TopicPartition, str]
) -> dict[TopicPartition, KafkaError | None]:
    directories = [
        AlterReplicaLogDir(
            path=path,
            topics=[
                AlterReplicaLogDirTopic(name=name, partitions=numbers)
                for name, numbers in by_topic(partition for partition in paths if paths[partition] == path).items()
            ],
        )
        for path in sorted(set(paths.values()))
    ]
    await cluster.refresh(())
    request = AlterReplicaLogDirsRequest(dirs=directories)
    response = await ask_broker(cluster, node_id, ApiKey.ALTER_REPLICA_LOG_DIRS, request)
    return {
        (partition := TopicPartition(topic.topic_name, result.partition_index)): outcome(
            result.error_code, None, f"log directory of {partition}", None
        )
        for topic in response.results
        for result in topic.partitions
    }


def _replica(state: ReplicaState, listeners: Mapping[str, tuple[str, int]]) -> QuorumReplica:
    return QuorumReplica(
        node_id=state.replica_id,
        directory_id=state.replica_directory_id,
        log_end_offset=state.log_end_offset,
        last_fetch_at=state.last_fetch_timestamp,
        last_caught_up_at=state.last_caught_up_timestamp,
        listeners=listeners,
    )
