"""The parts of a broker that serve share groups. Each is built on first use, so other brokers do not import them."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.config.broker import BrokerConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor

if TYPE_CHECKING:
    from ottla.broker.tiered.service import TieredStorage


class ShareParts(Struct, frozen=True, kw_only=True):
    """The parts of a node that share groups use."""

    config: Callable[[], BrokerConfig]
    partitions: Partitions
    client_image: Callable[[], ClusterImage]
    """The image in which a self-fenced partition has no leader."""
    channel: Callable[[str], BrokerChannel]
    """Opens a channel to the other brokers for a purpose. The node closes it."""
    creator: TopicCreator
    checkpoint: Callable[[], Awaitable[None]]
    """Stores the log start offsets."""
    counters: BrokerCounters
    clock: Clock
    supervisor: Supervisor
    tiered: "TieredStorage | None"


class ImageFollower(Protocol):
    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None: ...

    def close(self) -> None: ...


class Shares:
    """Passes changes of the metadata and the node's stop to the parts that have been built."""

    def __init__(self, parts: ShareParts) -> None:
        self.parts = parts
        self._followers: list[ImageFollower] = []

    def follow(self, follower: ImageFollower) -> None:
        """Pass every later image to ``follower``, and close it when the node stops."""
        self._followers.append(follower)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new client image. ``delta`` is empty if only self-fencing has changed it."""
        for follower in self._followers:
            follower.on_image(delta, image)

    def close(self) -> None:
        for follower in reversed(self._followers):
            follower.close()
