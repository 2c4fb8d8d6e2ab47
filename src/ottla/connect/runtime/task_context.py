"""What one run of a connector has to work with."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from msgspec import Struct

from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.connectors import Connector
from ottla.connect.runtime.stores import Offsets
from ottla.connect.runtime.task_thread import TaskThread

IDLE_SECONDS: Final = 0.1


class WorkerParts(Struct, frozen=True, kw_only=True):
    """What the connectors of a worker share."""

    clients: ConnectorClients
    allowed_directories: AllowedDirectories
    group_id: str
    offsets: Offsets
    offsets_topic: str
    settle_offsets: Callable[[str], Awaitable[None]]
    """Wait until ``offsets`` has all that earlier runs of a connector have written."""


class Run(Struct, frozen=True, kw_only=True):
    """One run: from a start to a stop or a failure."""

    name: str
    config: Mapping[str, str]
    connector: Connector
    worker: WorkerParts
    thread: TaskThread
    stopping: asyncio.Event
    running: Callable[[], None]
    """Tell that the task is at work."""
    failed: Callable[[Exception], None]

    @contextmanager
    def telling(self) -> Iterator[None]:
        """Tell a failure at once: the clients may need a while to close."""
        try:
            yield
        except Exception as error:
            self.failed(error)
            raise
