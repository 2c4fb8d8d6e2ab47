"""All APIs that this broker serves: the versions of Kafka 4.4.0 and the construction of each handler.

The first request for an API imports its module and builds the handler, so that a start does not pay for unused APIs. An
API that is not listed is neither advertised nor answered. Each row also names the API's authorization rule
(``Route.rule``). The rows that a controller has too are in ``shared_table``. Share groups and streams groups
have tables of their own.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from ottla.broker.configs.config_changes import BrokerSettings
from ottla.broker.coordinators.transaction.produce_verification import ProduceVerification
from ottla.broker.handlers import share_fetch_table, share_group_table, share_state_table, streams_group_table
from ottla.broker.handlers.shared_table import SHARED_ROWS
from ottla.broker.parts import Build, Parts
from ottla.broker.server.dispatch import OPEN, Handler, Route
from ottla.wire.apis import ApiKey

if TYPE_CHECKING:
    from ottla.broker.cluster.broker_producer import BrokerProducer

OVERLAPPING = frozenset((ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT))
"""Clients send several of these without waiting for the answers, so that they share one flush. See
``Route.overlaps``."""


Routes = Mapping[int, Route]


def routes_of(parts: Parts) -> Routes:
    """Return the routes of one node. ApiVersions lists them all, so its handler is built from the finished table."""
    routes = {int(key): _route(key, partial(build, parts), rule) for key, (build, rule) in ROWS.items()}
    routes[int(ApiKey.API_VERSIONS)] = _route(ApiKey.API_VERSIONS, partial(_api_versions, parts, routes), OPEN)
    return routes


def _route(key: ApiKey, build: Callable[[], Handler], rule: str) -> Route:
    return Route.serving(key, build, rule=rule, overlaps=key in OVERLAPPING)


def _api_versions(parts: Parts, routes: Routes) -> Handler:
    from ottla.broker.handlers.api_versions import ApiVersionsHandler
    from ottla.metadata.features import SUPPORTED

    return ApiVersionsHandler(
        routes=routes,
        image=parts.image,
        supported_features={name: (levels.lowest, levels.highest) for name, levels in SUPPORTED.items()},
        kraft_version=parts.driver.kraft_version,
        identity=(parts.cluster_id, parts.config.node_id),
    )


def _produce(parts: Parts) -> Handler:
    from ottla.broker.handlers.produce import ProduceHandler

    return ProduceHandler(
        partitions=parts.partitions,
        leader_hints=parts.leader_hints,
        verification=ProduceVerification(partitions=parts.partitions, verification=parts.verification),
        schemas=parts.schemas,
        counters=parts.counters,
    )


def _broker_producer(parts: Parts, purpose: str) -> "BrokerProducer":
    """Return a producer for the broker's own writes. It has the handler and the rule of the row of Produce."""
    from ottla.broker.cluster.broker_producer import BrokerProducer, Leaders

    build, rule = ROWS[ApiKey.PRODUCE]
    others = parts.shares.parts.channel(purpose)
    leaders = Leaders(node_id=parts.config.node_id, image=parts.image, own=build(parts), others=others)
    return BrokerProducer(leaders, parts.authorization, rule=rule, client_id=purpose, clock=parts.shares.parts.clock)


def _fetch(parts: Parts) -> Handler:
    from ottla.broker.handlers.fetch import FetchHandler
    from ottla.broker.replicas.preferred_read_replica import ReadReplicas

    return FetchHandler(
        partitions=parts.partitions,
        sessions=parts.fetch_sessions,
        leader_hints=parts.leader_hints,
        read_replicas=ReadReplicas(image=parts.image, enabled=parts.config.replication.reads_in_rack),
        throttles=parts.throttles,
        bytes_max=parts.config.fetch.bytes_max,
        remote=None if parts.tiered is None else parts.tiered.fetches.read,
        counters=parts.counters,
        now_ms=parts.clock.now_ms,
    )


def _fetch_by_key(parts: Parts) -> Handler:
    from ottla.broker.handlers.fetch_by_key import FetchByKeyHandler

    return FetchByKeyHandler(
        partitions=parts.partitions, bytes_max=parts.config.fetch.bytes_max, counters=parts.counters
    )


def _erase_key(parts: Parts) -> Handler:
    from ottla.broker.handlers.erase_key import EraseKeyHandler

    return EraseKeyHandler(partitions=parts.partitions)


def _describe_erasures(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_erasures import DescribeErasuresHandler

    return DescribeErasuresHandler(partitions=parts.partitions, erasures=parts.erasures, node_id=parts.config.node_id)


def _list_offsets(parts: Parts) -> Handler:
    from ottla.broker.handlers.list_offsets import ListOffsetsHandler

    return ListOffsetsHandler(
        partitions=parts.partitions, remote=None if parts.tiered is None else parts.tiered.offsets.look_up
    )


def _offset_for_leader_epoch(parts: Parts) -> Handler:
    from ottla.broker.handlers.offset_for_leader_epoch import OffsetForLeaderEpochHandler

    return OffsetForLeaderEpochHandler(partitions=parts.partitions)


def _delete_records(parts: Parts) -> Handler:
    from ottla.broker.handlers.delete_records import DeleteRecordsHandler

    return DeleteRecordsHandler(partitions=parts.partitions, checkpoint=parts.housekeeping.checkpoint_log_starts)


def _init_producer_id(parts: Parts) -> Handler:
    from ottla.broker.handlers.init_producer_id import InitProducerIdHandler

    return InitProducerIdHandler(producer_ids=parts.producer_ids, coordinator=parts.transactions)


def _add_partitions_to_txn(parts: Parts) -> Handler:
    from ottla.broker.handlers.add_partitions_to_txn import AddPartitionsToTxnHandler

    return AddPartitionsToTxnHandler(coordinator=parts.transactions, image=parts.image)


def _add_offsets_to_txn(parts: Parts) -> Handler:
    from ottla.broker.handlers.add_offsets_to_txn import AddOffsetsToTxnHandler

    return AddOffsetsToTxnHandler(coordinator=parts.transactions, groups=parts.groups)


def _end_txn(parts: Parts) -> Handler:
    from ottla.broker.handlers.end_txn import EndTxnHandler

    return EndTxnHandler(coordinator=parts.transactions)


def _write_txn_markers(parts: Parts) -> Handler:
    from ottla.broker.handlers.write_txn_markers import WriteTxnMarkersHandler

    return WriteTxnMarkersHandler(markers=parts.markers)


def _txn_offset_commit(parts: Parts) -> Handler:
    from ottla.broker.handlers.txn_offset_commit import TxnOffsetCommitHandler

    return TxnOffsetCommitHandler(
        groups=parts.groups, partitions=parts.partitions, verification=parts.verification, image=parts.image
    )


def _describe_transactions(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_transactions import DescribeTransactionsHandler

    return DescribeTransactionsHandler(coordinator=parts.transactions)


def _list_transactions(parts: Parts) -> Handler:
    from ottla.broker.handlers.list_transactions import ListTransactionsHandler

    return ListTransactionsHandler(coordinator=parts.transactions)


def _describe_producers(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_producers import DescribeProducersHandler

    return DescribeProducersHandler(partitions=parts.partitions)


def _describe_log_dirs(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_log_dirs import DescribeLogDirsHandler

    return DescribeLogDirsHandler(
        partitions=parts.partitions,
        describe_dirs=parts.describe_dirs,
        disks=parts.describe_disks,
        futures=lambda: parts.store.future_logs.logs,
        tiering=None if parts.tiered is None else parts.tiered.status,
    )


def _find_coordinator(parts: Parts) -> Handler:
    from ottla.broker.handlers.find_coordinator import GROUP, SHARE, TRANSACTION, FindCoordinatorHandler

    return FindCoordinatorHandler(
        lookups={
            GROUP: lambda: parts.groups.topic,
            TRANSACTION: lambda: parts.transactions.topic,
            SHARE: lambda: parts.shares.coordinator,
        },
        image=parts.image,
    )


def _join_group(parts: Parts) -> Handler:
    from ottla.broker.handlers.join_group import JoinGroupHandler

    return JoinGroupHandler(coordinator=parts.groups)


def _sync_group(parts: Parts) -> Handler:
    from ottla.broker.handlers.sync_group import SyncGroupHandler

    return SyncGroupHandler(coordinator=parts.groups)


def _heartbeat(parts: Parts) -> Handler:
    from ottla.broker.handlers.heartbeat import HeartbeatHandler

    return HeartbeatHandler(coordinator=parts.groups)


def _leave_group(parts: Parts) -> Handler:
    from ottla.broker.handlers.leave_group import LeaveGroupHandler

    return LeaveGroupHandler(coordinator=parts.groups)


def _consumer_group_heartbeat(parts: Parts) -> Handler:
    from ottla.broker.handlers.consumer_group_heartbeat import ConsumerGroupHeartbeatHandler

    return ConsumerGroupHeartbeatHandler(
        coordinator=parts.groups, is_enabled=parts.has_consumer_groups, assignors=parts.config.groups.consumer_assignors
    )


def _consumer_group_describe(parts: Parts) -> Handler:
    from ottla.broker.handlers.consumer_group_describe import ConsumerGroupDescribeHandler

    return ConsumerGroupDescribeHandler(coordinator=parts.groups, is_enabled=parts.has_consumer_groups)


def _offset_commit(parts: Parts) -> Handler:
    from ottla.broker.handlers.offset_commit import OffsetCommitHandler

    return OffsetCommitHandler(coordinator=parts.groups, image=parts.image)


def _offset_fetch(parts: Parts) -> Handler:
    from ottla.broker.handlers.offset_fetch import OffsetFetchHandler

    return OffsetFetchHandler(coordinator=parts.groups, image=parts.image)


def _offset_delete(parts: Parts) -> Handler:
    from ottla.broker.handlers.offset_delete import OffsetDeleteHandler

    return OffsetDeleteHandler(coordinator=parts.groups, image=parts.image)


def _describe_groups(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_groups import DescribeGroupsHandler

    return DescribeGroupsHandler(coordinator=parts.groups)


def _list_groups(parts: Parts) -> Handler:
    from ottla.broker.handlers.list_groups import ListGroupsHandler

    return ListGroupsHandler(coordinator=parts.groups)


def _delete_groups(parts: Parts) -> Handler:
    from ottla.broker.handlers.delete_groups import DeleteGroupsHandler

    return DeleteGroupsHandler(coordinator=parts.groups, share_state=lambda: parts.share_group_state)


def _metadata(parts: Parts) -> Handler:
    from ottla.broker.handlers.metadata import MetadataHandler

    return MetadataHandler(
        node_id=parts.config.node_id,
        cluster_id=parts.cluster_id,
        image=parts.client_image,
        create_missing=parts.creator.create_missing if parts.config.topics.auto_create else None,
    )


def _describe_topic_partitions(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_topic_partitions import DescribeTopicPartitionsHandler

    return DescribeTopicPartitionsHandler(
        image=parts.client_image, partitions_max=parts.config.topics.describe_partitions_max
    )


def _describe_cluster(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_cluster import DescribeClusterHandler

    return DescribeClusterHandler(node_id=parts.config.node_id, cluster_id=parts.cluster_id, image=parts.image)


def _describe_configs(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_configs import DescribeConfigsHandler
    from ottla.config.definitions import SERVICES_USER
    from ottla.config.quotas import service_user

    static_config = parts.config.properties
    if (user := service_user(parts.config)) is not None:
        static_config = {**static_config, SERVICES_USER: user}
    return DescribeConfigsHandler(node_id=parts.config.node_id, static_config=static_config, image=parts.image)


def _describe_client_quotas(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_client_quotas import DescribeClientQuotasHandler

    return DescribeClientQuotasHandler(image=parts.image)


def _alter_configs(parts: Parts) -> Handler:
    from ottla.broker.handlers.alter_configs import AlterConfigsHandler

    return AlterConfigsHandler(broker=_broker_settings(parts), submit=parts.driver.submit)


def _incremental_alter_configs(parts: Parts) -> Handler:
    from ottla.broker.handlers.incremental_alter_configs import IncrementalAlterConfigsHandler

    return IncrementalAlterConfigsHandler(broker=_broker_settings(parts), submit=parts.driver.submit)


def _alter_replica_log_dirs(parts: Parts) -> Handler:
    from ottla.broker.handlers.alter_replica_log_dirs import AlterReplicaLogDirsHandler

    return AlterReplicaLogDirsHandler(alter=parts.moves.alter)


def _broker_settings(parts: Parts) -> BrokerSettings:
    return BrokerSettings(
        node_id=parts.config.node_id,
        static_config=parts.config.properties,
        image=parts.image,
        check_listeners=parts.check_listeners,
    )


def _list_config_resources(parts: Parts) -> Handler:
    from ottla.broker.handlers.list_config_resources import ListConfigResourcesHandler

    return ListConfigResourcesHandler(image=parts.image)


def _describe_quorum(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_quorum import DescribeQuorumHandler

    return DescribeQuorumHandler(raft=parts.driver.raft, image=parts.image)


def _add_raft_voter(parts: Parts) -> Handler:
    from ottla.broker.handlers.add_raft_voter import AddRaftVoterHandler

    return AddRaftVoterHandler(driver=parts.driver, cluster_id=parts.cluster_id)


def _remove_raft_voter(parts: Parts) -> Handler:
    from ottla.broker.handlers.remove_raft_voter import RemoveRaftVoterHandler

    return RemoveRaftVoterHandler(driver=parts.driver, cluster_id=parts.cluster_id)


def _describe_user_scram_credentials(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_user_scram_credentials import DescribeUserScramCredentialsHandler

    return DescribeUserScramCredentialsHandler(image=parts.image)


def _describe_delegation_token(parts: Parts) -> Handler:
    from ottla.broker.handlers.describe_delegation_token import DescribeDelegationTokenHandler
    from ottla.metadata.security.delegation_tokens import TokenSettings

    return DescribeDelegationTokenHandler(settings=TokenSettings.read(parts.config.properties), image=parts.image)


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    **SHARED_ROWS,
    **share_fetch_table.rows(_broker_producer),
    **share_group_table.ROWS,
    **share_state_table.ROWS,
    **streams_group_table.ROWS,
    ApiKey.PRODUCE: (_produce, "records.produce"),
    ApiKey.FETCH: (_fetch, "records.fetch"),
    ApiKey.FETCH_BY_KEY: (_fetch_by_key, "records.fetch_by_key"),
    ApiKey.ERASE_KEY: (_erase_key, "records.erase_key"),
    ApiKey.DESCRIBE_ERASURES: (_describe_erasures, "records.describe_erasures"),
    ApiKey.LIST_OFFSETS: (_list_offsets, "records.list_offsets"),
    ApiKey.METADATA: (_metadata, "topics.metadata"),
    ApiKey.OFFSET_COMMIT: (_offset_commit, "offsets.commit"),
    ApiKey.OFFSET_FETCH: (_offset_fetch, "offsets.fetch"),
    ApiKey.FIND_COORDINATOR: (_find_coordinator, "groups.find_coordinator"),
    ApiKey.JOIN_GROUP: (_join_group, "groups.join"),
    ApiKey.HEARTBEAT: (_heartbeat, "groups.read"),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: (_consumer_group_heartbeat, "groups.consumer_heartbeat"),
    ApiKey.CONSUMER_GROUP_DESCRIBE: (_consumer_group_describe, "groups.consumer_describe"),
    ApiKey.LEAVE_GROUP: (_leave_group, "groups.read"),
    ApiKey.SYNC_GROUP: (_sync_group, "groups.read"),
    ApiKey.DESCRIBE_GROUPS: (_describe_groups, "groups.describe"),
    ApiKey.LIST_GROUPS: (_list_groups, "groups.list_all"),
    ApiKey.DELETE_RECORDS: (_delete_records, "records.delete"),
    ApiKey.INIT_PRODUCER_ID: (_init_producer_id, "transactions.init_producer_id"),
    ApiKey.ADD_PARTITIONS_TO_TXN: (_add_partitions_to_txn, "transactions.add_partitions"),
    ApiKey.ADD_OFFSETS_TO_TXN: (_add_offsets_to_txn, "transactions.add_offsets"),
    ApiKey.END_TXN: (_end_txn, "transactions.end"),
    ApiKey.WRITE_TXN_MARKERS: (_write_txn_markers, "transactions.write_markers"),
    ApiKey.TXN_OFFSET_COMMIT: (_txn_offset_commit, "offsets.commit_in_transaction"),
    ApiKey.DESCRIBE_TRANSACTIONS: (_describe_transactions, "transactions.describe"),
    ApiKey.LIST_TRANSACTIONS: (_list_transactions, "transactions.list_all"),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: (_offset_for_leader_epoch, "records.offset_for_leader_epoch"),
    ApiKey.DESCRIBE_CONFIGS: (_describe_configs, "configs.describe"),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: (_describe_user_scram_credentials, "cluster.describe"),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: (_describe_delegation_token, "users.describe_tokens"),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: (_describe_client_quotas, "cluster.describe_client_quotas"),
    ApiKey.ALTER_CONFIGS: (_alter_configs, "configs.alter"),
    ApiKey.DESCRIBE_LOG_DIRS: (_describe_log_dirs, "cluster.describe"),
    ApiKey.ALTER_REPLICA_LOG_DIRS: (_alter_replica_log_dirs, "cluster.alter_replica_log_dirs"),
    ApiKey.DELETE_GROUPS: (_delete_groups, "groups.delete"),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: (_incremental_alter_configs, "configs.alter"),
    ApiKey.OFFSET_DELETE: (_offset_delete, "offsets.delete"),
    ApiKey.DESCRIBE_QUORUM: (_describe_quorum, "cluster.describe"),
    ApiKey.DESCRIBE_CLUSTER: (_describe_cluster, "cluster.describe_brokers"),
    ApiKey.ADD_RAFT_VOTER: (_add_raft_voter, "cluster.alter"),
    ApiKey.REMOVE_RAFT_VOTER: (_remove_raft_voter, "cluster.alter"),
    ApiKey.DESCRIBE_PRODUCERS: (_describe_producers, "records.describe_producers"),
    ApiKey.LIST_CONFIG_RESOURCES: (_list_config_resources, "cluster.describe_configs"),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: (_describe_topic_partitions, "topics.describe_partitions"),
}
