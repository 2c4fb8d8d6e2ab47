"""Switch the throttling of clients on and off. While the cluster has no quota, requests do not pass through it."""

from typing import TYPE_CHECKING

from ottla.broker.server.listeners import Listeners
from ottla.config.broker import BrokerConfig
from ottla.config.quotas import service_user
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor
from ottla.security.quotas.entities import Quotas

if TYPE_CHECKING:
    from ottla.broker.quotas.throttler import QuotaThrottler


class QuotaEnforcement:
    """Follows the quotas in the metadata image."""

    def __init__(self, config: BrokerConfig, listeners: Listeners, clock: Clock, supervisor: Supervisor) -> None:
        self._config = config
        self._listeners = listeners
        self._clock = clock
        self._supervisor = supervisor
        self._quotas: Quotas = {}
        self._throttler: QuotaThrottler | None = None

    def on_image(self, _delta: ImageDelta, image: ClusterImage) -> None:
        quotas = image.client_quotas
        if quotas is self._quotas or not (quotas or self._quotas):
            return
        self._quotas = quotas
        if self._throttler is None:
            from ottla.broker.quotas import throttler  # noqa: PLC0415 - only with quotas

            config = self._config
            self._throttler = throttler.QuotaThrottler(
                config.quotas, self._clock, self._supervisor, service_user(config)
            )
        self._throttler.set_quotas(quotas)
        self._listeners.set_throttler(self._throttler if quotas else None)
