"""The configuration of a running broker: its static settings, overridden by those in the metadata (KIP-226).

Owns ``current``. Parts whose settings can change at run time subscribe. They are called on the event loop, before the
request that changed the settings is answered. Settings in the metadata that this release cannot use are logged and
ignored: the broker must start whatever is stored, so that the settings can be corrected.
"""

from collections.abc import Callable

from ottla.config.broker import BrokerConfig
from ottla.config.describe import ConfigLayers
from ottla.config.dynamic import overridden_settings, parse_in_force
from ottla.config.key import ConfigError
from ottla.config.security_checks import check_protocols_kept
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import CLUSTER_DEFAULT, ClusterImage, ConfigResource, ResourceType
from ottla.runtime.logging import get_logger

log = get_logger(__name__)


class DynamicConfig:
    """Begins with the static configuration and follows the image."""

    def __init__(self, static: BrokerConfig) -> None:
        self.current = static
        self._static = static
        self._own = ConfigResource(ResourceType.BROKER, str(static.node_id))
        self._subscribers: list[Callable[[BrokerConfig], None]] = []
        self._overridden: set[str] = set()
        """The static settings that have been reported as overridden."""

    def subscribe(self, change: Callable[[BrokerConfig], None]) -> None:
        """Call ``change`` with the present configuration now, and with each later one."""
        self._subscribers.append(change)
        change(self.current)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        if CLUSTER_DEFAULT not in delta.changed_configs and self._own not in delta.changed_configs:
            return
        found = self._parsed(image)
        if found != self.current:
            self.current = found
            for change in self._subscribers:
                change(found)

    def _parsed(self, image: ClusterImage) -> BrokerConfig:
        cluster, broker = dict(image.config(CLUSTER_DEFAULT)), dict(image.config(self._own))
        if self._static.node_id in image.decommissioned:
            # This is how a controller of Apache Kafka learns to place no replicas here.
            broker["cordoned.log.dirs"] = "*"
        while cluster or broker:
            layers = ConfigLayers(static=self._static.properties, cluster=cluster, broker=broker)
            try:
                config = parse_in_force(layers)
                check_protocols_kept(self._static, config)
                self._report_overridden(layers)
                return config
            except ConfigError as error:
                log.error("a dynamic setting cannot be used", key=error.key, reason=error.message)
                if broker.pop(error.key, None) is None and cluster.pop(error.key, None) is None:
                    # The error is in a static setting that a dynamic one affects.
                    return self.current
        return self._static

    def _report_overridden(self, layers: ConfigLayers) -> None:
        """Warn once of each: a restore or an earlier operator may have left the dynamic setting."""
        for name, dynamic in overridden_settings(layers).items():
            if name not in self._overridden:
                self._overridden.add(name)
                broker = self._own.name if dynamic in layers.broker else "default"
                fix = f"ottla config unset broker {broker} {dynamic}"
                log.warning("a dynamic setting overrides the configured one", key=name, fix=fix)
