"""The topics of `--topic`, `--apply` and ``KAFKA_CREATE_TOPICS``, which exist before the broker accepts a client.

A declaration is ``NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]...``, for example ``orders:6:retention.ms=86400000``. A
topic that exists is never changed. If it differs from its declaration the broker warns and starts, because only a
running broker could change it.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

import click

from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.cli.options import Failure
from ottla.cli.output.printing import count_text, say
from ottla.config.broker import BrokerConfig
from ottla.config.definitions import require_topic_key
from ottla.config.key import ConfigError
from ottla.metadata.controller.replication_defaults import DEFAULT_REPLICAS
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.image import ClusterImage
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.model.topic_names import topic_name_problem
from ottla.operations.changes.units import without_units
from ottla.operations.errors import OperationError
from ottla.wire.errors import ErrorCode, KafkaError

FORM: Final = "NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]..."
DEFAULT: Final = -1
POLL_SECONDS: Final = 0.05
_POLICIES: Final = ("compact", "delete", "compact,delete", "delete,compact")
"""These may stand for ``cleanup.policy=...``, as in the files that were written for the image wurstmeister/kafka."""
_DECLARATION: Final = re.compile(r"(?:[:=](?:compact,delete|delete,compact)(?![\w.-])|[^\s,])+")
_RETRIABLE: Final = (ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT)


def split_declarations(text: str, separator: str | None) -> list[str]:
    """Split a list at ``separator``, or else at white space and at the commas that are not part of a cleanup policy."""
    # Compose files write a line break as $'\n'.
    if not separator or separator == r"$'\n'":
        return _DECLARATION.findall(text)
    return [part.strip() for part in text.split(separator) if part.strip()]


def parse_declarations(texts: Iterable[str]) -> list[NewTopic]:
    """Raises ``click.UsageError``."""
    topics: dict[str, NewTopic] = {}
    for text in texts:
        try:
            topic = _parse_declaration(text)
        except (ValueError, ConfigError, OperationError) as error:
            raise click.UsageError(f"declared topic {text!r}: {error}") from None
        if topics.setdefault(topic.name, topic) != topic:
            raise click.UsageError(f"topic {topic.name} is declared twice, in different ways")
    return list(topics.values())


def _parse_declaration(text: str) -> NewTopic:
    name, *fields = (field.strip() for field in text.split(":"))
    problem = topic_name_problem(name)
    if problem is not None:
        raise ValueError(problem)
    if name in INTERNAL_TOPICS:
        raise ValueError("the broker creates this topic itself")
    counts: list[int] = []
    configs: dict[str, str] = {}
    for field in fields:
        key, equals, value = field.partition("=")
        if field in _POLICIES:
            configs["cleanup.policy"] = field
        elif equals:
            configs |= without_units({key: value})
            require_topic_key(key).parse(configs[key])
        elif len(counts) < 2 and not configs and re.fullmatch(r"|[1-9][0-9]{0,3}", field):
            counts.append(int(field) if field else DEFAULT)
        else:
            raise ValueError(f"expected {FORM} with numbers from 1 to 9999, not {field!r}")
    partitions, replicas, *_ = (*counts, DEFAULT, DEFAULT)
    return NewTopic(name=name, partitions=partitions, replication_factor=replicas, configs=tuple(configs.items()))


class DeclaredTopics:
    """Creates the declared topics of one node. Every node of a cluster may declare the same ones."""

    def __init__(
        self,
        topics: Sequence[NewTopic],
        config: BrokerConfig,
        cluster_size: int | None = None,
        of_manifest: Sequence[NewTopic] = (),
    ) -> None:
        """``cluster_size`` is the number of brokers that start together, if it is known. The topics ``of_manifest`` get
        no warning, because they are changed once the broker runs."""
        self._topics = topics
        self.of_manifest = of_manifest
        self._config = config
        self._cluster_size = cluster_size
        self._seconds_max = config.registration.initial_timeout_ms / 1000

    async def create(self, creator: TopicCreator) -> None:
        """Create the missing topics, and warn of those that differ. Raises ``Failure``."""
        missing = [topic for topic in (*self._topics, *self.of_manifest) if topic.name not in creator.image().topics]
        if missing:
            await self._wait_for_brokers(creator, missing)
            try:
                async with asyncio.timeout(self._seconds_max):
                    for topic in missing:
                        await _create_topic(creator, topic)
            except TimeoutError:
                message = f"the declared topics were not created within {self._seconds_max:g} s"
                raise Failure(message, "check that a majority of the controllers runs.") from None
        image = creator.image()
        for topic in self._topics:
            differences = "; ".join(find_differences(topic, image))
            if differences:
                say(f"warning: topic {topic.name} differs from its declaration, and stays as it is: {differences}")
                say("fix: change the declaration, or the topic with `ottla topic alter` or `add-partitions`.")

    async def _wait_for_brokers(self, creator: TopicCreator, topics: Sequence[NewTopic]) -> None:
        """Wait for the brokers that start at the same time: without them the topics would get too few replicas."""
        config = self._config
        if not config.is_clustered:
            return
        default = config.topics.default_replication_factor
        factors = [default if topic.replication_factor == DEFAULT else topic.replication_factor for topic in topics]
        needed = max(*factors, self._cluster_size or 1)

        def count_brokers() -> int:
            return sum(1 for _ in creator.image().active_brokers())

        if count_brokers() < needed:
            say(f"waiting for {needed} brokers to create the declared topics")
            await _wait_until(lambda: count_brokers() >= needed, self._seconds_max)
        if DEFAULT in factors:
            # The size of the cluster is not configured anywhere, but it seldom has fewer brokers than controllers.
            likely = min(DEFAULT_REPLICAS, len(config.quorum.voters or config.quorum.bootstrap_servers))
            await _wait_until(lambda: count_brokers() >= likely, config.registration.session_timeout_ms / 1000)


def find_differences(declared: NewTopic, image: ClusterImage) -> Iterator[str]:
    """Yield each declared property that the existing topic does not have."""
    partitions = image.topics[declared.name].partitions
    if declared.partitions not in (DEFAULT, len(partitions)):
        yield f"it has {count_text(len(partitions), 'partition')}, not {declared.partitions}"
    replicas = len(partitions[0].replicas)
    if declared.replication_factor not in (DEFAULT, replicas):
        yield f"it has {count_text(replicas, 'replica')}, not {declared.replication_factor}"
    stored = image.topic_config(declared.name)
    for name, value in declared.configs:
        key = require_topic_key(name)
        if name not in stored:
            yield f"{name} is not set to {value}"
        elif key.parse(stored[name]) != key.parse(value):
            yield f"{name} is {stored[name]}, not {value}"


async def _create_topic(creator: TopicCreator, topic: NewTopic) -> None:
    """Return when the topic is in this broker's metadata, also if another broker has created it."""
    while topic.name not in creator.image().topics:
        try:
            [creation] = await creator.create_topics(CreateTopics(topics=[topic], describe_configs=False))
            if creation.problem is not None:
                raise KafkaError(creation.problem.code, creation.problem.message)
        except KafkaError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS and error.code not in _RETRIABLE:
                message = f"cannot create the declared topic {topic.name}: {error.message}"
                raise Failure(
                    message, "change its declaration in --topic, KAFKA_CREATE_TOPICS or the manifest."
                ) from None
            await asyncio.sleep(POLL_SECONDS)
        else:
            partitions = count_text(creation.partitions, "partition")
            replicas = count_text(creation.replication_factor, "replica")
            say(f"created {topic.name}: {partitions}, {replicas}")
            return


async def _wait_until(holds: Callable[[], bool], seconds: float) -> None:
    """Wait for a condition, but not for longer than ``seconds``."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while not holds() and loop.time() < deadline:  # noqa: ASYNC110 - only during the first start
        await asyncio.sleep(POLL_SECONDS)
