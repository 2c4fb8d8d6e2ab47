"""Recognize the topics of the schema registry, Connect and SQL by their records, whatever their names are. Pure."""

import re
from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from enum import Enum
from typing import Final

from ottla.backup.layout import TopicState
from ottla.model.internal_topics import is_sql_command_topic
from ottla.operations.findings import shown_names
from ottla.records.batch import Buffer
from ottla.records.reader import read_all_records
from ottla.services.state_topics import is_state_topic
from ottla.wire.errors import KafkaError

SAMPLE_RECORDS: Final = 100
SAMPLE_TOMBSTONES: Final = 10_000


class Role(Enum):
    """What a service keeps in a topic. The value is the name that `ottla start` uses."""

    SCHEMAS = "_schemas"
    CONNECT_CONFIGS = "connect-configs"
    CONNECT_OFFSETS = "connect-offsets"
    CONNECT_STATUS = "connect-status"
    SQL_COMMANDS = "_confluent-ksql-default__command_topic"
    KSQLDB_COMMANDS = ""


_BY_NAME: Final[dict[str, Role]] = {role.value: role for role in Role if role is not Role.SQL_COMMANDS}
_SIGNATURES: Final = (
    (Role.SCHEMAS, re.compile(rb'\{.*"keytype"'), ()),
    (Role.CONNECT_CONFIGS, re.compile(rb"connector-"), (b'"properties"', b'"connector.class"')),
    (Role.CONNECT_CONFIGS, re.compile(rb"task-"), (b'"properties"', b'"task.class"')),
    (Role.CONNECT_CONFIGS, re.compile(rb"target-state-"), (b'"state"',)),
    (Role.CONNECT_CONFIGS, re.compile(rb"session-key$"), (b'"algorithm"',)),
    (Role.CONNECT_STATUS, re.compile(rb"status-(connector|task)-"), (b'"state"', b'"worker_id"', b'"generation"')),
    (Role.CONNECT_STATUS, re.compile(rb"status-topic-"), (b'"discoverTimestamp"',)),
    (Role.CONNECT_OFFSETS, re.compile(rb'\["[^"]+", ?\{'), (b"{",)),
)
"""A role, the beginning of a key in its topic, and parts of that record's value.

A restore appends to Connect's topics, so a user's topic must not pass for one.
"""
_CONNECT_SETTINGS: Final = {
    Role.CONNECT_CONFIGS: "config.storage.topic",
    Role.CONNECT_OFFSETS: "offset.storage.topic",
    Role.CONNECT_STATUS: "status.storage.topic",
}


class ServiceTopics:
    """Looks at the first records of each topic that may belong to a service."""

    def __init__(self, topics: Collection[TopicState]) -> None:
        self._roles = {topic.name: _BY_NAME[topic.name] for topic in topics if topic.name in _BY_NAME}
        self._undecided = {topic.name for topic in topics if _is_candidate(topic)} - self._roles.keys()
        self._records = Counter[str]()
        self._tombstones = Counter[str]()

    def is_undecided(self, topic: str) -> bool:
        return topic in self._undecided

    def feed(self, topic: str, batches: Buffer) -> None:
        """Take batches of any partition of the topic."""
        if topic not in self._undecided:
            return
        # A service cannot read a malformed batch either. It is restored as it is.
        with suppress(KafkaError):
            for record in read_all_records(batches):
                if record.value is None:
                    self._tombstones[topic] += 1
                else:
                    self._records[topic] += 1
                    if (role := _role_of(topic, record.key or b"", record.value)) is not None:
                        self._roles[topic] = role
                has_sample = self._records[topic] >= SAMPLE_RECORDS or self._tombstones[topic] >= SAMPLE_TOMBSTONES
                if topic in self._roles or has_sample:
                    self._undecided.remove(topic)
                    return

    def dismiss(self, role: Role, topics: Collection[str]) -> None:
        """Remove a role from topics that were mistaken for it by their records. The last topic keeps the role."""
        for topic in self.named(role):
            if topic in topics and topic != role.value and len(self.named(role)) > 1:
                del self._roles[topic]

    def named(self, role: Role) -> list[str]:
        """Return the topics that have a role."""
        return sorted(topic for topic, found in self._roles.items() if found is role)


def _is_candidate(topic: TopicState) -> bool:
    policy = {**topic.inherited_configs, **topic.configs}.get("cleanup.policy", "")
    return "compact" in policy or topic.lacks_configs or is_state_topic(topic.name)


def _role_of(topic: str, key: bytes, value: bytes) -> Role | None:
    if is_sql_command_topic(topic):
        is_ksqldb = b'"originalProperties":' in value or topic != Role.SQL_COMMANDS.value
        return Role.KSQLDB_COMMANDS if is_ksqldb else Role.SQL_COMMANDS
    for role, begin, parts in _SIGNATURES:
        if begin.match(key) and all(part in value for part in parts):
            return role
    return None


def connect_options(found: ServiceTopics) -> tuple[list[str], list[str]]:
    """Return the options with which `ottla start` uses Connect's restored topics, and notices where that is unclear."""
    options = []
    notices = []
    for role, setting in _CONNECT_SETTINGS.items():
        topics = found.named(role)
        if len(topics) > 1:
            notices.append(
                f"Several Connect clusters have a {setting}: {', '.join(topics)}. Choose one with "
                f"`-c connect.{setting}=NAME`, and run the others with `ottla connect start`."
            )
        elif topics and topics != [role.value]:
            options += ["-c", f"connect.{setting}={topics[0]}"]
    return options, notices


def service_notices(found: ServiceTopics) -> list[str]:
    """Return a sentence for each restored topic of the registry or of ksqlDB that `ottla start` does not use."""
    notices = [
        f"The schemas in {topic} are not served by `ottla start`, whose registry would use their ids for others. "
        f"Leave the registry out of --services, and run `ottla registry start -c kafkastore.topic={topic}`."
        for topic in found.named(Role.SCHEMAS)
        if topic != Role.SCHEMAS.value
    ]
    if commands := found.named(Role.KSQLDB_COMMANDS):
        notices.append(
            f"Ottla's SQL server does not run the queries that ksqlDB has stored in {shown_names(commands)}. Point "
            "ksqlDB at the restored cluster, or delete that topic and run the statements again."
        )
    return notices
