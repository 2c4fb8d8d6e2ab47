"""The choice of a partition for each record of a producer.

A ``Route`` holds what is known of one topic. The ``Router`` applies the partitioner to it; records that the partitioner
leaves open go to the topic's sticky partition, batch by batch (KIP-480, KIP-794).
"""

from collections.abc import Callable, Sequence
from itertools import repeat

from msgspec import Struct

from ottla.client._cluster.cluster import Cluster, TopicMetadata
from ottla.client._errors import ErrorCode, UnknownTopicError
from ottla.client._producer.accumulator import Accumulator, PartitionQueue
from ottla.client._producer.batch import Batch
from ottla.client._producer.partitioner import (
    STICKING,
    PartitionFunction,
    StickyPartition,
    default,
    load_weights,
    partitions_for_keys,
)
from ottla.client._producer.record_fields import partition_of
from ottla.model import TopicPartition
from ottla.records.columns import has_null


class Route(Struct):
    """The partitions of one topic, and the sticky one among them."""

    known: TopicMetadata
    queues: list[PartitionQueue]
    sticky: StickyPartition
    stuck: Batch | None = None
    """The open batch that takes records without a key."""

    def loads(self, reachable: Callable[[TopicPartition], bool]) -> list[int]:
        """Return the weight of each partition in the choice of the next sticky one."""
        loads = [len(queue.waiting) + len(queue.in_flight) for queue in self.queues]
        return load_weights(loads, [reachable(queue.partition) for queue in self.queues])


class Router:
    """Chooses the partitions of one producer's records."""

    mark: Callable[[PartitionQueue], None]
    """``Sender.mark``, set when the producer is started."""

    def __init__(
        self, cluster: Cluster, accumulator: Accumulator, partitioner: PartitionFunction, *, adaptive: bool
    ) -> None:
        """``adaptive``: prefer partitions for which fewer batches wait."""
        self._cluster = cluster
        self._accumulator = accumulator
        self._partition_of = partitioner
        self._keyless_stick, self._adaptive = partitioner in STICKING, adaptive
        self.plain = partitioner is default
        """True for the default partitioner: it leaves every record without a key to the sticky partition."""
        self._sticky: dict[str, StickyPartition] = {}

    def route(self, known: TopicMetadata) -> Route:
        """Return a new route to a topic. Its sticky partition is that of the route before."""
        sticky = self._sticky.get(known.name)
        if sticky is None or sticky.current >= len(known.partitions):
            sticky = self._sticky[known.name] = StickyPartition(self._cluster.rng, self._accumulator.batch_bytes)
        queues = [
            self._accumulator.queue(TopicPartition(known.name, number)) for number in range(len(known.partitions))
        ]
        return Route(known, queues, sticky)

    def choose(self, route: Route, key: bytes | None, partition: int | None) -> PartitionQueue | None:
        """Return the queue of the given partition, or of the key's; ``None`` for a record that goes to the sticky
        partition.
        """
        queues = route.queues
        if partition is None:
            partition = self._partition_of(route.known.name, key, len(queues))
            if partition is None:
                return None
        elif partition.__class__ is not int:
            partition = partition_of(partition)
        if not 0 <= partition < len(queues):
            raise UnknownTopicError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {route.known.name!r} has no partition {partition}"
            )
        return queues[partition]

    def choose_many(self, route: Route, keys: Sequence[bytes | None] | None, count: int) -> Sequence[int | None]:
        """Return the partition number of each of ``count`` records; ``None`` for the sticky partition."""
        partitions = len(route.queues)
        if self._partition_of is default and keys is not None and not has_null(keys):
            return partitions_for_keys(keys, partitions)  # type: ignore[arg-type]  # no nulls among them
        of, name = self._partition_of, route.known.name
        return [of(name, key, partitions) for key in (repeat(None, count) if keys is None else keys)]

    def stick(self, route: Route, size: int) -> PartitionQueue:
        """Return the queue for records without a key; the next of them has ``size`` bytes."""
        sticky, stuck = route.sticky, route.stuck
        if stuck is not None and (stuck.full or stuck.size + size > self._accumulator.batch_bytes):
            self._leave(route)
        if sticky.used_up:
            sticky.move_on(self._weights(route))
        return route.queues[sticky.current]

    def stick_among(
        self, route: Route, chosen: Sequence[int | None], values: Sequence[bytes | None]
    ) -> Sequence[int | None]:
        """Choose one partition for all records without a key, so that records that share it with others keep their
        order.
        """
        number = self.stick(route, 0).partition.partition
        route.sticky.spend(
            sum(len(value or b"") for value, partition in zip(values, chosen, strict=True) if partition is None)
        )
        return [number if partition is None else partition for partition in chosen]

    def stay(self, route: Route, batch: Batch) -> None:
        """Send records without a key to ``batch`` from now on."""
        if batch is route.stuck:
            return
        if self._keyless_stick:
            route.stuck = batch
        else:
            # A partitioner may choose a partition for each record: count only the bytes that are already in the batch.
            route.sticky.spend(batch.size)

    def _leave(self, route: Route) -> None:
        """Stop sending records without a key to their current batch: send it, and count its bytes for its partition."""
        batch = route.stuck
        if batch is not None:
            route.stuck = None
            route.sticky.spend(batch.size)
            if not batch.full:
                batch.full = True
                self.mark(batch.queue)

    def _weights(self, route: Route) -> list[int]:
        leader = self._cluster.leader
        weights = route.loads(lambda partition: leader(partition) >= 0)
        return weights if self._adaptive else [min(weight, 1) for weight in weights]
