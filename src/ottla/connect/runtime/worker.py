"""One worker: its membership in the group of all workers, and the tasks that it has.

The leader of the group assigns the tasks. A rebalance stops all of them first, so no task is ever at two workers. A
connector whose number of tasks has changed waits for a rebalance, so that its old and new tasks never run together. A
worker that is alone needs no rebalance.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

from ottla.client import Admin, KafkaError
from ottla.client.worker_group import WorkerAssignment, WorkerGroup
from ottla.connect.runtime.config_store import Configs
from ottla.connect.runtime.group_protocol import (
    PROTOCOL,
    PROTOCOL_TYPE,
    Assignment,
    WorkerState,
    assign,
    read_assignment,
    write_assignment,
    write_state,
)
from ottla.connect.runtime.runner import Runner, RunnerHost
from ottla.connect.runtime.stored_json import TaskId
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

log = get_logger(__name__)

JOIN_AGAIN_SECONDS: Final = 10.0
STOP_SECONDS: Final = 2.0


class Worker:
    """Runs the tasks that the group gives to this process."""

    def __init__(self, host: RunnerHost, configs: Configs, *, catch_up: Callable[[], Awaitable[None]]) -> None:
        """``catch_up`` reads the configurations to their end."""
        self.runners: dict[TaskId, Runner] = {}
        self.generation = -1
        self.failure: str | None = None
        """Why this worker is in no group."""
        self._settings = host.settings
        self._host = host
        self._configs = configs
        self._catch_up = catch_up
        self._group: WorkerGroup | None = None
        self._leads = self._alone = False
        self._assigned: frozenset[TaskId] = frozenset()
        self._assigned_at = -1
        """The offset in the config topic on which the assignment is based."""
        self._restarted_at = -1
        """The offset up to which restart requests have been carried out."""
        self._changed = asyncio.Event()
        self._stopping: dict[TaskId, asyncio.Task[None]] = {}
        """For the ``runners`` that are being stopped."""
        self._supervisor = Supervisor()
        self._member: asyncio.Task[None] | None = None

    def start(self) -> None:
        # What was asked for before this worker began does not concern its connectors.
        self._restarted_at = self._configs.offset
        self._member = self._supervisor.spawn(self._be_member(), "worker group")
        self._supervisor.spawn(self._follow(), "connectors")
        self._supervisor.spawn(self._host.sink_offsets.run(self._idle_tasks), "sink offsets")

    async def stop(self) -> None:
        """Stop the connectors, then leave the group, so that another worker takes them over at once."""
        if self._member is not None:
            self._member.cancel()
            await asyncio.wait((self._member,))
        try:
            async with asyncio.timeout(STOP_SECONDS):
                await self._supervisor.stop()
        except TimeoutError:
            log.warning("abandoning connectors that did not stop")

    def changed(self) -> None:
        """Look at the configurations again: one has changed."""
        self._changed.set()

    # The group

    def protocols(self) -> Sequence[tuple[str, bytes]]:
        return ((PROTOCOL, write_state(WorkerState(self._url, self._configs.offset))),)

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        """Share the tasks among the members. Called on the leader."""
        del protocol
        # What any member has seen is in the topic now.
        await self._catch_up()
        shares = assign(self._all_tasks(), members)
        assert self._group is not None
        leader = self._group.member_id
        self._alone = len(members) == 1
        return {
            member: write_assignment(
                Assignment(
                    leader=leader, leader_url=self._url, config_offset=self._configs.offset, tasks=shares[member]
                )
            )
            for member in members
        }

    async def revoked(self) -> None:
        """Stop all tasks."""
        self._assigned, self._leads, self._alone = frozenset(), False, False
        self._reconcile()
        if self._stopping:
            await asyncio.wait(self._stopping.values())
        await self._host.sink_offsets.wait_renewals()

    async def assigned(self, assignment: WorkerAssignment) -> None:
        """Start the tasks of a new assignment."""
        given = read_assignment(assignment.data)
        await self._catch_up()
        self.generation, self.failure = assignment.generation, None
        self._leads = assignment.leader_id == assignment.member_id
        self._assigned, self._assigned_at = frozenset(given.tasks), given.config_offset
        self._changed.set()

    @property
    def _url(self) -> str:
        return f"http://{self._settings.worker_id}/"

    async def _be_member(self) -> None:
        name = f"connect-{self._settings.worker_id}"
        config = {**self._settings.clients, "client.id": name}
        while True:
            try:
                await self._end_former_self(name)
                async with self._make_group(config) as group:
                    self._group = group
                    await group.run()
            except (ConnectionError, KafkaError, ValueError) as error:
                self.failure = f"this worker cannot join the group {self._settings.group_id!r}: {error}"
                log.error("worker has not joined its group", group=self._settings.group_id, reason=error)
            finally:
                self._group = None
            await asyncio.sleep(JOIN_AGAIN_SECONDS)

    def _make_group(self, config: Mapping[str, Any]) -> WorkerGroup:
        return WorkerGroup(
            config,
            self._settings.group_id,
            PROTOCOL_TYPE,
            self,
            session_timeout_ms=self._settings.session_timeout_ms,
            heartbeat_interval_ms=self._settings.heartbeat_interval_ms,
        )

    async def _end_former_self(self, client_id: str) -> None:
        """End the membership of a process that was killed at this worker's address: the group would wait for it."""
        async with Admin.from_config(self._settings.clients) as admin:
            group = (await admin.describe_groups([self._settings.group_id]))[self._settings.group_id]
            if isinstance(group, KafkaError):
                return
            former = [member.member_id for member in group.members if member.client_id == client_id]
            if former:
                await admin.remove_members(self._settings.group_id, member_ids=former, reason="the worker restarted")

    # The tasks

    async def _follow(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            if self._leads and self._alone:
                self._assigned, self._assigned_at = frozenset(self._all_tasks()), self._configs.offset
            elif self._leads and self._group is not None and any(map(self._is_resized, self._configs.connectors)):
                self._group.rejoin()
            self._reconcile()

    def _reconcile(self) -> None:
        """Start the tasks that should run here, stop those that should not, and restart those whose settings have
        changed or that are asked to. A task that is slow to stop delays only the tasks of its own connector."""
        for task, runner in self.runners.items():
            if task not in self._stopping and self._has_to_stop(runner):
                self._stopping[task] = self._supervisor.spawn(self._retire(runner), f"stop of task {task}")
        self._restarted_at = self._configs.offset
        busy = {task.connector for task in self._stopping}
        for task in filter(self._should_run, sorted(self._assigned - self.runners.keys())):
            if task.connector not in busy:
                count = self._configs.task_counts[task.connector]
                team = self._configs.teams.get(task.connector)
                self.runners[task] = runner = Runner(task, count, self._config(task.connector), self._host, team)
                runner.start(self._supervisor)

    async def _retire(self, runner: Runner) -> None:
        try:
            await runner.stop()
        finally:
            del self._stopping[runner.task]
        del self.runners[runner.task]
        self._reconcile()

    def _has_to_stop(self, runner: Runner) -> bool:
        name, number = runner.task
        for request in filter(None, map(self._configs.restarts.get, [(name, None), (name, number)])):
            if request.offset > self._restarted_at and (runner.state == "FAILED" or not request.only_failed):
                return True
        if not self._should_run(runner.task):
            return True
        return runner.config != self._config(name) or runner.team != self._configs.teams.get(name)

    def _should_run(self, task: TaskId) -> bool:
        name = task.connector
        return (
            task in self._assigned
            and name in self._configs.connectors
            and self._configs.target(name) == "STARTED"
            and not self._is_resized(name)
        )

    def _idle_tasks(self) -> list[TaskId]:
        """Return the assigned tasks whose offsets no run has taken over."""
        holding = {task for task, runner in self.runners.items() if runner.holds_offsets}
        # After a resize, the tasks that still run have partitions of the new ones.
        busy = {runner.task.connector for runner in self.runners.values() if self._has_to_stop(runner)}
        return [
            task
            for task in self._assigned - holding
            if task.connector in self._configs.connectors
            and task.connector not in busy
            and not self._is_resized(task.connector)
        ]

    def _is_resized(self, name: str) -> bool:
        """Return True if the assignment does not know a connector's present number of tasks."""
        return self._configs.resized_at[name] > self._assigned_at

    def _all_tasks(self) -> list[TaskId]:
        return [task for name in self._configs.connectors for task in self._configs.tasks(name)]

    def _config(self, name: str) -> dict[str, str]:
        return self._settings.of_team(self._configs.teams.get(name)).with_converters(self._configs.effective(name))
