"""The topics, groups, quotas and ACLs of a manifest on any Kafka cluster."""

import asyncio
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final, Literal

from msgspec.structs import replace

from ottla.cli.manifest import access, difference
from ottla.cli.manifest.changes import Change, Findings, Phase
from ottla.cli.manifest.difference import QuotaUpdate, TopicUpdate
from ottla.cli.manifest.model import Manifest, QuotaEntity, Settings, Topic
from ottla.client import Admin, ConfigResource, ErrorCode, KafkaError, TopicMetadata
from ottla.model.counts import count_text
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.model.internal_topics import application_stem
from ottla.operations import acls
from ottla.operations.changes.backlogs import backlog_warnings
from ottla.operations.changes.deletions import companion_topics, delete_topics
from ottla.operations.changes.losses import preview_losses
from ottla.operations.changes.partitions import preview_new_partitions
from ottla.operations.configs import alter_config, configured
from ottla.operations.errors import OperationError, raise_first
from ottla.operations.findings import shown_names

VISIBILITY_BACKOFF_SECONDS: Final = (0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 1.0, 2.0)


class Brokers:
    """Plans and makes the changes of one manifest. Methods raise ``KafkaError``."""

    def __init__(self, admin: Admin, declared: Manifest, principal: str | None) -> None:
        """``principal`` is the user of ``admin``, if that is known."""
        self._admin = admin
        self._declared = declared
        self._principal = principal
        self._types: dict[str, str] = {}
        self._metadata: dict[str, TopicMetadata] = {}

    @property
    def topic_names(self) -> Collection[str]:
        """The topics that the cluster had at the time of the plan."""
        return self._metadata.keys()

    async def export(self, findings: Findings) -> Manifest:
        await self._list_topics()
        topics = await self._topics(name for name in self._metadata if not difference.is_internal(name))
        # Their names are only a convention, so one of them may be an ordinary topic.
        if state := [name for name in self._metadata if name[0] != "_" and application_stem(name)]:
            findings.warnings.append(f"left out as the state of streams applications: {shown_names(state)}")
        for name, topic in topics.items():
            config = {key: value for key, value in topic.config.items() if key not in THROTTLED_REPLICAS}
            topics[name] = replace(topic, config=config)
        groups = await self._settings("group", await self._configured_groups(findings))
        cluster_acls = await self._acls()
        return Manifest(
            topics=topics,
            groups={name: settings for name, settings in groups.items() if settings},
            acls=() if cluster_acls is None else tuple(sorted(cluster_acls.acls)),
            quotas=await self._quotas(),
        )

    async def plan(self, findings: Findings) -> list[Change[Any]]:
        """Return the changes without the deletions of topics, after the brokers have validated them."""
        await self._fit_replicas(findings)
        changes = []
        for change in await self._difference(findings):
            try:
                changes.append(replace(change, losses=change.losses + await self._preview(change)))
            except (KafkaError, OperationError) as error:
                if isinstance(error, ConnectionError):
                    raise
                findings.problems.append(f"{change.kind} {change.name}: {error}")
        return changes

    async def plan_deletions(self, in_use: Collection[str]) -> list[Change[None]]:
        """Return the deletions of topics. ``in_use`` has those of the queries and connectors that stay."""
        changes = []
        for name in difference.unwanted_topics(self._declared, self._metadata, in_use):
            losses = [f"All its records are deleted: {await self._extent(self._metadata[name])}."]
            losses += [warning for _, warning in await backlog_warnings(self._admin, [name])]
            losses += [f"{other} is deleted too." for other in await companion_topics(self._admin, [name])]
            changes.append(
                Change(
                    phase=Phase.OLD_TOPICS, action="delete", kind="topic", name=name, request=None, losses=tuple(losses)
                )
            )
        return changes

    async def make(self, changes: Sequence[Change[Any]]) -> None:
        """Make one change, or in one request all changes of ACLs in one phase."""
        first = changes[0]
        if first.kind == "acl":
            send = acls.delete_acls if first.action == "delete" else acls.create_acls
            await send(self._admin, [change.request for change in changes])
        elif first.phase is Phase.OLD_TOPICS:
            raise_first(await delete_topics(self._admin, [first.name]))
        else:
            await self._send(first, validate_only=False)

    async def wait_until_visible(self, made: Collection[Change[Any]]) -> None:
        """Wait, for a few seconds at most, until a plan would not repeat these changes: brokers learn of them later."""
        names = set(map(str, made))
        deleted = {change.name for change in made if change.phase is Phase.OLD_TOPICS}
        for backoff_seconds in VISIBILITY_BACKOFF_SECONDS:
            try:
                repeated = names.intersection(map(str, await self._difference(Findings())))
                if not repeated and deleted.isdisjoint(self._metadata):
                    return
            except KafkaError as error:
                if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    return  # The changes are made, and may have taken the permission to see them.
            await asyncio.sleep(backoff_seconds)

    async def _difference(self, findings: Findings) -> list[Change[Any]]:
        declared = self._declared
        await self._list_topics()
        topics = await self._topics(name for name in declared.topics if name in self._metadata)
        changes: list[Change[Any]] = [*difference.topic_changes(declared, topics, self._types, findings)]
        listed = await self._configured_groups(findings) if declared.owns.get("groups") else []
        owned = [name for name in listed if declared.is_owner("groups", name)]
        groups = await self._settings("group", {*declared.groups, *owned})
        changes += difference.group_changes(declared, groups, self._types, findings)
        if declared.has("quotas"):
            changes += difference.quota_changes(declared, await self._quotas())
        if declared.has("acls"):
            if (cluster_acls := await self._acls()) is not None:
                changes += access.acl_changes(declared, cluster_acls, self._principal, findings)
            elif declared.acls:
                findings.warnings.append(
                    "the ACLs are not applied: the cluster has no authorizer, and allows everything"
                )
        return changes

    async def _fit_replicas(self, findings: Findings) -> None:
        """Let the manifest of a production cluster run on a single broker. A stopped broker counts too."""
        topics = self._declared.topics
        replicated = {name: topic for name, topic in topics.items() if (topic.replicas or 1) > 1}
        if replicated and len((await self._admin.describe_cluster(fenced=True)).brokers) == 1:
            findings.warnings.append("the cluster has one broker, so every topic has one replica")
            fitted = {name: replace(topic, replicas=1) for name, topic in replicated.items()}
            self._declared = replace(self._declared, topics={**topics, **fitted})

    async def _preview(self, change: Change[Any]) -> tuple[str, ...]:
        """Have the brokers validate a change, and return the records that it would lose."""
        update = change.request
        if not isinstance(update, TopicUpdate):
            if change.kind != "acl":
                await self._send(change, validate_only=True)
            return ()
        losses = []
        if update.partitions is not None:
            losses += await preview_new_partitions(self._admin, self._metadata[change.name], update.partitions)
        if update.config:
            losses += (await preview_losses(self._admin, "topic", change.name, update.config)).losses
        return tuple(loss.message for loss in losses)

    async def _send(self, change: Change[Any], *, validate_only: bool) -> None:
        admin, name = self._admin, change.name
        match change.request:
            case Topic(partitions=partitions, replicas=replicas, config=config):
                await admin.create_topic(
                    name,
                    partitions=partitions or -1,
                    replication_factor=replicas or -1,
                    config=config,
                    validate_only=validate_only,
                )
            case TopicUpdate(partitions=partitions, config=settings):
                if settings:
                    await alter_config(admin, "topic", name, settings, dry_run=validate_only)
                if partitions is not None:
                    raise_first(await admin.create_partitions({name: partitions}, validate_only=validate_only))
            case QuotaUpdate(entity=entity, values=values):
                raise_first(await admin.alter_quotas({entity: values}, validate_only=validate_only))
            case settings:
                await alter_config(admin, "group", name, settings, dry_run=validate_only)

    async def _extent(self, topic: TopicMetadata) -> str:
        partitions = count_text(len(topic.partitions), "partition")
        if any(partition.leader < 0 for partition in topic.partitions.values()):
            return f"an unknown number in {partitions}"
        held = sum(end - start for start, end in (await self._admin.offsets(topic)).values())
        return f"{count_text(held, 'offset')} in {partitions}"

    async def _list_topics(self) -> None:
        self._metadata = {topic.name: topic for topic in await self._admin.list_topics()}

    async def _topics(self, names: Iterable[str]) -> dict[str, Topic]:
        topics = {}
        for name, config in (await self._settings("topic", names)).items():
            partitions = self._metadata[name].partitions.values()
            # A partition that is being moved has more replicas for a while.
            replicas = min(len(partition.replicas) for partition in partitions)
            topics[name] = Topic(partitions=len(partitions), replicas=replicas, config=config)
        return topics

    async def _settings(self, kind: Literal["topic", "group"], names: Iterable[str]) -> dict[str, Settings]:
        """Return the settings that topics or groups have themselves, without those that they inherit."""
        resources = [ConfigResource(kind, name) for name in sorted(names)]
        described = await self._admin.describe_configs(resources) if resources else {}
        settings: dict[str, Settings] = {}
        for resource in resources:
            entries = described[resource]
            if isinstance(entries, KafkaError):
                raise entries
            self._types |= {entry.name: entry.type for entry in entries}
            own = {entry.name: entry.value for entry in entries if entry.source_name == kind}
            settings[resource.name] = {name: value for name, value in sorted(own.items()) if value is not None}
        return settings

    async def _configured_groups(self, findings: Findings) -> list[str]:
        try:
            return await configured(self._admin, "group")
        except KafkaError as error:
            if error.code is not ErrorCode.UNSUPPORTED_VERSION:
                raise
        findings.warnings.append("groups that the file does not name are left out: listing them needs Kafka 4.1")
        return []

    async def _quotas(self) -> dict[QuotaEntity, dict[str, float]]:
        described = await self._admin.describe_quotas()
        return {tuple(sorted(entity)): values for entity, values in described.items() if values}

    async def _acls(self) -> acls.ClusterAcls | None:
        """Return None if the cluster has no authorizer."""
        try:
            return await acls.load_acls(self._admin)
        except KafkaError as error:
            if error.code is not ErrorCode.SECURITY_DISABLED:
                raise
            return None
