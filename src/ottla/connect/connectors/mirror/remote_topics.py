"""Keeps the copies of topics like their originals: partition count, configuration and ACLs."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from ottla.client import AclFilter, ConfigResource, ErrorCode, KafkaError, NewTopic
from ottla.client.sync import Admin
from ottla.connect.connectors.mirror import settings
from ottla.connect.connectors.mirror.flow import Flow
from ottla.connect.connectors.own_topics import create_topics, replication_factor
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

_SET_FOR_TOPIC: Final = 1
"""The source of a configuration value that does not come from the brokers."""
_GUARDS_WRITES: Final = re.compile(r"ottla\..*|confluent\.(key|value)\.(schema\.validation|subject\.name\.strategy)")
"""Left to the target. Apache Kafka refuses these keys, and the subjects of a copy have other names or other ids."""


class RemoteTopics:
    """The target's side of a flow."""

    def __init__(self, flow: Flow, source: Admin, target: Admin) -> None:
        self._flow, self._source, self._target = flow, source, target

    def create(self, partition_counts: Mapping[str, int]) -> dict[str, str]:
        """Create the copies and their partitions. Return the reason for each topic for which that has failed."""
        existing = {topic.name: len(topic.partitions) for topic in self._target.list_topics()}
        failures = {}
        for topic, count in partition_counts.items():
            try:
                self._create(topic, count, existing.get(self._flow.remote_topic(topic)))
            except KafkaError as error:
                failures[topic] = str(error)
        return failures

    def sync_configs(self, topics: Collection[str]) -> None:
        for topic in topics:
            remote = ConfigResource("topic", self._flow.remote_topic(topic))
            try:
                wanted = self._config_of(topic)
                changes: dict[str, str | None] = dict(wanted)
                for entry in self._target.describe_config(remote.name):
                    if entry.source == _SET_FOR_TOPIC and entry.value == wanted.get(entry.name):
                        del changes[entry.name]
                    elif entry.source == _SET_FOR_TOPIC and self._is_copied(entry.name):
                        changes.setdefault(entry.name, None)
                if changes and (error := self._target.alter_configs({remote: changes})[remote]):
                    raise error
            except KafkaError as error:
                log.warning("cannot copy a topic's configuration", topic=topic, reason=error)

    def sync_acls(self, topics: Collection[str]) -> None:
        """Let the principals that may read a topic read its copy. Only the mirror writes there."""
        try:
            acls = self._source.describe_acls(AclFilter("topic", pattern_type="literal"))
            copies = [
                acl._replace(
                    resource_name=self._flow.remote_topic(acl.resource_name),
                    operation="read" if (acl.permission, acl.operation) == ("allow", "all") else acl.operation,
                )
                for acl in acls
                if acl.resource_name in topics and (acl.permission, acl.operation) != ("allow", "write")
            ]
            for error in filter(None, self._target.create_acls(copies).values() if copies else ()):
                raise error
        except KafkaError as error:
            if error.code is not ErrorCode.SECURITY_DISABLED:
                log.warning("cannot copy the ACLs of topics", reason=error)

    def _create(self, topic: str, count: int, existing_count: int | None) -> None:
        remote = self._flow.remote_topic(topic)
        if existing_count is None:
            replicas = replication_factor(self._target, self._flow.config[settings.REPLICATION_FACTOR])
            config = self._config_of(topic)
            create_topics(
                self._target, [NewTopic(remote, partitions=count, replication_factor=replicas, config=config)]
            )
        elif existing_count < count:
            error = self._target.create_partitions({remote: count})[remote]
            # Another task may just have added them.
            if error is not None and error.code is not ErrorCode.INVALID_PARTITIONS:
                raise error

    def _config_of(self, topic: str) -> dict[str, str]:
        with_defaults = self._flow.config[settings.USE_DEFAULTS_FROM] == "source"
        return {
            entry.name: entry.value
            for entry in self._source.describe_config(topic)
            if entry.value is not None
            and (with_defaults or entry.source == _SET_FOR_TOPIC)
            and self._is_copied(entry.name)
        }

    def _is_copied(self, name: str) -> bool:
        return not _GUARDS_WRITES.fullmatch(name) and not self._flow.matches(settings.CONFIG_PROPERTIES_EXCLUDE, name)
