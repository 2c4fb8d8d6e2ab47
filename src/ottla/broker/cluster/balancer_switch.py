"""Start the continuous balancer's tasks when it is on and has two brokers. Until then none of them is imported."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.listeners import Listeners
from ottla.config.broker import BrokerConfig
from ottla.config.describe import ConfigLayers
from ottla.config.key import ConfigError
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import CLUSTER_DEFAULT, ClusterImage, ConfigResource, ResourceType
from ottla.model.incoming_replicas import INCOMING
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log_store import LogStore

if TYPE_CHECKING:
    from ottla.balancing.config import BalancerConfig
    from ottla.broker.balancer.service import BalancerService

log = get_logger(__name__)

ENABLE: Final = "confluent.balancer.enable"


class BalancerSwitch:
    """A controller runs the balancer, and a broker reports to it. ``broker`` has the logs and the epoch of one."""

    def __init__(
        self,
        *,
        config: BrokerConfig,
        driver: RaftDriver,
        listeners: Listeners,
        clock: Clock,
        supervisor: Supervisor,
        broker: tuple[LogStore, Callable[[], int]] | None,
    ) -> None:
        self._node = config
        self._driver = driver
        self._listeners = listeners
        self._clock = clock
        self._supervisor = supervisor
        self._broker = broker
        self._properties: Mapping[str, str] = {}
        self._config: BalancerConfig | None = None
        self._is_needed = False
        self._is_reporting = False

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        settings_changed = any(resource.type == ResourceType.BROKER for resource in delta.changed_configs)
        if not settings_changed and not delta.changed_brokers:
            return
        own = image.config(ConfigResource(ResourceType.BROKER, str(self._node.node_id)))
        self._properties = ConfigLayers(
            static=self._node.properties, cluster=image.config(CLUSTER_DEFAULT), broker=own
        ).merged
        is_enabled = self._properties.get(ENABLE, "").strip().lower() == "true" and len(image.brokers) > 1
        # The moves of a balancer that was turned off have to be cancelled, also after a restart.
        self._is_needed = is_enabled or any(INCOMING in settings for settings in image.configs.values())
        if self._is_needed or self._config is not None:
            self._follow_settings()

    def _follow_settings(self) -> None:
        from ottla.balancing.config import BalancerConfig  # noqa: PLC0415

        try:
            self._config = BalancerConfig.resolve(self._properties)
        except ConfigError as error:
            log.error("a dynamic setting cannot be used", key=error.key, reason=error.message)
            return
        if self._is_needed and self._node.is_controller and self._driver.balancer is None:
            from ottla.broker.balancer.service import BalancerService  # noqa: PLC0415

            service = self._driver.balancer = BalancerService(self._driver, self._settings, self._clock)
            self._supervisor.spawn(self._balance(service), name="balancer")
        if self._is_needed and self._config.enabled and self._broker is not None and not self._is_reporting:
            self._is_reporting = True
            self._supervisor.spawn(self._report(*self._broker), name="load reports")

    def _settings(self) -> "BalancerConfig":
        assert self._config is not None
        return self._config

    async def _balance(self, service: "BalancerService") -> None:
        await service.run(lambda: self._is_needed)
        self._driver.balancer = None

    async def _report(self, store: LogStore, broker_epoch: Callable[[], int]) -> None:
        from ottla.broker.balancer.reporter import LoadReporter  # noqa: PLC0415

        reporter = LoadReporter(
            driver=self._driver,
            store=store,
            broker_epoch=broker_epoch,
            login=self._listeners.controller_login,
        )
        await reporter.run(self._settings)
        self._is_reporting = False
