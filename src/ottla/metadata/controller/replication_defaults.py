"""The replication factor and ``min.insync.replicas`` of a topic that is created without them.

The minimum is stored with the topic, not for the cluster: a topic with two replicas must stay writable with one of
them, and Apache Kafka reads a topic's setting in the same way. See docs/design/replication.md#safe-defaults.
"""

from fnmatch import fnmatchcase
from typing import Final

from ottla.config.broker import fit_brokers
from ottla.metadata.controller.configs import MIN_ISR, MIN_ISR_AUTO
from ottla.metadata.controller.state import ControllerState

DEFAULT_REPLICAS: Final = 3
DEFAULT_MIN_ISR: Final = 2
"""Both for clusters that have at least as many brokers."""


def default_replication_factor(state: ControllerState) -> int:
    """Return the configured factor, or one that fits the cluster. Fenced brokers count, so that a topic that is created
    during a restart gets all its replicas."""
    brokers = len(state.image.assignable_brokers())
    return fit_brokers(state.settings.default_replication_factor, DEFAULT_REPLICAS, brokers)


def default_min_isr(state: ControllerState, topic: str, replicas: int) -> int | None:
    """Return the ``min.insync.replicas`` for a topic that has none, or None if the cluster's value applies."""
    if replicas < DEFAULT_REPLICAS or state.min_isr(topic) > 1:
        return None
    if state.layers().merged.get(MIN_ISR_AUTO, "true").strip().lower() != "true":
        return None
    # The cluster's value was stored at its first start, and hides a static setting that was added later.
    wanted = int(state.settings.static_config.get(MIN_ISR, DEFAULT_MIN_ISR))
    return wanted if wanted > 1 else None


def is_service_topic(state: ControllerState, topic: str) -> bool:
    """Return True if the name matches ``ottla.growing.topics``."""
    return any(fnmatchcase(topic, pattern) for pattern in state.settings.service_topics)
