"""Keeps the offsets of sink tasks that do not run: paused, stopped, failed, or still opening their connector.

The worker to which a task is assigned renews its offsets, until a run of the task takes them over. Invariant: never
both at once, since a renewal commits what it has read a moment before.
"""

import asyncio
from collections.abc import Callable, Collection
from functools import cache, partial
from weakref import WeakValueDictionary

from ottla.client import Admin, TopicPartition
from ottla.connect.config.client_settings import ConnectorClients, override_errors
from ottla.connect.config.connector_config import ConnectorConfig, kind_of
from ottla.connect.config.worker_settings import WorkerSettings
from ottla.connect.runtime.config_store import Configs
from ottla.connect.runtime.stored_json import TaskId
from ottla.connect.tasks.contexts import owner_of
from ottla.connect.tasks.offsets import sink_group
from ottla.masking.messages import without_secrets
from ottla.services import offset_retention
from ottla.services.errors import describe
from ottla.services.offset_retention import OffsetKeeper

IdleTasks = Callable[[], Collection[TaskId]]


class SinkOffsetKeeper:
    """Renews the offsets of one worker's idle sink tasks."""

    def __init__(self, settings: WorkerSettings, configs: Configs) -> None:
        self._settings = settings
        self._configs = configs
        self._keepers: dict[str, OffsetKeeper] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def lock(self, connector: str) -> asyncio.Lock:
        """Return the lock that is held while this worker renews a connector's offsets."""
        return self._locks.setdefault(connector, asyncio.Lock())

    async def wait_renewals(self) -> None:
        """Wait until the renewals that have begun are over."""
        for lock in list(self._locks.values()):
            async with lock:
                pass

    async def run(self, idle_tasks: IdleTasks) -> None:
        """Renew the offsets of the tasks that ``idle_tasks`` returns, until cancelled."""
        while True:
            await asyncio.sleep(offset_retention.RENEW_SECONDS)
            names = {task.connector for task in idle_tasks()}
            self._keepers = {name: self._keepers.get(name) or OffsetKeeper() for name in names}
            due = [name for name, keeper in self._keepers.items() if keeper.is_due()]
            await asyncio.gather(*(self._renew(name, idle_tasks) for name in due))

    async def _renew(self, name: str, idle_tasks: IdleTasks) -> None:
        def is_wanted(partition: TopicPartition) -> bool:
            count = self._configs.task_counts.get(name, 1)
            return TaskId(name, owner_of(partition.topic, partition.partition, count)) in idle()

        # Asked once, after the offsets are read: a run that takes them over later waits for the lock.
        idle = cache(lambda: set(idle_tasks()))
        stored = self._configs.connectors.get(name, {})
        settings = self._settings.of_team(self._configs.teams.get(name))
        clients = settings.connector_clients
        masked: Callable[[str], str] = partial(without_secrets, config=stored)
        try:
            kind = kind_of(stored)
            if kind == "source" or not stored.keys() & {"topics", "topics.regex"}:
                return
            # A connector whose plugin is missing has its offsets in the default place, if anywhere.
            if kind == "sink":
                restrictions = settings.restrictions
                config = ConnectorConfig(stored, restrictions, stored=True)
                masked = config.without_secrets
                for refusal in override_errors(config.values, restrictions.override_policy, restrictions.directories):
                    raise refusal
                clients = clients.overridden(config.values)
        except Exception as error:  # The code of a plugin can raise anything, and must not end the other renewals.
            offset_retention.log_failed_renewal(sink_group(name, clients.consumer), masked(describe(error)))
            return
        if name in self._configs.restored and _servers(clients) != _servers(self._settings.connector_clients):
            # The offsets are in another cluster, where the connector of the backup's source may be using them.
            return
        group = sink_group(name, clients.consumer)
        async with self.lock(name):
            await self._keepers[name].renew(
                partial(Admin.from_config, clients.consumer_admin), [group], is_wanted, masked
            )


def _servers(clients: ConnectorClients) -> object:
    return clients.consumer.get("bootstrap.servers")
