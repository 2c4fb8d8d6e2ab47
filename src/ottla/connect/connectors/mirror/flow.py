"""One direction between two clusters: which topics and groups it covers, how copies are named, and its clients."""

import math
import re
import time
from collections.abc import Collection, Iterator, Mapping
from typing import Any, ClassVar, Final

from ottla.client import NewTopic
from ottla.client._internal import Kind, applicable, client_options, overridden
from ottla.client.sync import Admin
from ottla.connect.api import ConfigError, Definition, Remote, Setting, SourceConnector, Values
from ottla.connect.connectors.mirror import settings
from ottla.connect.connectors.mirror.settings import IDENTITY_POLICY, SETTINGS, Periodic, Side
from ottla.connect.connectors.own_topics import create_topics, replication_factor
from ottla.formats.java.regex import Regex
from ottla.model.delays import belongs_to, queue_of
from ottla.model.internal_topics import is_status_topic

HEARTBEATS: Final = "heartbeats"
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9._-]+")
_SIDES: Final[tuple[Side, ...]] = ("source", "target")
_KINDS: Final[tuple[Kind, ...]] = ("consumer", "producer", "admin")
_PATTERNS: Final = (
    settings.TOPICS,
    settings.TOPICS_EXCLUDE,
    settings.GROUPS,
    settings.GROUPS_EXCLUDE,
    settings.CONFIG_PROPERTIES_EXCLUDE,
)
_COMPACTED: Final = {"cleanup.policy": "compact"}


class Flow:
    """The parsed configuration of a mirror connector."""

    def __init__(self, config: Values, worker_cluster: Mapping[str, Any]) -> None:
        self.config = config
        self.source_alias = config[settings.SOURCE_CLUSTER_ALIAS]
        self.target_alias = config[settings.TARGET_CLUSTER_ALIAS]
        self.keeps_names = config[settings.REPLICATION_POLICY_CLASS] == IDENTITY_POLICY
        self.syncs_side = config[settings.OFFSET_SYNCS_TOPIC_LOCATION]
        self._separator = config[settings.REPLICATION_POLICY_SEPARATOR]
        self._worker_cluster = worker_cluster
        self._patterns = {setting: [Regex(pattern) for pattern in config[setting]] for setting in _PATTERNS}
        separator = self._separator if config[settings.REPLICATION_POLICY_INTERNAL_TOPIC_SEPARATOR_ENABLED] else "."
        other_alias = self.target_alias if self.syncs_side == "source" else self.source_alias
        self.syncs_topic = separator.join(["mm2-offset-syncs", other_alias, "internal"])
        self.checkpoints_topic = separator.join([self.source_alias, "checkpoints", "internal"])
        self._internal_suffixes = f"{separator}internal", f"{separator}checkpoints{separator}internal"

    def matches(self, setting: Setting[tuple[str, ...]], name: str) -> bool:
        """Return True if a name matches one of a setting's regular expressions."""
        return any(pattern.fullmatch(name) for pattern in self._patterns[setting])

    def mirrors(self, topic: str) -> bool:
        """Return True for a topic of the source that is copied. One that came from the target is not."""
        *upstream_aliases, original = topic.split(self._separator) if self._separator else [topic]
        is_heartbeats = original == HEARTBEATS
        if self.target_alias in upstream_aliases and (is_heartbeats or not self.keeps_names):
            return False
        internal, checkpoints = self._internal_suffixes
        if (
            topic.startswith(("__", "."))
            or topic.endswith(checkpoints)
            or is_status_topic(topic)
            # Deletions are not mirrored, so workers in the target would deliver each job that has ever waited.
            or queue_of(topic) is not None
            or (topic.startswith("mm2") and topic.endswith(internal))
        ):
            return False
        if is_heartbeats and self.config[settings.HEARTBEATS_REPLICATION_ENABLED]:
            return True
        return self.matches(settings.TOPICS, topic) and not self.matches(settings.TOPICS_EXCLUDE, topic)

    def incomplete_queues(self, listed: Collection[str]) -> list[str]:
        """Return the mirrored topics that have delay or retry topics, unless ``topics.exclude`` names those."""
        waiting = [name for name in listed if queue_of(name) and not self.matches(settings.TOPICS_EXCLUDE, name)]
        return sorted(
            queue for queue in listed if any(belongs_to(name, queue) for name in waiting) and self.mirrors(queue)
        )

    def named_topics(self, listed: Collection[str]) -> list[str]:
        """Return the patterns of ``topics`` that are plain names, and that match none of the ``listed`` topics."""
        unmatched = [
            pattern.pattern for pattern in self._patterns[settings.TOPICS] if not any(map(pattern.fullmatch, listed))
        ]
        names = [pattern.replace(r"\.", ".") for pattern in unmatched]
        return [name for name in names if _PLAIN_NAME.fullmatch(name) and self.mirrors(name)]

    def remote_topic(self, topic: str) -> str:
        """Return the name of a topic's copy."""
        if self.keeps_names and not topic.endswith(HEARTBEATS):
            return topic
        return f"{self.source_alias}{self._separator}{topic}"

    def client(self, side: Side, kind: Kind) -> dict[str, Any]:
        """Return the settings of a client. The more specific prefix wins."""
        cluster: Mapping[str, Any] = self.config[
            settings.SOURCE_CLUSTER_FAMILY if side == "source" else settings.TARGET_CLUSTER_FAMILY
        ]
        if side == "target" and "bootstrap.servers" not in cluster:
            cluster = overridden(self._worker_cluster, cluster)
        common = self.config[settings.CLIENTS["", kind]]
        return overridden(applicable(cluster, kind), common, self.config[settings.CLIENTS[side, kind]])

    def timer(self, periodic: Periodic) -> "Timer":
        seconds = self.config[periodic.seconds]
        return Timer(seconds if self.config[periodic.enabled] and seconds >= 0 else None)

    def create_internal_topic(self, admin: Admin, name: str, factor: Setting[int]) -> None:
        """Create the topic for `offset-syncs`, `checkpoints` or `heartbeats` unless it exists."""
        replicas = replication_factor(admin, self.config[factor])
        if name not in {topic.name for topic in admin.list_topics()}:
            create_topics(admin, [NewTopic(name, partitions=1, replication_factor=replicas, config=_COMPACTED)])


class Timer:
    """Due at once and then periodically; without ``seconds``, never."""

    def __init__(self, seconds: float | None) -> None:
        self.enabled = seconds is not None
        self._seconds = seconds or 0.0
        self._deadline = 0.0 if self.enabled else math.inf

    def is_due(self) -> bool:
        """Return True if the period is over, and begin the next one."""
        if (now := time.monotonic()) < self._deadline:
            return False
        self._deadline = now + self._seconds
        return True


class MirrorConnector(SourceConnector):
    """What the three connectors have in common."""

    settings: ClassVar[Definition] = SETTINGS
    converters: ClassVar[Mapping[str, str]] = {
        f"{part}.converter": "ByteArrayConverter" for part in ("key", "value", "header")
    }
    reads_source: ClassVar[bool] = True

    def check(self, config: Values) -> Iterator[ConfigError]:
        flow = Flow(config, {"bootstrap.servers": "localhost:9092"})
        if "bootstrap.servers" not in flow.client("source", "consumer"):
            if self.reads_source:
                yield ConfigError("source.cluster.bootstrap.servers", "this setting is missing")
            return
        for side in _SIDES:
            for kind in _KINDS:
                try:
                    client_options(kind, flow.client(side, kind), "java")
                except ValueError as error:
                    yield ConfigError(f"{side}.cluster.*", f"for the {kind}: {error}")

    def confine(self, config: Values) -> list[Remote]:
        del config
        return []  # The worker checks the settings of Kafka clients itself.

    def files(self, config: Values) -> list[tuple[str, str]]:
        families = [setting for setting in SETTINGS if setting.prefix]
        given = [(f"{family.prefix}{key}", value) for family in families for key, value in config[family].items()]
        return [(key, value) for key, value in given if key.endswith(".location")]

    def task_count(self, config: Values) -> int:
        del config
        return 1
