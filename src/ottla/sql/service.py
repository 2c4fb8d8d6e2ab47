"""SQL as a service: the engine behind ksqlDB's REST API."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from ottla.runtime.supervisor import Supervisor
from ottla.services.metrics import ServiceMetrics
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.cluster_quotas import ProcessQuotas
from ottla.services.security.authenticator import authenticator_for
from ottla.sql.execution.engine import Engine
from ottla.sql.health.queries import QueryHealth
from ottla.sql.rest.api import sql_application, write_error
from ottla.sql.rest.metrics import add_query_metrics
from ottla.sql.rest.transient import TransientQueries

__all__ = ["Sql", "write_error"]


class Sql:
    """One SQL server, for any Kafka cluster."""

    def __init__(
        self, config: Mapping[str, Any], pool: WorkerPool | None = None, quotas: ProcessQuotas | None = None
    ) -> None:
        self._engine = Engine(config, pool, quotas, keeps_state=True)
        transient = TransientQueries()
        self._health = QueryHealth(self._engine)
        self._supervisor: Supervisor | None = None
        self.metrics = ServiceMetrics(
            "sql", partial(add_query_metrics, self._engine, transient, self._health), self._engine.not_ready
        )
        settings = self._engine.cluster.settings
        self._authenticator = authenticator_for(settings.security, settings.clients, "sql")
        self.app = sql_application(self._engine, transient, self.metrics, self._authenticator, self._health)

    async def start(self) -> None:
        await self._engine.start()
        self._supervisor = Supervisor()
        self._supervisor.spawn(self._health.run(), "health of queries")

    async def stop(self) -> None:
        if self._authenticator is not None:
            self._authenticator.close()
        if self._supervisor is not None:
            await self._supervisor.stop()
        await self._engine.stop()
