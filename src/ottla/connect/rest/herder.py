"""The part of a Connect service that its REST API uses; Apache Kafka calls this interface the herder."""

from collections.abc import Callable
from typing import Protocol, TypeVar

from ottla.connect.config.worker_settings import WorkerSettings
from ottla.connect.runtime.stores import Configs, Offsets, Status
from ottla.model.machine import Decision
from ottla.services.topic_machine import TopicRecord

ResponseT = TypeVar("ResponseT")


class Herder(Protocol):
    """The state of all connectors, and the commands that change it."""

    settings: WorkerSettings
    configs: Configs
    offsets: Offsets

    async def submit(self, command: Callable[[], Decision[TopicRecord, ResponseT]]) -> ResponseT:
        """Run a command on the config topic. Return its response when its records are applied."""
        ...

    async def submit_offsets(self, command: Callable[[], Decision[TopicRecord, ResponseT]]) -> ResponseT:
        """Run a command on the offsets topic."""
        ...

    def status_of(self, connector: str) -> Status: ...

    def not_ready(self) -> str | None: ...
