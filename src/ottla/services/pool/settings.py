"""The settings of the worker pool."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type

PROCESSES: Final = "ottla.services.worker.processes"
TIMEOUT_MS: Final = "ottla.services.worker.timeout.ms"
POOL_SETTINGS: Final = (PROCESSES, TIMEOUT_MS)
WORKER_BYTES: Final = 128 << 20
"""The memory that is reckoned for a worker with its jobs."""
DEFINITION: Final = Definition(
    Setting(PROCESSES, Type.INT, "The most worker processes; 0 for one per core.", default=0, minimum=0),
    Setting(
        TIMEOUT_MS, Type.INT, "How long a worker may be blocked before it is killed.", default=60_000, minimum=1000
    ),
)


class PoolSettings(Struct, frozen=True, kw_only=True):
    """The size of a pool, and its timeouts."""

    processes: int = 0
    timeout_seconds: float = 60.0
    idle_seconds: float = 30.0
    """How long a worker without jobs waits for the next one."""

    @property
    def processes_max(self) -> int:
        if self.processes:
            return self.processes
        from ottla.runtime.host.cgroups import available_resources  # noqa: PLC0415 - `ottla start` imports this module

        resources = available_resources()
        return resources.fit_count(resources.cores, bytes_each=WORKER_BYTES)


def pool_settings(config: Mapping[str, str]) -> PoolSettings:
    """Read the pool's settings from those of a service. Raises ``ValueError`` for an invalid one."""
    values = DEFINITION.select(config)
    return PoolSettings(processes=values[PROCESSES], timeout_seconds=values[TIMEOUT_MS] / 1000)
