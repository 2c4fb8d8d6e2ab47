"""What a node hands to its metrics endpoint."""

from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.broker.server.listeners import Listeners

if TYPE_CHECKING:
    from ottla.broker.kraft.raft_driver import RaftDriver
    from ottla.broker.metrics.counters import BrokerCounters
    from ottla.broker.parts import Schemas
    from ottla.broker.replicas.hosted_partitions import Partitions
    from ottla.broker.server.authorization import Authorization
    from ottla.broker.shares.service import Shares
    from ottla.broker.tiered.service import TieredStorage
    from ottla.storage.log_store import LogStore


class MetricSources(Struct, frozen=True):
    """The parts of a node that a scrape reads. A controller-only node lacks the optional ones."""

    driver: "RaftDriver"
    listeners: Listeners
    store: "LogStore"
    authorization: "Authorization"
    partitions: "Partitions | None" = None
    counters: "BrokerCounters | None" = None
    tiered: "TieredStorage | None" = None
    shares: "Shares | None" = None
    schemas: "Schemas | None" = None
