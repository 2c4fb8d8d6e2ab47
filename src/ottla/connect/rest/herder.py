"""The part of a Connect service that its REST API uses; Apache Kafka calls this interface the herder."""

from collections.abc import Callable, Mapping
from typing import Protocol

from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.config.worker_settings import WorkerSettings
from ottla.connect.runtime.config_store import Configs
from ottla.connect.runtime.log_levels import LogLevels
from ottla.connect.runtime.offset_store import Offsets
from ottla.connect.runtime.provided_topics import ProvidedTopics
from ottla.connect.runtime.sink_offset_keeper import SinkOffsetKeeper
from ottla.connect.runtime.status_store import Status, Statuses, TaskHealth
from ottla.connect.runtime.stored_json import TaskId
from ottla.model.machine import Decision
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.cluster_quotas import ClusterQuotas
from ottla.services.security.authors import Authors
from ottla.services.topic_machine import TopicRecord
from ottla.settings.definition import Values


class Herder(Protocol):
    """The state of all connectors, and the commands that change it."""

    settings: WorkerSettings
    quotas: ClusterQuotas
    pool: WorkerPool
    configs: Configs
    offsets: Offsets
    provided_topics: ProvidedTopics
    sink_offsets: SinkOffsetKeeper
    statuses: Statuses
    log_levels: LogLevels
    authors: Authors

    async def submit[ResponseT](self, command: Callable[[], Decision[TopicRecord, ResponseT]]) -> ResponseT:
        """Run a command on the config topic. Return its response when its records are applied."""
        ...

    async def submit_offsets[ResponseT](self, command: Callable[[], Decision[TopicRecord, ResponseT]]) -> ResponseT:
        """Run a command on the offsets topic."""
        ...

    async def submit_status[ResponseT](self, command: Callable[[], Decision[TopicRecord, ResponseT]]) -> ResponseT:
        """Run a command on the status topic."""
        ...

    def configured(self, connector: str, properties: Mapping[str, str]) -> tuple[Values, ConnectorClients]:
        """Return a stored connector's settings with these properties, and its clients'. Raises ``ConfigError``."""
        ...

    async def fence_producers(self, connector: str) -> None: ...

    def status_of(self, task: TaskId) -> Status: ...

    def earlier_drops(self, task: TaskId) -> TaskHealth: ...

    def former_tasks(self) -> list[TaskId]: ...

    def forget_drops(self, connector: str) -> None: ...

    def set_log_level(self, logger: str, level: str) -> None: ...

    def not_ready(self) -> str | None: ...
