"""Connect as a service: connectors from the config topic, run by the workers of one group, behind the REST API."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from time import time_ns
from typing import Any, Final
from weakref import WeakValueDictionary

from msgspec import UNSET
from msgspec.structs import replace

from ottla.client import Admin, KafkaError
from ottla.connect.api.connector_settings import LOGIN_PREFIX, OFFSETS_TOPIC
from ottla.connect.config.client_settings import ConnectorClients, override_errors
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.config.worker_settings import WorkerSettings, worker_settings
from ottla.connect.rest.access import author_needs
from ottla.connect.rest.api import ConnectApi, write_error
from ottla.connect.rest.metrics import add_worker_metrics
from ottla.connect.runtime.config_store import Configs
from ottla.connect.runtime.log_levels import LEVELS, LogLevels
from ottla.connect.runtime.offset_store import Offsets
from ottla.connect.runtime.provided_topics import ProvidedTopics
from ottla.connect.runtime.runner import Runner
from ottla.connect.runtime.sink_offset_keeper import SinkOffsetKeeper
from ottla.connect.runtime.status_store import NO_WORKER, Status, Statuses, TaskHealth
from ottla.connect.runtime.status_writer import StatusWriter
from ottla.connect.runtime.stored_json import TaskId
from ottla.connect.runtime.worker import Worker
from ottla.connect.tasks.messages import Recapture
from ottla.connect.tasks.offsets import offset_record, transactional_id
from ottla.model.machine import Decision
from ottla.runtime.supervisor import Supervisor
from ottla.services.http import application
from ottla.services.metrics import ServiceMetrics
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.cluster_quotas import ClusterQuotas, ProcessQuotas
from ottla.services.quotas.user_quota import READS, WRITES, UserQuota
from ottla.services.security.authenticator import authenticator_for
from ottla.services.security.authors import AuthoredJob, Authors
from ottla.services.topic_machine import MachineTopic, TopicDriver, TopicMachine, TopicRecord
from ottla.settings.definition import Values

SETTLE_SECONDS: Final = 45.0
"""Longer than a transaction may be open whose process was killed."""


class Connect:
    """One worker, for any Kafka cluster."""

    def __init__(
        self, config: Mapping[str, Any], pool: WorkerPool | None = None, quotas: ProcessQuotas | None = None
    ) -> None:
        """``config`` has the settings of Kafka's clients, and those of a worker under the names of Connect."""
        self.settings = settings = worker_settings(config)
        self.pool = pool or WorkerPool()
        self.quotas = ClusterQuotas("connect", settings.clients, quotas, applies_quotas=bool(settings.security.methods))
        self.log_levels = LogLevels()
        self.authors = Authors(settings.clients)
        self.configs = Configs(self._config_changed, settings.restrictions, settings.registry_url)
        self.offsets, self.statuses = Offsets(), Statuses()
        self.sink_offsets = SinkOffsetKeeper(settings, self.configs)
        self._config_driver = _driver(self.configs, settings.configs_topic, settings)
        self._offset_driver = _driver(
            self.offsets, settings.offsets_topic, settings, settings.offsets_replicas_max, SETTLE_SECONDS
        )
        self._status_driver = _driver(self.statuses, settings.status_topic, settings, settings.status_replicas_max)
        self.submit = self._config_driver.submit
        self.submit_offsets = self._offset_driver.submit
        self.submit_status = self._status_driver.submit
        self.provided_topics = ProvidedTopics(self.configs, settings.restrictions, self.submit)
        self.worker: Worker | None = None
        self._status_writer = StatusWriter(self.statuses, self._status_driver)
        self._fencing: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._supervisor: Supervisor
        self._api = api = ConnectApi(self)
        self.metrics = ServiceMetrics(
            "connect", partial(add_worker_metrics, self._runners, api.statuses, api.health.jobs), self.not_ready
        )
        self._authenticator = authenticator_for(settings.security, settings.clients, "connect")
        self.app = application(
            api.routes(), write_error, not_ready=self.not_ready, metrics=self.metrics, authenticator=self._authenticator
        )

    async def start(self, connectors: Mapping[str, Mapping[str, str]] | None = None) -> None:
        """Read what is stored, create or update ``connectors``, and join the other workers. Raises ``HttpError``."""
        self._supervisor = Supervisor()
        await asyncio.gather(*(driver.start() for driver in self._drivers))
        self.quotas.start()
        await self.provided_topics.check()
        for name, config in (connectors or {}).items():
            await self.submit(partial(self.configs.put, name, config, keeps_pin=True))
        self.worker = Worker(self, self.configs, catch_up=self._config_driver.catch_up)
        self.worker.start()
        self._supervisor.spawn(self._status_writer.run(), "status of tasks")
        self._supervisor.spawn(self.provided_topics.run(), "offsets topics of config providers")
        self._supervisor.spawn(self.authors.watch(self._authored, self._revoke), "authors")

    async def stop(self) -> None:
        """Stop the connectors and disconnect."""
        if self._authenticator is not None:
            self._authenticator.close()
        await self._api.verifications.stop()
        if self.worker is not None:
            await self.worker.stop()
            await self._supervisor.stop()
            await self._status_writer.finish()
        await self.quotas.stop()
        await asyncio.gather(*(driver.stop() for driver in self._drivers))

    def not_ready(self) -> str | None:
        """Return why this worker cannot serve, or None if it can."""
        reasons = [driver.not_ready() for driver in self._drivers]
        failure = None if self.worker is None else self.worker.failure
        return next((reason for reason in [*reasons, failure] if reason is not None), None)

    # For the REST API

    def status_of(self, task: TaskId) -> Status:
        """Return the state of a task, wherever it runs."""
        if self.worker is not None and (runner := self.worker.runners.get(task)) is not None:
            return self._status(runner)
        stored = self.statuses.find(task)
        if stored is not None and stored.worker_id not in (self.settings.worker_id, NO_WORKER):
            return stored
        latest = self._status_writer.latest(task)
        return Status(
            state="UNASSIGNED",
            worker_id=self.settings.worker_id,
            generation=-1,
            health=self.earlier_drops(task),
            task_config=UNSET if latest is None else latest.task_config,
        )

    def former_tasks(self) -> list[TaskId]:
        """Return the tasks that have dropped records, and that their connector no longer has."""
        counts = self.configs.task_counts
        return [
            task
            for task in self._status_writer.tasks_with_drops()
            if task.connector in self.configs.connectors and task.task >= counts.get(task.connector, 0)
        ]

    def forget_drops(self, connector: str) -> None:
        """Forget the dropped records of a connector that was deleted, or that starts over."""
        for task in self._status_writer.tasks_with_drops():
            if task.connector == connector and (status := self._status_writer.latest(task)) is not None:
                exists = task.task < self.configs.task_counts.get(connector, 0)
                self._status_writer.set_status(task, replace(status, health=TaskHealth()) if exists else None)

    def set_log_level(self, logger: str, level: str) -> None:
        """Set a level in this process and in those of its tasks."""
        self.log_levels.set(logger, level, time_ns() // 1_000_000)
        for runner in self._runners():
            self._supervisor.spawn(runner.send_log_levels(), "log levels")

    def configured(self, connector: str, properties: Mapping[str, str]) -> tuple[Values, ConnectorClients]:
        """Return a stored connector's settings with these properties, and its clients'. Raises ``ConfigError``."""
        settings = self.settings.of_team(self.configs.teams.get(connector))
        restrictions = settings.restrictions
        values = ConnectorConfig(properties, restrictions, stored=True).values
        for refusal in override_errors(values, restrictions.override_policy, restrictions.directories):
            raise refusal
        return values, settings.connector_clients.overridden(values)

    async def fence_producers(self, connector: str) -> None:
        """Fence all producers that may still write for a source. Raises ``KafkaError``."""
        tasks = range(max(1, self.configs.fenced_counts.get(connector, 1)))
        clients = self.settings.connector_clients
        # Releases without these settings fenced with the worker's admin client, and ACLs may be made for that.
        if any(key.startswith((OFFSETS_TOPIC, LOGIN_PREFIX)) for key in self.configs.connectors.get(connector, ())):
            _, clients = self.configured(connector, self.configs.effective(connector))
        async with Admin.from_config(clients.admin) as admin:
            results = await admin.fence_producers(
                [transactional_id(self.settings.group_id, connector, n) for n in tasks]
            )
        for result in results.values():
            if isinstance(result, KafkaError):
                raise result

    # For the runners

    async def fence_earlier_tasks(self, connector: str, task_count: int) -> None:
        """Fence a source's producers if its number of tasks has changed: its work is then divided differently."""
        async with self._fencing.setdefault(connector, asyncio.Lock()):
            await self._config_driver.catch_up()
            if self.configs.fenced_counts.get(connector, 1) != task_count:
                await self.fence_producers(connector)
                await self.submit(lambda: self.configs.record_fencing(connector, task_count))

    async def settled_offsets(self, connector: str) -> list[dict[str, Any]]:
        # The mark means nothing. When it is read, all transactions before it have ended.
        mark = offset_record(connector, {}, None)
        await self.submit_offsets(lambda: Decision(records=(mark,), response=True))
        return self.offsets.every(connector)

    async def copy_offsets(self, records: Sequence[TopicRecord]) -> None:
        await self._offset_driver.write(records)

    def earlier_drops(self, task: TaskId) -> TaskHealth:
        status = self._status_writer.latest(task)
        return status.health.only_drops() if status is not None and status.health else TaskHealth()

    def quota_of(self, connector: str) -> UserQuota:
        return self.quotas.of(self.configs.authors.get(connector), READS + WRITES)

    def status_changed(self, runner: Runner) -> None:
        name, number = runner.task
        # The loss of a task outlasts a lower tasks.max.
        has_loss = bool(runner.health.dropped) and name in self.configs.connectors
        is_kept = has_loss or number < self.configs.task_counts.get(name, 0)
        self._status_writer.set_status(runner.task, self._status(runner) if is_kept else None)

    def topics_used(self, task: TaskId, topics: Sequence[str]) -> None:
        if self.settings.tracks_topics and task.connector in self.configs.connectors:
            self._status_writer.add_topics(task, topics)

    def _authored(self) -> list[AuthoredJob]:
        return [
            AuthoredJob(name, author, author_needs(name, is_member=name in self.configs.members))
            for name, author in self.configs.authors.items()
            if name not in self.configs.revoked
        ]

    async def _revoke(self, job: AuthoredJob, reason: str) -> None:
        who = "A user who manages it" if job.name in self.configs.teams else "An administrator"
        reason += f". {who} can resume it, and becomes its author"
        await self.submit(lambda: self.configs.revoke(job.name, job.author, reason))

    def _status(self, runner: Runner) -> Status:
        generation = -1 if self.worker is None else self.worker.generation
        return Status(
            state=runner.state,
            trace=runner.trace,
            worker_id=self.settings.worker_id,
            generation=generation,
            health=UNSET if runner.health == TaskHealth() else runner.health,
            task_config=runner.task_config or UNSET,
        )

    def _runners(self) -> list[Runner]:
        return [] if self.worker is None else list(self.worker.runners.values())

    @property
    def _drivers(self) -> tuple[TopicDriver, ...]:
        return self._config_driver, self._offset_driver, self._status_driver

    async def _pass_recapture(self, runner: Runner, request: Recapture) -> None:
        """A source accepts a request with its offsets. A sink has none for that, so its answer is stored here."""
        if (refusal := await runner.send_recapture(request)) is not None:
            with suppress(KafkaError):  # The request is sent again.
                await self.submit(lambda: self.configs.record_resync(request, refusal))

    def _config_changed(self) -> None:
        # Log levels that were requested before this worker started do not concern it.
        if self.worker is None:
            return
        self.worker.changed()
        self.provided_topics.changed()
        if self.configs.recaptured is not None:
            name, request = self.configs.recaptured
            if (runner := self.worker.runners.get(TaskId(name, 0))) is not None:
                self._supervisor.spawn(self._pass_recapture(runner, request), "recapture")
        for logger, (offset, level) in self.configs.log_levels.items():
            if offset == self.configs.offset and level in LEVELS:
                self.set_log_level(logger, level)


def _driver(
    machine: TopicMachine,
    topic: str,
    settings: WorkerSettings,
    replicas_max: int | None = None,
    timeout_seconds: float = 10.0,
) -> TopicDriver:
    described = MachineTopic(
        name=topic, replicas_max=replicas_max or settings.replicas_max, timeout_seconds=timeout_seconds
    )
    return TopicDriver(machine, described, settings.clients)
