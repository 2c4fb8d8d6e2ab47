"""The metrics of the share partitions that a broker leads. They exist from its first share fetch on."""

from collections import defaultdict
from collections.abc import Iterable

from ottla.broker.shares.delivery.parts import DeliveryCounters
from ottla.broker.shares.delivery.share_partition import SharePartition
from ottla.runtime.metrics import Exposition, labels
from ottla.shares.delivery.acknowledgements import AcknowledgeType
from ottla.shares.state import DeliveryState


def add_counters(exposition: Exposition, counters: DeliveryCounters) -> None:
    acknowledged = exposition.counter("ottla_share_acknowledged_records_total", "Acknowledged records, by type.")
    for kind in AcknowledgeType:
        acknowledged.add(counters.acknowledged[kind], labels(type=kind.name.lower()))
    for name, description, count in (
        ("ottla_share_acquired_records_total", "Deliveries of records, including repeated ones.", counters.acquired),
        ("ottla_share_expired_locks_total", "Records whose acquisition lock has expired.", counters.expired_locks),
        ("ottla_share_exhausted_records_total", "Records that have reached the delivery limit.", counters.exhausted),
        ("ottla_share_dead_letters_total", "Records written to dead-letter topics.", counters.dead_letters),
        (
            "ottla_share_dead_letter_failures_total",
            "Failed writes to dead-letter topics.",
            counters.failed_dead_letter_writes,
        ),
    ):
        exposition.counter(name, description).add(count)


def add_partition_gauges(exposition: Exposition, partitions: Iterable[SharePartition]) -> None:
    loaded = exposition.gauge("ottla_share_partitions", "Share partitions in memory.")
    failing = exposition.gauge("ottla_share_failing_partitions", "Share partitions whose state is not available.")
    locked = exposition.gauge("ottla_share_locked_records", "Records under an acquisition lock.")
    pending = exposition.gauge("ottla_share_pending_dead_letters", "Records that wait for their dead-letter topic.")
    subscriptions: defaultdict[str, list[SharePartition]] = defaultdict(list)
    for led in partitions:
        subscriptions[labels(group=led.key.group_id, topic=led.partition.topic_partition.topic)].append(led)
    for named, own in subscriptions.items():
        loaded.add(len(own), named)
        failing.add(sum(led.stored.failures > 0 for led in own), named)
        locked.add(sum(led.count(DeliveryState.ACQUIRED) for led in own), named)
        pending.add(sum(led.count(DeliveryState.ARCHIVING) for led in own), named)
