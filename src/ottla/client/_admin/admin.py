"""The admin client: all administrative requests of a broker. The code for each area is loaded when it is first used.

Requests for the controller go to any broker, which forwards them, or to the controller itself if brokers do not forward
(``client/_admin/routing.ask_controller``). If only one broker can answer (the coordinator of a group or of a
transactional id, the leader of a partition), the client finds it, and follows it when it moves. Methods for many items
return a result for each, which may be an error (``T | KafkaError``); methods for one item raise the error.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self

from ottla.client._cluster.cluster import Cluster, RecoveryStrategy, TopicMetadata, topic_error
from ottla.client._config.validation import check_admin_options
from ottla.model import TopicPartition, Uuid
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._admin.cluster import (
        ClusterDescription,
        FeatureDescription,
        LogDirDescription,
        QuorumDescription,
    )
    from ottla.client._admin.configs import ConfigChange, ConfigResource, ConfigValue, ResourceKind
    from ottla.client._admin.erasure import Erasure, ErasureStatus
    from ottla.client._admin.groups import GroupDescription, GroupListing
    from ottla.client._admin.security import Acl, AclFilter, QuotaEntity, ScramCredential, ScramMechanism
    from ottla.client._admin.share_groups import ShareGroupOffset
    from ottla.client._admin.topics import CreatedTopic, ListedOffset, NewTopic, Reassignment
    from ottla.client._admin.transactions import ProducerState, TransactionDescription, TransactionListing
    from ottla.client._consumer.decode import ConsumerRecord
    from ottla.client._consumer.offset_lookup import OffsetAndMetadata
    from ottla.client._dead_letters.letters import DeadLetter
    from ottla.client._dead_letters.reader import DeadLetterCount
    from ottla.client._dead_letters.redrive import RedriveResult
    from ottla.client._history.reader import KeyPage
    from ottla.client._security.sasl import Sasl, Tls
    from ottla.wire.balancer import BalancerStatus
    from ottla.wire.tiering_status import TieringStatus

OffsetSpec = Literal["earliest", "latest", "max_timestamp", "earliest_local", "latest_tiered"] | int
"""A position in a partition; a number is a timestamp in milliseconds."""


class Admin:
    """Manages a cluster. Use it as ``async with Admin("host:port") as admin``.

    Methods for one item (``create_topic``) raise ``KafkaError``. Methods for many (``create_topics``,
    ``delete_topics``, ``alter_configs`` ...) return the error of each item, and raise only if the whole request failed.
    """

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        *,
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
        client_id: str = "ottla-admin",
    ) -> None:
        check_admin_options(locals())
        self._cluster = Cluster.of_client(locals())
        self._timeout_ms = int(request_timeout_ms)

    @classmethod
    def from_config(cls, config: Mapping[str, Any], **options: Any) -> Self:
        """Make an admin client from Kafka's configuration names, as ``Producer.from_config`` does."""
        from ottla.client._config.translation import client_arguments

        return cls(**client_arguments("admin", config, options))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close()

    async def start(self) -> None:
        """Connect. ``async with`` does this."""
        await self._cluster.__aenter__()

    async def close(self) -> None:
        """Close all connections."""
        self._cluster.close()

    # ---- topics ------------------------------------------------------------------------------------------------------

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int = -1,
        replication_factor: int = -1,
        config: Mapping[str, str] | None = None,
        validate_only: bool = False,
    ) -> "CreatedTopic":
        """Create a topic. The value -1 selects the broker's default."""
        from ottla.client._admin.routing import only
        from ottla.client._admin.topics import NewTopic

        topic = NewTopic(name, partitions, replication_factor, config or {})
        return only(await self.create_topics([topic], validate_only=validate_only), name)

    async def create_topics(
        self, topics: "Iterable[NewTopic]", *, validate_only: bool = False
    ) -> "dict[str, CreatedTopic | KafkaError]":
        """Create topics. Returns by name the topic as it was created, or the error, which is not raised.

        ``create_topic`` raises; here the caller must check each result::

            for name, result in created.items():
                if isinstance(result, KafkaError):
                    print(f"{name} was not created: {result}")
        """
        from ottla.client._admin.topics import create_topics

        return await create_topics(self._cluster, topics, validate_only=validate_only, timeout_ms=self._timeout_ms)

    async def delete_topics(self, names: Iterable[str]) -> dict[str, KafkaError | None]:
        """Delete topics. Return for each name ``None`` or the error, which is not raised."""
        from ottla.client._admin.topics import delete_topics

        return await delete_topics(self._cluster, names, timeout_ms=self._timeout_ms)

    async def list_topics(self, *, internal: bool = False) -> list[TopicMetadata]:
        """Return the topics that the user may describe, sorted by name. To test a name, use ``find_topics``."""
        await self._cluster.refresh(None)
        topics = [self._cluster.known_topic(name) for name in sorted(self._cluster.topic_names)]
        return [topic for topic in topics if topic is not None and (internal or not topic.internal)]

    async def find_topics(self, names: Iterable[str]) -> dict[str, TopicMetadata]:
        """Return those of the topics that exist, by name.

        Raises ``AuthorizationError`` for a name that the user may not describe, whether or not the topic exists.
        """
        wanted = list(dict.fromkeys(names))
        errors = await self._cluster.refresh(wanted) if wanted else {}
        for name, code in errors.items():
            if code not in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
                raise topic_error(name, code)
        topics = [self._cluster.known_topic(name) for name in wanted]
        return {topic.name: topic for topic in topics if topic is not None}

    async def describe_topics(self, names: Iterable[str]) -> list[TopicMetadata]:
        """Return these topics. Raises ``KafkaError`` for the first that does not exist."""
        wanted = list(names)
        errors = await self._cluster.refresh(wanted)
        for name, code in errors.items():
            raise topic_error(name, code)
        topics = [self._cluster.known_topic(name) for name in wanted]
        return [topic for topic in topics if topic is not None]

    async def create_partitions(
        self,
        counts: Mapping[str, int],
        *,
        assignments: Mapping[str, Sequence[Sequence[int]]] | None = None,
        validate_only: bool = False,
    ) -> dict[str, KafkaError | None]:
        """Increase the number of partitions of topics to the given totals. ``assignments`` are the replicas of the new
        partitions, by topic.
        """
        from ottla.client._admin.topics import create_partitions

        return await create_partitions(
            self._cluster, counts, assignments=assignments or {}, validate_only=validate_only
        )

    async def delete_records(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int | KafkaError]:
        """Delete the records before an offset (-1: all records). Return the first offset that remains."""
        from ottla.client._admin.topics import delete_records

        return await delete_records(self._cluster, offsets)

    async def list_offsets(
        self, specs: Mapping[TopicPartition, OffsetSpec], *, read_committed: bool = False
    ) -> "dict[TopicPartition, ListedOffset | KafkaError]":
        """Look up offsets by position or time."""
        from ottla.client._admin.topics import list_offsets

        return await list_offsets(self._cluster, specs, read_committed=read_committed)

    async def offsets(self, topic: TopicMetadata) -> dict[int, tuple[int, int]]:
        """Return for each partition the first offset, and the offset after the last record."""
        from ottla.client._admin.routing import only

        partitions = [TopicPartition(topic.name, number) for number in topic.partitions]
        starts = await self.list_offsets(dict.fromkeys(partitions, "earliest"))
        ends = await self.list_offsets(dict.fromkeys(partitions, "latest"))
        return {
            partition.partition: (only(starts, partition).offset, only(ends, partition).offset)
            for partition in partitions
        }

    async def elect_leaders(
        self, places: Iterable[TopicPartition] | None = None, *, unclean: bool = False
    ) -> dict[TopicPartition, KafkaError | None]:
        """Make the preferred replica the leader, or with ``unclean`` any replica. ``None`` selects all partitions for
        which this is not the case.
        """
        from ottla.client._admin.topics import elect_leaders

        return await elect_leaders(self._cluster, places, unclean=unclean)

    async def alter_reassignments(
        self, replicas: Mapping[TopicPartition, Sequence[int] | None]
    ) -> dict[TopicPartition, KafkaError | None]:
        """Reassign partitions to these replicas. ``None`` cancels a reassignment."""
        from ottla.client._admin.topics import alter_reassignments

        return await alter_reassignments(self._cluster, replicas)

    async def list_reassignments(
        self, places: Iterable[TopicPartition] | None = None
    ) -> "dict[TopicPartition, Reassignment]":
        """Return the partition reassignments in progress."""
        from ottla.client._admin.topics import list_reassignments

        return await list_reassignments(self._cluster, places)

    # ---- history by key ----------------------------------------------------------------------------------------------

    async def key_history(
        self,
        topic: str,
        key: bytes,
        *,
        partition: int | None = None,
        from_offset: int = 0,
        latest_only: bool = False,
        page_bytes: int = 1_048_576,
    ) -> "AsyncIterator[KeyPage]":
        """Yield the committed records of a key in pages, from all partitions or from one. Tombstones are included.

        Each partition gives at least one page, which also tells whether records may have been removed. Raises
        ``UnsupportedError`` unless the topic has ``ottla.key.index=true``, and ``IncompleteHistoryError`` if records
        are deleted between two pages.
        """
        from ottla.client._admin.key_history import key_reader

        reader = await key_reader(
            self._cluster,
            topic,
            key,
            partition=partition,
            from_offset=from_offset,
            latest_only=latest_only,
            page_bytes=page_bytes,
        )
        async for page in reader.pages():
            yield page

    async def latest_record(self, topic: str, key: bytes, *, partition: int | None = None) -> "ConsumerRecord | None":
        """Return the latest committed record of a key, which may be a tombstone; None if the key has no record.

        Raises as ``key_history`` does, and ``IncompleteHistoryError`` if the key is in several partitions.
        """
        from ottla.client._admin.key_history import only_record

        return await only_record(self.key_history(topic, key, partition=partition, latest_only=True))

    async def erase_key(self, topic: str, key: bytes, *, snapshots: bool = True) -> "list[Erasure]":
        """Erase all records of a key permanently; with ``snapshots``, also its snapshot of an ``EventStore``.

        Reads by key omit them at once, and the replicas remove them by the deadline. Needs Delete on the topic. Raises
        ``UnsupportedError`` without ``ottla.key.index=true``, or if a replica's broker cannot erase. After a timeout
        the key may be erased: repeat the call.
        """
        from ottla.client._admin.erasure import erase_key

        seconds = self._cluster.limits.request_seconds
        return await erase_key(self._cluster, topic, key, snapshots=None if snapshots else False, seconds=seconds)

    async def describe_erasures(
        self, topic: str | None = None, *, brokers: Iterable[int] | None = None
    ) -> "list[ErasureStatus]":
        """Return the replicas that have not confirmed all erasures of a topic; an empty list if all have.

        Without ``topic``, this covers all partitions of which one of ``brokers``, by default of all, has a replica.
        """
        from ottla.client._admin.erasure import describe_erasures

        return await describe_erasures(self._cluster, topic, brokers)

    # ---- configurations ----------------------------------------------------------------------------------------------

    async def describe_config(self, topic: str) -> "list[ConfigValue]":
        """Return the configuration of a topic."""
        from ottla.client._admin.configs import ConfigResource
        from ottla.client._admin.routing import only

        resource = ConfigResource("topic", topic)
        return only(await self.describe_configs([resource]), resource)

    async def describe_configs(
        self,
        resources: "Iterable[ConfigResource]",
        *,
        names: Sequence[str] | None = None,
        documentation: bool = False,
    ) -> "dict[ConfigResource, list[ConfigValue] | KafkaError]":
        """Return the configurations of resources: all values, or only those with ``names``."""
        from ottla.client._admin.configs import describe_configs

        return await describe_configs(self._cluster, resources, names=names, documentation=documentation)

    async def alter_configs(
        self,
        changes: "Mapping[ConfigResource, Mapping[str, str | ConfigChange | None]]",
        *,
        validate_only: bool = False,
    ) -> "dict[ConfigResource, KafkaError | None]":
        """Set configurations. ``None`` restores the default; names that are not given keep their value."""
        from ottla.client._admin.configs import alter_configs

        return await alter_configs(self._cluster, changes, validate_only=validate_only)

    async def list_config_resources(self, kinds: "Iterable[ResourceKind]" = ()) -> "list[ConfigResource]":
        """Return the resources that have a configuration, of these kinds or all."""
        from ottla.client._admin.configs import list_config_resources

        return await list_config_resources(self._cluster, kinds)

    # ---- groups ------------------------------------------------------------------------------------------------------

    async def list_groups(self, *, states: Sequence[str] = (), types: Sequence[str] = ()) -> "list[GroupListing]":
        """Return all groups, or those in these states (``Stable``, ``Empty`` ...) and of these types (``consumer``
        ...).
        """
        from ottla.client._admin.groups import list_groups

        return await list_groups(self._cluster, states=states, types=types)

    async def describe_groups(self, names: Iterable[str]) -> "dict[str, GroupDescription | KafkaError]":
        """Return groups of any type with their members."""
        from ottla.client._admin.groups import describe_groups

        return await describe_groups(self._cluster, names)

    async def delete_groups(self, names: Iterable[str]) -> dict[str, KafkaError | None]:
        """Delete groups that have no members."""
        from ottla.client._admin.groups import delete_groups

        return await delete_groups(self._cluster, names)

    async def delete_empty_groups(self) -> list[str]:
        """Delete all groups that have no members. Return the names of the deleted groups."""
        names = [group.group_id for group in await self.list_groups() if group.state in ("Empty", "Dead", "")]
        return [name for name, error in (await self.delete_groups(names)).items() if error is None]

    async def group_offsets(
        self, group: str, places: Iterable[TopicPartition] | None = None, *, require_stable: bool = False
    ) -> "dict[TopicPartition, OffsetAndMetadata | KafkaError]":
        """Return the committed offsets of a group, for all partitions or for these. A partition without an offset is
        left out.

        ``require_stable`` waits for open transactions that commit offsets. The result is empty for a share group,
        which has ``share_group_offsets`` instead.
        """
        from ottla.client._admin.groups import group_offsets

        return await group_offsets(self._cluster, group, places, require_stable=require_stable)

    async def alter_group_offsets(
        self,
        group: str,
        offsets: "Mapping[TopicPartition, int | OffsetAndMetadata]",
        *,
        retention_ms: int | None = None,
    ) -> dict[TopicPartition, KafkaError | None]:
        """Commit offsets for a group that has no members.

        With ``retention_ms`` they are kept so long from now, instead of the broker's ``offsets.retention.minutes``,
        and without their leader epochs.
        """
        from ottla.client._admin.groups import alter_group_offsets

        return await alter_group_offsets(self._cluster, group, offsets, retention_ms)

    async def delete_group_offsets(
        self, group: str, places: Iterable[TopicPartition]
    ) -> dict[TopicPartition, KafkaError | None]:
        """Delete a group's committed offsets for partitions of topics to which it does not subscribe."""
        from ottla.client._admin.groups import delete_group_offsets

        return await delete_group_offsets(self._cluster, group, places)

    async def share_group_offsets(
        self, group: str, partitions: Iterable[TopicPartition] | None = None
    ) -> "dict[TopicPartition, ShareGroupOffset | KafkaError]":
        """Return the start offset and the lag of a share group, for all partitions or for these. A partition without a
        start offset is left out.
        """
        from ottla.client._admin.share_groups import share_group_offsets

        return await share_group_offsets(self._cluster, group, partitions)

    async def alter_share_group_offsets(
        self, group: str, offsets: Mapping[TopicPartition, int]
    ) -> dict[TopicPartition, KafkaError | None]:
        """Set start offsets of a share group that has no members. All records from there on are delivered anew."""
        from ottla.client._admin.share_groups import alter_share_group_offsets

        return await alter_share_group_offsets(self._cluster, group, offsets)

    async def delete_share_group_offsets(self, group: str, topics: Iterable[str]) -> dict[str, KafkaError | None]:
        """Delete the state of these topics in a share group that has no members."""
        from ottla.client._admin.share_groups import delete_share_group_offsets

        return await delete_share_group_offsets(self._cluster, group, topics)

    async def share_group_in_flight(
        self, group: str, partitions: Iterable[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return how many records the members of a share group have acquired and not acknowledged. A partition is left
        out if its leader does not report the number, as with Apache Kafka."""
        from ottla.client._admin.in_flight import records_in_flight

        return await records_in_flight(self._cluster, group, partitions)

    async def share_group_dead_letter_errors(
        self, group: str, partitions: Iterable[TopicPartition]
    ) -> dict[TopicPartition, str]:
        """Return the partitions whose records wait for the dead-letter topic of a share group, each with the reason.
        Apache Kafka reports none."""
        from ottla.client._admin.in_flight import dead_letter_errors

        return await dead_letter_errors(self._cluster, group, partitions)

    async def list_dead_letters(
        self, group: str | None = None, *, topic: str | None = None, limit: int | None = 1000
    ) -> "list[DeadLetter]":
        """Return the oldest dead letters of a share group that are neither redriven nor discarded.

        With only ``topic``, return that topic's records, which a connector or a streams application may have written.
        """
        from ottla.client._dead_letters.reader import list_letters

        return await list_letters(self._cluster, group, topic, limit)

    async def count_dead_letters(self, groups: Iterable[str]) -> "dict[str, list[DeadLetterCount] | KafkaError]":
        """Return for each share group how many dead letters wait in each of its dead-letter topics."""
        from ottla.client._dead_letters.reader import count_letters

        return await count_letters(self._cluster, groups)

    async def redrive_dead_letters(
        self,
        group: str,
        ids: Iterable[str] | None = None,
        *,
        topic: str | None = None,
        to: Literal["auto", "source", "retry"] = "auto",
        before: Iterable[str] | None = None,
        dry_run: bool = False,
    ) -> "RedriveResult":
        """Send the jobs of all waiting dead letters again, or of those with these ``ids``. After an error, call again.

        ``to="source"`` sends a job to its own topic. ``"retry"`` sends it to the group's retry topic, which only
        ``ShareConsumer.run`` reads. ``"auto"`` chooses that if another group reads the job's topic, or it is compacted
        or has a key index. A topic with a key index never gets a job.
        """
        from ottla.client._dead_letters.redrive import redrive

        return await redrive(self._cluster, group, ids, topic=topic, before=before, dry_run=dry_run, to=to)

    async def discard_dead_letters(
        self,
        group: str,
        ids: Iterable[str] | None = None,
        *,
        topic: str | None = None,
        before: Iterable[str] | None = None,
        dry_run: bool = False,
    ) -> "RedriveResult":
        """Leave all waiting dead letters, or those with these ``ids``, out of later lists and redrives."""
        from ottla.client._dead_letters.redrive import discard

        return await discard(self._cluster, group, ids, topic=topic, before=before, dry_run=dry_run)

    async def remove_members(
        self, group: str, *, member_ids: Iterable[str] = (), instance_ids: Iterable[str] = (), reason: str = ""
    ) -> dict[str, KafkaError | None]:
        """Remove members from a classic group; static members by their instance id."""
        from ottla.client._admin.groups import remove_members

        why = reason or "removed by an administrator"
        return await remove_members(self._cluster, group, list(member_ids), list(instance_ids), why)

    # ---- transactions and producers ----------------------------------------------------------------------------------

    async def list_transactions(
        self,
        *,
        states: Sequence[str] = (),
        producer_ids: Sequence[int] = (),
        open_longer_than_ms: int = -1,
        pattern: str | None = None,
        all_brokers: bool = False,
    ) -> "list[TransactionListing]":
        """Return transactional ids, all or those that match.

        The result comes from the brokers that can answer. With ``all_brokers``, a broker that cannot answer raises
        ``ConnectionError`` or ``KafkaError``.
        """
        from ottla.client._admin.transactions import list_transactions

        return await list_transactions(
            self._cluster,
            states=states,
            producer_ids=producer_ids,
            duration_ms=open_longer_than_ms,
            pattern=pattern,
            all_brokers=all_brokers,
        )

    async def describe_transactions(
        self, transactional_ids: Iterable[str]
    ) -> "dict[str, TransactionDescription | KafkaError]":
        """Return the state of transactional ids and their open transactions."""
        from ottla.client._admin.transactions import describe_transactions

        return await describe_transactions(self._cluster, transactional_ids)

    async def describe_producers(
        self, places: Iterable[TopicPartition]
    ) -> "dict[TopicPartition, list[ProducerState] | KafkaError]":
        """Return the producers that have written to partitions, and their open transactions."""
        from ottla.client._admin.transactions import describe_producers

        return await describe_producers(self._cluster, places)

    async def abort_transaction(self, place: TopicPartition, start_offset: int) -> None:
        """End a hanging transaction, which its coordinator does not know. ``describe_producers`` shows its offset."""
        from ottla.client._admin.transactions import abort_transaction

        await abort_transaction(self._cluster, place, start_offset)

    async def fence_producers(self, transactional_ids: Iterable[str]) -> dict[str, tuple[int, int] | KafkaError]:
        """Fence the producers that use these ids, and abort their open transactions. Return the new producer ids and
        epochs.
        """
        from ottla.client._admin.transactions import fence_producers

        return await fence_producers(self._cluster, transactional_ids)

    # ---- the cluster -------------------------------------------------------------------------------------------------

    async def describe_cluster(self, *, fenced: bool = False) -> "ClusterDescription":
        """Return the cluster and its brokers; with ``fenced`` also brokers that do not serve requests."""
        from ottla.client._admin.cluster import describe_cluster

        return await describe_cluster(self._cluster, fenced=fenced)

    async def describe_quorum(self) -> "QuorumDescription":
        """Return the voters and observers of the metadata quorum, and how far each has read the log."""
        from ottla.client._admin.cluster import describe_quorum

        return await describe_quorum(self._cluster)

    async def add_voter(self, node_id: int, directory_id: Uuid, listeners: Mapping[str, tuple[str, int]]) -> None:
        """Make a controller a voter. ``listeners`` maps the name of each listener to its host and port."""
        from ottla.client._admin.cluster import add_voter

        await add_voter(self._cluster, node_id, directory_id, listeners)

    async def remove_voter(self, node_id: int, directory_id: Uuid) -> None:
        """Remove a controller from the voters."""
        from ottla.client._admin.cluster import remove_voter

        await remove_voter(self._cluster, node_id, directory_id)

    async def unregister_broker(self, node_id: int) -> None:
        """Remove a broker that will not come back."""
        from ottla.client._admin.cluster import unregister_broker

        await unregister_broker(self._cluster, node_id)

    async def unregister_controller(self, node_id: int) -> None:
        """Remove the registration of a controller that will not come back. This needs metadata.version 33."""
        from ottla.client._admin.cluster import unregister_controller

        await unregister_controller(self._cluster, node_id)

    async def describe_features(self) -> "dict[str, FeatureDescription]":
        """Return the levels of the cluster's features."""
        from ottla.client._admin.cluster import describe_features

        return await describe_features(self._cluster)

    async def update_features(
        self,
        levels: Mapping[str, int],
        *,
        kind: Literal["upgrade", "safe_downgrade", "unsafe_downgrade"] = "upgrade",
        validate_only: bool = False,
    ) -> dict[str, KafkaError | None]:
        """Raise features to these levels; with another ``kind``, lower them."""
        from ottla.client._admin.cluster import update_features

        return await update_features(self._cluster, levels, kind=kind, validate_only=validate_only)

    async def describe_log_dirs(
        self, *, brokers: Iterable[int] | None = None, places: Iterable[TopicPartition] | None = None
    ) -> "dict[int, list[LogDirDescription] | KafkaError]":
        """Return the log directories of brokers, with the sizes of their replicas."""
        from ottla.client._admin.cluster import describe_log_dirs

        return await describe_log_dirs(self._cluster, brokers=brokers, partitions=places)

    async def describe_tiered_storage(
        self,
        *,
        brokers: Iterable[int] | None = None,
        partitions: Iterable[TopicPartition] | None = None,
        probe: bool = False,
    ) -> "dict[int, TieringStatus | KafkaError | None]":
        """Return each broker's bucket and the tiers of the partitions that it leads; with ``probe`` it also tests the
        bucket. The result is ``None`` for a broker without a bucket, and for Apache Kafka."""
        from ottla.client._admin.tiering import describe_tiered_storage

        return await describe_tiered_storage(self._cluster, brokers=brokers, partitions=partitions, probe=probe)

    async def describe_balancer(self) -> "BalancerStatus | None":
        """Return what the continuous balancer does and why. The result is ``None`` for Apache Kafka."""
        from ottla.client._admin.balancer import describe_balancer

        return await describe_balancer(self._cluster)

    async def alter_replica_log_dirs(
        self, broker: int, paths: Mapping[TopicPartition, str]
    ) -> dict[TopicPartition, KafkaError | None]:
        """Move replicas of a broker to other log directories of the same broker."""
        from ottla.client._admin.cluster import alter_replica_log_dirs

        return await alter_replica_log_dirs(self._cluster, broker, paths)

    # ---- permissions and limits --------------------------------------------------------------------------------------

    async def create_acls(self, acls: "Iterable[Acl]") -> "dict[Acl, KafkaError | None]":
        """Create ACLs."""
        from ottla.client._admin.security import create_acls

        return await create_acls(self._cluster, acls)

    async def describe_acls(self, wanted: "AclFilter | None" = None) -> "list[Acl]":
        """Return the matching ACLs, or all."""
        from ottla.client._admin.security import AclFilter, describe_acls

        return await describe_acls(self._cluster, AclFilter() if wanted is None else wanted)

    async def delete_acls(self, filters: "Sequence[AclFilter]") -> "list[list[Acl | KafkaError] | KafkaError]":
        """Delete the matching ACLs. Return the deleted ACLs for each filter."""
        from ottla.client._admin.security import delete_acls

        return await delete_acls(self._cluster, filters)

    async def describe_quotas(
        self, components: Mapping[str, str | None] | None = None, *, strict: bool = False
    ) -> "dict[QuotaEntity, dict[str, float]]":
        """Return quotas by entity. ``components`` maps a kind (``user``, ``client-id``, ``ip``) to a name; an empty
        name means the default, ``None`` any name. ``strict`` selects entities with exactly these kinds.
        """
        from ottla.client._admin.security import describe_quotas

        return await describe_quotas(self._cluster, components or {}, strict=strict)

    async def alter_quotas(
        self, changes: "Mapping[QuotaEntity, Mapping[str, float | None]]", *, validate_only: bool = False
    ) -> "dict[QuotaEntity, KafkaError | None]":
        """Set quotas, such as ``{(("user", "alice"),): {"producer_byte_rate": 1e6}}``. ``None`` removes a quota."""
        from ottla.client._admin.security import alter_quotas

        return await alter_quotas(self._cluster, changes, validate_only=validate_only)

    async def describe_users(
        self, names: Iterable[str] | None = None
    ) -> "dict[str, list[ScramCredential] | KafkaError]":
        """Return the users with SCRAM credentials, all or these."""
        from ottla.client._admin.security import describe_users

        return await describe_users(self._cluster, names)

    async def alter_users(
        self, passwords: "Mapping[tuple[str, ScramMechanism], str | None]", *, iterations: int = 8192
    ) -> dict[str, KafkaError | None]:
        """Set passwords by user and mechanism; ``None`` removes one. Only hashes are sent, never the passwords."""
        from ottla.client._admin.security import alter_users

        return await alter_users(self._cluster, passwords, iterations=iterations)
