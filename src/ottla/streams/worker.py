"""Runs the tasks of an application in one process: reads, processes, writes and commits.

The processes of an application are one consumer group. After a retriable error the worker does what a restart would
do: it aborts, backs off, brings its state up to date, and resumes from the committed offsets. Any other error ends it.
It also restarts, after a commit, when it has to begin to repartition an input (``streams/partitioning``).
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Collection
from contextlib import AsyncExitStack, ExitStack, nullcontext
from copy import copy
from functools import partial
from math import inf
from typing import Final

from ottla.client import Admin, Consumer, KafkaError, RebalanceListener, RecordBatch, TopicPartition
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.errors import is_retriable
from ottla.services.offset_retention import keep_offsets
from ottla.streams.batch import Output
from ottla.streams.directories import StateDirectory, TemporaryState
from ottla.streams.embedding import NoListener, Pacing, WorkerListener
from ottla.streams.errors import TopologyError
from ottla.streams.partitioning.inputs import with_repartitioned
from ottla.streams.queries.inspector import Inspector
from ottla.streams.runtime.assignor import ExternalTopics, GroupAssignment, TaskAssignor, TaskId
from ottla.streams.runtime.commit_schedule import CommitSchedule
from ottla.streams.runtime.committer import Committer
from ottla.streams.runtime.global_stores import GlobalStore, load_all
from ottla.streams.runtime.health import Health
from ottla.streams.runtime.idleness import confirm_end_offsets
from ottla.streams.runtime.inputs.poller import Poller
from ottla.streams.runtime.inputs.reader import Reader
from ottla.streams.runtime.intake import Intake
from ottla.streams.runtime.keyed_inputs import KeyedInputs
from ottla.streams.runtime.limits import steps, stopping
from ottla.streams.runtime.limits.steps import StepPlanner
from ottla.streams.runtime.limits.stopping import stop_deadline
from ottla.streams.runtime.limits.ticks import Ticks
from ottla.streams.runtime.processing import Inline, Processing
from ottla.streams.runtime.restorer import Restorer
from ottla.streams.runtime.settings import Program, settings_of
from ottla.streams.runtime.standbys import Standbys
from ottla.streams.runtime.tasks import AssignedTasks
from ottla.streams.runtime.topics import create_topics, purge
from ottla.streams.runtime.watermarks.discovery import Discovery, KnownWriters
from ottla.streams.runtime.watermarks.observer import Observer
from ottla.streams.runtime.watermarks.stages import stages_of
from ottla.streams.runtime.writer import Writer
from ottla.streams.stores.mapped_pages import MAPPED_PAGES

log = get_logger(__name__)

POLL_SECONDS: Final = 0.1
TURN_SECONDS: Final = 1.0
"""How long queued records are processed before the next poll."""
BACKOFF_SECONDS: Final = (0.5, 10.0)
"""The first and the longest delay after a retriable error."""


class Worker(RebalanceListener):
    """One process of an application. Without ``processing``, its functions run on the event loop."""

    def __init__(self, app: Program, processing: Processing | None = None, pacing: Pacing | None = None) -> None:
        """Raises ``ConfigError`` for a setting that the application cannot obey."""
        self.listener: WorkerListener = NoListener()
        """Replace it before ``run``, and ``known_writers`` too."""
        self.known_writers = KnownWriters()
        self.program: Final = app
        self._pacing = pacing or Pacing()
        self._settings = settings_of(app)
        self._processing = processing or Inline()
        self._stopping = asyncio.Event()
        self._connecting: asyncio.Timeout | None = None
        """The timeout of the first connection, while it lasts. ``stop`` lets it expire."""
        self._stopped_at = inf
        self._health = Health()
        self._keyed_inputs = KeyedInputs(app.topology, self._settings, self._health)
        self._assemble(app)
        self.inspector = self._make_inspector()

    def _assemble(self, app: Program) -> None:
        """Make the parts for one run of a topology."""
        self._app = app
        self._parts = app.topology.split()
        self._planners: dict[int, StepPlanner] = {}
        """The step planner of each sub-topology."""
        self._round: deque[TaskId] = deque()
        """The tasks that have not had their step in the current round, which may take several turns."""
        self._joined = False
        self._observes_idleness = asyncio.Event()
        """Set once a task has run that reacts to idle input."""
        self._rewind_due = False
        """Whether there was an error since the last commit: then all tasks resume from there."""
        self._commits = CommitSchedule(app.commit_interval_ms, app.topology.max_wait_ms())
        self._transaction_seconds = (
            self._settings.producer["transaction_timeout_ms"] / 1000 if app.exactly_once else inf
        )
        self._lock = asyncio.Lock()
        """Held while tasks are started, run or committed, so that no partition is revoked in the middle."""
        self._restorer = Restorer(app.name, self._settings, self._lock, self._health.record)
        self._standbys = Standbys(app.topology, self._restorer, self._settings.replication.acceptable_lag)
        self._assignor = self._make_assignor()
        self._consumer: Consumer = Consumer(
            **self._settings.consumer,
            topics=sorted(topic for part in self._parts for topic in part.topics),
            assignors=(self._assignor.for_consumer(),),
            listener=self,
        )
        self._poller = Poller(self._consumer, self._settings.consumer["session_timeout_ms"])
        self._tasks: AssignedTasks = AssignedTasks(
            app,
            self._settings,
            self._consumer,
            restorer=self._restorer,
            processing=self._processing,
            standbys=self._standbys,
            keyed_inputs=self._keyed_inputs,
        )
        self._running = self._tasks.running
        self._reader = Reader(self._consumer, self._tasks, self._keyed_inputs, self._health, self._settings)
        self._ticks = Ticks(self._running, self._transaction_seconds / 2)
        self._globals = [
            GlobalStore(app, part, self._settings, self._processing, self._lock) for part in app.topology.global_parts
        ]
        self._state = ExitStack()
        """Closes the stores, and then their directory."""
        self._writer: Writer
        self._committer: Committer
        self._observer: Observer

    @property
    def has_joined(self) -> bool:
        return self._joined

    @property
    def is_restored(self) -> bool:
        """True if this process has joined its group, and all its tasks have their state."""
        return self._joined and len(self._running) == len(self._tasks.stores)

    @property
    def has_uncommitted_state(self) -> bool:
        return any(store.buffered_bytes for stores in self._tasks.stores.values() for store in stores.values())

    @property
    def assignment(self) -> GroupAssignment:
        """The tasks and the ``application.server`` of each member, as of the last rebalance."""
        return self._assignor.assignment

    def stop(self) -> None:
        """Commit, then end ``run``. If that takes too long, it ends without the commit."""
        self._stopped_at = min(self._stopped_at, time.monotonic())
        self._stopping.set()
        self._poller.wake()
        connecting, self._connecting = self._connecting, None
        if connecting is not None:
            connecting.reschedule(0.0)

    async def run(self) -> None:
        """Run until ``stop``. Raises errors that end the application."""
        async with stop_deadline(self._stopping, self._give_up_commit):
            await self._connect_and_run()
            while self._keyed_inputs.is_outdated and not self._stopping.is_set():
                self._joined = False
                await self._connect_and_run()

    def _give_up_commit(self) -> None:
        self._rewind_due = True
        reason = "a function has not returned" if self._processing.is_busy else "the cluster has not answered"
        log.warning("stopping without a commit", app=self._app.name, reason=reason)
        if self._processing.is_busy:
            self._tasks.abandon()
            self._state.pop_all()

    async def _connect_and_run(self) -> None:
        if not self._parts:
            raise TopologyError("the application has no input topic")
        if not await self._create_topics():
            return
        app = self._app
        instance = self._open_state()
        transactional_id = f"{app.name}-{instance}" if app.exactly_once else None
        self._writer = Writer(self._settings.producer, transactional_id, self._tasks.partitioning)
        supervisor = Supervisor(log_failure=False)
        try:
            self._committer = Committer(app, self._settings, self._writer, self._consumer, self._restorer.extents)
            supervisor.spawn(self._restorer.run(), "restore")
            supervisor.spawn(keep_offsets(partial(Admin, **self._settings.admin), self._groups_left), "keep offsets")
            if app.topology.repartition_topics():
                supervisor.spawn(purge(self._committer.purgeable, self._settings), "purge")
            if not await load_all(self._globals, supervisor, self._stopping):
                return
            async with self._consumer:
                supervisor.spawn(
                    confirm_end_offsets(self._running, self._consumer, self._observes_idleness), "confirm end offsets"
                )
                supervisor.spawn(self._observer.discovery.run(), "find upstream applications")
                supervisor.spawn(self._observer.run(), "observe upstream tasks")
                supervisor.spawn(self._reader.watch_partitions(lambda: self.assignment.partitions), "watch partitions")
                await self._run(supervisor)
        finally:
            await self._close(supervisor)

    def _make_assignor(self) -> TaskAssignor:
        app = self._app
        return TaskAssignor(
            self._parts,
            self._settings.replication,
            lambda: self._standbys.local_state(self._tasks.stores, self._running),
            self._settings.application_server,
            ExternalTopics.of(app.topology, (app.dead_letter_topic, app.late_topic)),
            stages=stages_of(app.name, self._parts),
        )

    def _make_inspector(self) -> Inspector:
        return Inspector(
            topology=self._app.topology,
            parts=self._parts,
            settings=self._settings,
            consumer=self._consumer,
            assignor=self._assignor,
            tasks=self._tasks,
            standbys=self._standbys,
            global_stores={table.name: table for table in self._globals},
            restorer=self._restorer,
            health=self._health,
            is_rewinding=lambda: self._rewind_due,
        )

    def _groups_left(self) -> list[str]:
        """Return the group if this worker is outside it: it loads global tables, or has missed its poll interval."""
        return [self._app.name] if self._consumer.group_metadata().generation_id < 0 else []

    async def _close(self, supervisor: Supervisor) -> None:
        """Take each of these steps, from the last to the first, even if the one before fails or is cancelled."""
        async with AsyncExitStack() as stack:
            stack.callback(self._reader.close)
            stack.callback(self._state.close)
            stack.push_async_callback(self._writer.close)
            stack.push_async_callback(self._keyed_inputs.close)
            stack.push_async_callback(lambda: self._tasks.close(list(self._tasks.stores)))
            await supervisor.stop()

    def _open_state(self) -> str:
        """Open the state directory and the global stores. Return the name of this instance."""
        app = self._app
        if self._settings.mapped_bytes_max is not None:
            MAPPED_PAGES.budget_bytes = self._settings.mapped_bytes_max
        with ExitStack() as stack:
            directory = (
                TemporaryState()
                if app.state_dir is None
                else StateDirectory(app.state_dir / app.name, app.process_number)
            )
            stack.callback(directory.close)
            self._standbys.open(directory)
            stack.callback(self._standbys.close)
            for table in self._globals:
                table.open(directory, stack)
                self._tasks.global_stores[table.store.spec.name] = table.store
            self._state = stack.pop_all()
        return directory.instance

    async def _create_topics(self) -> bool:
        """Create the application's topics. Return False if ``stop`` came before the cluster was reached."""
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(None) as self._connecting:
                    admin = await stack.enter_async_context(Admin(**self._settings.admin))
                    await self._choose_topology(admin)
            except TimeoutError:
                if not self._stopping.is_set():
                    raise
                return False
            finally:
                self._connecting = None
            # This is not interrupted: a topic could be created after the application has ended.
            app = self._app
            side_outputs = app.dead_letter_topic, app.late_topic
            partition_counts = await create_topics(app.topology, admin, self._settings, side_outputs)
        self._tasks.cluster_topics = partition_counts.keys()
        self._tasks.partitioning.counts.update(partition_counts)
        for warning in self._tasks.ordering.warnings():
            log.warning(warning, app=app.name)
        self._observer = Observer(
            app,
            self._settings,
            self._tasks,
            partition_counts,
            discovery=Discovery(stages_of(app.name, self._parts), self.known_writers, self._settings, self._health),
            health=self._health,
            wake=self._poller.wake,
        )
        return True

    async def _choose_topology(self, admin: Admin) -> None:
        """Repartition the inputs that need it. After a run, all parts are made anew in any case."""
        has_run = self._keyed_inputs.is_outdated
        placements = await self._keyed_inputs.choose(admin)
        if placements or has_run:
            app = copy(self.program)
            app.topology = with_repartitioned(app.topology, placements)
            self._assemble(app)
            self.inspector.continue_with(self._make_inspector())

    async def _run(self, supervisor: Supervisor) -> None:
        self._health.is_running = True
        self._commits.restart()
        resumed_at = time.monotonic()
        backoff = Backoff(*BACKOFF_SECONDS)
        try:
            while not self._stopping.is_set() and not self._keyed_inputs.is_outdated:
                if supervisor.failure.done():
                    raise supervisor.failure.result()
                try:
                    await self._turn()
                except Exception as error:
                    self.listener.on_state_outdated()
                    if not is_retriable(error):
                        raise
                    log.warning("resuming from the last commit", app=self._app.name, error=error)
                    self._health.record(error)
                    self._rewind_due = self._health.is_retrying = True
                    if time.monotonic() - resumed_at > BACKOFF_SECONDS[1]:
                        backoff.reset()
                    async with self._lock:
                        await self._writer.abort()  # An open transaction would hold up readers meanwhile.
                    await backoff.wait(self._stopping)
                    resumed_at = time.monotonic()
            async with self._lock:
                await self._commit_last()
            if self._stopping.is_set():
                await self._emit_pending_results()
        except BaseException:
            # A batch may be processed in part: it must not be committed when partitions are revoked.
            self._rewind_due = True
            raise
        finally:
            self._health.is_running = False
            if self._keyed_inputs.is_outdated:
                self.listener.on_state_outdated()
            else:
                self.listener.on_stopped()

    async def _turn(self) -> None:
        """Poll for records, and process them."""
        self.listener.on_turn()
        await self._keyed_inputs.before_tasks_start()
        if self._keyed_inputs.is_outdated:
            return
        async with self._lock:
            if self._rewind_due:
                await self._rewind()
            self._committer.forget(await self._tasks.start_restored())
            self._update_standbys()
        if any(intake.task.observes_idleness for intake in self._running.values()):
            self._observes_idleness.set()
        await self._reader.check_topics_if_due()
        if not self._pacing.paused:  # The inputs of a new task stay paused until this resumes them.
            await self._reader.regulate()
        batches = await self._poll()
        for batch in filter(len, batches):
            self._reader.enqueue(batch)
        await self._keyed_inputs.before_processing(batches)
        # Otherwise the records stay queued, so the commit does not pass them.
        if not self._keyed_inputs.is_outdated:
            await self._process_queued(batches)

    async def _process_queued(self, batches: list[RecordBatch]) -> None:
        await self._observer.find_writers(batch.topic for batch in filter(len, batches))
        self._observer.advance(self.assignment.partitions)
        await self.listener.prepare(batches)
        ends_at = time.monotonic() + TURN_SECONDS
        busy = True
        while busy and not self._stopping.is_set() and not self._rewind_due and time.monotonic() < ends_at:
            async with self._lock:
                busy = await self._process(ends_at)
                if self._ticks.is_due():
                    await self._tick()
                if self._seconds_to_commit() <= 0 or self._tasks.needs_early_commit():
                    await self._commit()
            await asyncio.sleep(0)
        if not self._pacing.paused:
            self._observer.request_if_needed()
        if self._observer.has_outdated_tasks():
            async with self._lock:
                await self._restart_tasks()
        if self._observer.wants_rebalance(self.assignment.partitions):
            log.info("an input topic has gained partitions: rebalancing", app=self._app.name)
            self._consumer.enforce_rebalance()

    async def _poll(self) -> list[RecordBatch]:
        needs_turns = not self._pacing.sleeps_when_idle or self._rewind_due or not self.is_restored
        needs_turns = needs_turns or any(intake.needs_turns() for intake in self._running.values())
        seconds = self._poll_seconds()
        if seconds == POLL_SECONDS and not needs_turns:  # Without new records, nothing happens until the commit.
            seconds = max(seconds, min(TURN_SECONDS, self._seconds_to_commit()))
        return await self._poller.poll(seconds, may_sleep=not needs_turns and not self._writer.open)

    def _update_standbys(self) -> None:
        assigned = self.assignment.own
        self._standbys.update(assigned, self._tasks.stores)
        if self._standbys.wants_rebalance(assigned):
            log.info("a warm-up replica has caught up: rebalancing", app=self._app.name)
            self._consumer.enforce_rebalance()

    def _poll_seconds(self) -> float:
        """Return how long to wait for records: not at all while others can be processed."""
        if self._has_work():
            return 0.0
        if not self._writer.open:
            return POLL_SECONDS
        return min(POLL_SECONDS, max(0.0, self._seconds_to_commit()))

    def _seconds_to_commit(self) -> float:
        intakes = self._running.values()
        seconds = self._commits.seconds_left(intake.task for intake in intakes)
        delay_seconds = (self._pacing.backlog_commit_interval_ms - self._app.commit_interval_ms) / 1000
        # After a sleep the commit is due in any case, and looking for a backlog is much of an idle turn.
        if delay_seconds > 0 and seconds + delay_seconds > 0 and any(intake.has_backlog() for intake in intakes):
            seconds += delay_seconds
        return seconds

    async def _process(self, ends_at: float) -> bool:
        """Give each task a step, until the turn ends. Return whether there is more work."""
        if not self._round:
            self._round.extend(self._running)
        while self._round:
            task_id = self._round.popleft()
            intake = self._running.get(task_id)
            if intake is None or not intake.is_ready(time.monotonic()):
                continue
            await self._step(self._planner_of(task_id, intake), intake)
            # One round over many tasks may outlast the transaction, or outgrow the write buffers.
            if time.monotonic() >= ends_at or self._stopping.is_set() or self._tasks.needs_early_commit():
                break
        return self._has_work()

    def _planner_of(self, task_id: TaskId, intake: Intake) -> StepPlanner:
        part, _ = task_id
        if part not in self._planners:
            deadline_seconds = max(steps.DEADLINE_SECONDS, self._transaction_seconds if self._app.exactly_once else 0)
            self._planners[part] = StepPlanner(
                intake.task.concurrency,
                deadline_seconds if self._processing.is_concurrent else None,
                risky_seconds=self._transaction_seconds / 2,
            )
        return self._planners[part]

    async def _step(self, planner: StepPlanner, intake: Intake) -> None:
        """Process some records of a task, and write the results."""
        task = intake.task
        step = planner.plan(time.monotonic())
        # A step that may outlast a transaction runs outside one, and so does the flush after it.
        is_risky = step.is_risky and self._app.exactly_once
        if is_risky and self._writer.open:
            await self._commit()
        if self._rewind_due:
            return
        began = time.monotonic()
        work_before = task.work_done
        process = partial(
            task.process,
            min(step.records_max, self._settings.consumer.get("max_poll_records", step.records_max)),
            intake.awaited(began),
            lags=intake.lags(),
            batch_records_max=step.batch_records_max,
            ends_at=step.ends_at,
            takes_input=not self._stopping.is_set(),
        )
        try:
            with steps.interrupting(task.interruption, step.deadline_seconds):
                outputs = await self._call(process)
            if is_risky:
                outputs += await self._call(task.flush)
        finally:
            planner.observe(task.work_done - work_before, time.monotonic() - began, self.listener.step_seconds_max())
        await self._writer.write(outputs)

    async def _tick(self) -> None:
        """Let the tasks react to the wall clock."""
        is_risky = self._ticks.is_risky()
        if is_risky and self._writer.open:
            await self._commit()
        if self._rewind_due or not self._running:
            return
        if outputs := await self._call(self._ticks.plan(flushes=is_risky)):
            await self._writer.write(outputs)

    async def _call(self, step: Callable[[], list[Output]]) -> list[Output]:
        self._health.step_began = time.monotonic()
        try:
            return await self._processing.call(step)
        except BaseException:
            self._rewind_due = True  # The task has stopped in the middle of a batch, which must not be committed.
            raise
        finally:
            self._health.step_began = None

    def _has_work(self) -> bool:
        now = time.monotonic()
        return any(intake.is_ready(now) for intake in self._running.values())

    # Commits

    async def _commit(self) -> None:
        """Commit all processed records, or none. After an error nothing is committed until the next rewind."""
        self._commits.restart()
        if self._rewind_due:
            return
        try:
            await self._flush()
            if self._rewind_due:  # Partitions were taken away while a sink was blocked.
                return
            # A client that has consumed the results of this commit must find them in the store, which is written last.
            changing_state = self.listener.changing_state() if self.has_uncommitted_state else nullcontext()
            with self._health.committing(), changing_state:
                self._tasks.count_deleted_input()
                await self._committer.commit(list(self._running.values()))
        except BaseException:
            self._rewind_due = True
            raise
        # Otherwise a commit that outlasts the interval would leave time for only one poll before the next.
        self._commits.restart()
        if self._health.is_retrying and self.is_restored:
            intakes = self._running.values()
            self._health.is_retrying = not all(intake.task.processed or intake.is_caught_up() for intake in intakes)

    async def _flush(self) -> None:
        """Let the tasks finish the work for their processed records, and write the results."""
        flushes = [intake.task.flush for intake in self._running.values()]
        if not flushes:
            return
        began = time.monotonic()
        outputs = await self._call(lambda: [output for flush in flushes for output in flush()])
        if self._app.exactly_once:  # If the transaction may have timed out, single-record steps follow.
            for planner in self._planners.values():
                planner.observe(0, time.monotonic() - began)
        if outputs:
            await self._writer.write(outputs)

    async def _emit_pending_results(self) -> None:
        """Emit and commit the pending results, for a limited time: the application may never be started again."""
        while unfinished := {key: intake for key, intake in self._running.items() if intake.task.has_unfinished_work}:
            for task_id, intake in unfinished.items():
                if self._rewind_due or time.monotonic() >= self._stopped_at + stopping.PENDING_RESULTS_SECONDS:
                    message = "stopping with results that are still to be emitted: the next start emits them"
                    log.warning(message, app=self._app.name, tasks=sorted(unfinished))
                    return
                async with self._lock:
                    if self._running.get(task_id) is intake:
                        await self._take_last_step(self._planner_of(task_id, intake), intake)

    async def _take_last_step(self, planner: StepPlanner, intake: Intake) -> None:
        try:
            await self._step(planner, intake)
        except Exception as error:
            if not is_retriable(error):
                raise
            log.warning("closing tasks without a commit", app=self._app.name, error=error)
            self._rewind_due = True
        await self._commit_last()

    async def _commit_last(self) -> None:
        """Commit before tasks are given up. If that fails their next owner begins from the commit before."""
        try:
            await self._commit()
        except (ConnectionError, KafkaError) as error:
            if not is_retriable(error):
                raise
            log.warning("closing tasks without a commit", app=self._app.name, error=error)

    async def _restart_tasks(self) -> None:
        """Commit, and let all tasks begin anew from there: whether a task sorts an input is fixed while it runs."""
        await self._commit()
        log.info("restarting tasks", app=self._app.name, sorted_inputs=sorted(self._tasks.ordering.sorted_inputs))
        self.listener.on_state_outdated()
        self._rewind_due = True

    async def _rewind(self) -> None:
        """Drop everything since the last commit, and begin all tasks anew from there."""
        await self._writer.abort()
        await self._reader.rewind()
        self._tasks.rewind()
        self._rewind_due = False
        await self._tasks.close([task_id for task_id in self._tasks.stores if not self._tasks.inputs([task_id])])

    # Tasks come and go with their partitions

    def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        self.listener.on_state_outdated()
        self._poller.wake()
        self._reader.schedule_topic_check()  # The deletion of an input topic also triggers a rebalance.
        self._tasks.partitioning.counts.update(self.assignment.partitions)
        self._keyed_inputs.on_assigned(self.assignment.partitions)
        if self._keyed_inputs.is_outdated:  # There may be no changelog for these partitions.
            for partition in partitions:
                self._consumer.pause(partition)
            return
        self._tasks.assign(partitions)
        self._joined = True  # Only now: other threads must not find a joined worker without its tasks.
        if self._assignor.is_outdated(self._consumer.group_metadata().member_id):
            self._consumer.enforce_rebalance()

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        await self._give_up(partitions, lost=False)

    async def on_lost(self, partitions: Collection[TopicPartition]) -> None:
        await self._give_up(partitions, lost=True)

    async def _give_up(self, partitions: Collection[TopicPartition], *, lost: bool) -> None:
        try:
            with self.listener.changing_state():
                async with self._lock:
                    self._rewind_due |= lost
                    await self._commit_last()
                    await self._close_tasks(partitions)
        except BaseException:
            # The partitions go anyway, also if the consumer cancels this call. The rewind closes their tasks.
            self._rewind_due = True
            raise

    async def _close_tasks(self, partitions: Collection[TopicPartition]) -> None:
        task_ids = {self._tasks.id_of(partition.topic, partition.partition) for partition in partitions}
        # A task loses only some inputs if the group's leader does not know a topic of a pattern yet. It is not
        # assigned again, so it stays, and resumes from its last commit.
        staying = {task_id for task_id in task_ids if not set(self._tasks.inputs([task_id])).issubset(partitions)}
        if staying:
            self._rewind_due = True
            task_ids -= staying
        for part, number in task_ids:
            self._reader.forget(TopicPartition(topic, number) for topic in self._parts[part].topics)
        await self._tasks.close(task_ids)
