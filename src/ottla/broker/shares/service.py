"""The parts of a broker that serve share groups. Each is built on first use, so other brokers do not import them."""

from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.config.broker import BrokerConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.model.internal_topics import SHARE_GROUP_STATE
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor

if TYPE_CHECKING:
    from ottla.broker.coordinators.share.coordinator import ShareCoordinator
    from ottla.broker.coordinators.share.persister import Persister
    from ottla.broker.tiered.service import TieredStorage
    from ottla.runtime.metrics import Exposition
    from ottla.shares.state import SharePartitionKey
    from ottla.wire.in_flight import DeliveryWait


class ShareParts(Struct, frozen=True, kw_only=True):
    """The parts of a node that share groups use."""

    config: Callable[[], BrokerConfig]
    partitions: Partitions
    client_image: Callable[[], ClusterImage]
    """The image in which a self-fenced partition has no leader."""
    channel: Callable[[str], BrokerChannel]
    """Opens a channel to the other brokers for a purpose. The node closes it."""
    creator: TopicCreator
    counters: BrokerCounters
    clock: Clock
    supervisor: Supervisor
    tiered: "TieredStorage | None"


class ImageFollower(Protocol):
    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None: ...

    def close(self) -> None: ...


class DeliveryStatus(Protocol):
    """The part of ``delivery.service.ShareDelivery`` that monitoring reads."""

    def acquired_count(self, key: "SharePartitionKey") -> int: ...

    def dead_letter_error(self, key: "SharePartitionKey") -> str | None: ...

    def wait(self, key: "SharePartitionKey") -> "DeliveryWait | None": ...

    def completion_age_ms(self, key: "SharePartitionKey") -> int | None: ...

    def add_metrics(self, exposition: "Exposition") -> None: ...


class Shares:
    """Passes changes of the metadata and the node's stop to the parts that have been built."""

    def __init__(self, parts: ShareParts) -> None:
        self.parts = parts
        self.delivery: DeliveryStatus | None = None
        """Set by the first request of a member for records."""
        self.is_stopping = False
        """True from when the node begins to close its connections. No records are acquired any more."""
        self._followers: list[ImageFollower] = []
        self._coordinator: ShareCoordinator | None = None

    @property
    def coordinator(self) -> "ShareCoordinator":
        """The share coordinator of this broker."""
        return self._coordinator or self._start_coordinator()

    @cached_property
    def persister(self) -> "Persister":
        """Reads and writes the state of share partitions, whichever broker coordinates it."""
        from ottla.broker.coordinators.share.persister import Persister  # noqa: PLC0415

        return Persister(
            coordinator=self.coordinator,
            brokers=self.parts.channel("share-state"),
            supervisor=self.parts.supervisor,
            # The client whose request waits for the state should get the error before it times out.
            seconds_max=self.parts.config().network.request_timeout_ms / 2000,
        )

    def follow(self, follower: ImageFollower) -> None:
        """Pass every later image to ``follower``, and close it when the node stops."""
        self._followers.append(follower)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new client image. ``delta`` is empty if only self-fencing has changed it."""
        if self._coordinator is None and SHARE_GROUP_STATE in image.topics:
            self._start_coordinator()
        for follower in self._followers:
            follower.on_image(delta, image)

    def close(self) -> None:
        for follower in reversed(self._followers):
            follower.close()

    def _start_coordinator(self) -> "ShareCoordinator":
        from ottla.broker.coordinators.share.coordinator import ShareCoordinator  # noqa: PLC0415
        from ottla.config.groups.share import ShareCoordinatorConfig  # noqa: PLC0415

        parts = self.parts
        self._coordinator = ShareCoordinator(
            node_id=parts.config().node_id,
            config=ShareCoordinatorConfig.resolve(parts.config().properties),
            partitions=parts.partitions,
            create_topic=parts.creator.create,
            clock=parts.clock,
            supervisor=parts.supervisor,
        )
        self._coordinator.start(parts.client_image())
        self.follow(self._coordinator)
        return self._coordinator
