"""Runs applications on several instances under a random schedule.

Tasks, intakes, commits and the observer are the product's own. Only the worker's loop and the clients are replaced.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Coroutine, Mapping, Sequence
from random import Random
from types import SimpleNamespace

import pytest

from harness.event_time.cases import Case
from harness.event_time.inputs import Event
from harness.event_time.log import NO_TRANSACTION, Entry, Log, LogConsumer, LogWriter
from ottla.client import TopicPartition
from ottla.sql.operators import partials
from ottla.streams import App
from ottla.streams.event_time import runs
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.outputs import initial_flags
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime import intake as intake_module
from ottla.streams.runtime.committer import Committer
from ottla.streams.runtime.copartitioning import internal_partitions
from ottla.streams.runtime.health import Health
from ottla.streams.runtime.intake import Intake
from ottla.streams.runtime.placement import TaskId
from ottla.streams.runtime.settings import settings_of
from ottla.streams.runtime.watermarks import upstream
from ottla.streams.runtime.watermarks.discovery import Discovery, KnownWriters
from ottla.streams.runtime.watermarks.observer import Observer
from ottla.streams.runtime.watermarks.stages import stages_of
from ottla.streams.runtime.writer import ProducerPartitioning
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Task

NAME = "case"
OUTPUT = f"{NAME}-out"
FINAL_ROUNDS_MAX = 2000
QUIET_ROUNDS = 60
PROBE_ROUNDS = 20
"""Enough for held operators to learn of a released hold: two lookups with a round trip for each group."""
_EXTENT = checkpoints.Checkpoint(topic_id=bytes(16), start_offset=0, end_offset=0)


def set_small_limits(random: Random, monkeypatch: pytest.MonkeyPatch, *, pre_aggregates: bool = False) -> None:
    """Let a few hundred records spill to files, pause inputs and be aggregated in advance.

    Each of these happens in some cases, and with ``pre_aggregates`` the last one in all.
    """
    monkeypatch.setattr(runs, "MEMORY_BYTES_MAX", random.choice((0, 5_000, 1 << 20)))
    monkeypatch.setattr(runs, "RUN_ROWS", random.choice((1, 8, 1000)))
    monkeypatch.setattr(runs, "TAKE_BYTES", random.choice((1, 2_000, 1 << 20)))
    monkeypatch.setattr(intake_module, "QUEUED_RECORDS_MAX", random.choice((20, 1000)))
    monkeypatch.setattr(upstream, "WAITING_RECORDS_MAX", random.choice((5, 1000)))
    monkeypatch.setattr(upstream, "WAITING_RECORDS_PER_WRITER", 0)
    monkeypatch.setattr(partials, "UNCOALESCED_RECORDS", 0 if pre_aggregates else random.choice((0, 1000)))


class Instance:
    """One process with its own topology, as some operators share memory within a process."""

    def __init__(self, simulation: Simulation, name: str) -> None:
        self.name = name
        self.running: dict[TaskId, Intake] = {}
        self._simulation = simulation
        self._log = log = simulation.log
        app = simulation.application(name)
        settings = settings_of(app)
        self._parts = app.topology.split()
        self._ordering = Ordering(self._parts)
        self._consumer = LogConsumer(log)
        self._writer = LogWriter(log, name, transactional=app.exactly_once)
        self._committer = Committer(app, settings, self._writer, self._consumer, defaultdict(lambda: _EXTENT))
        tasks = SimpleNamespace(running=self.running, ordering=self._ordering)
        self._partitioning = ProducerPartitioning(settings.producer)
        self._partitioning.counts.update(log.counts)
        self._health = health = Health()
        writers = KnownWriters(stages=tuple(stage for stage in simulation.stages if stage.group != name))
        discovery = Discovery(stages_of(name, self._parts), writers, settings, health)
        self._observer = Observer(
            app, settings, tasks, log.counts, discovery=discovery, health=health, wake=lambda: None, clock=lambda: 0
        )
        self._lookup: Coroutine[None, None, None] | None = None

    def start(self, task_id: TaskId) -> None:
        part, number = self._parts[task_id[0]], task_id[1]
        inputs = [TopicPartition(topic, number) for topic in part.topics]
        inputs = [partition for partition in inputs if partition in self._log.partitions]
        committed = {partition: self._log.committed[self.name].get(partition) for partition in inputs}
        metadata = {partition.topic: offset.metadata for partition, offset in committed.items() if offset is not None}
        stores = {
            spec.name: Store(spec, self._simulation.backends[self.name, spec.name, number]) for spec in part.stores
        }
        processor_metadata = checkpoints.decode_task_metadata(metadata)
        ordering = self._ordering.for_start(part, processor_metadata)
        processor_metadata |= initial_flags(ordering, processor_metadata, resumes=bool(metadata))
        task = Task(
            part,
            number,
            stores,
            processor_metadata=processor_metadata,
            ordering=ordering,
            partitioning=self._partitioning,
            clock=lambda: self._simulation.now_ms,
            splits_work=True,
        )
        for partition, offset in committed.items():
            self._consumer.positions[partition] = 0 if offset is None else offset.offset
        self._consumer.pause(*inputs)
        self._committer.forget(inputs)
        self.running[task_id] = Intake(task, inputs, self._consumer, 0)

    def fetch(self, intake: Intake, partition: TopicPartition, count: int) -> None:
        intake.pause_full()
        for resumable in intake.resumable():
            intake.resume(resumable, {resumable: self._log.stable_end(resumable)})
        if (records := self._consumer.fetch(partition, count)) is not None:
            intake.task.add(records)

    def process(self, intake: Intake, count: int) -> None:
        self._observer.advance({})
        if intake.is_ready(0.0):
            self._writer.write(intake.task.process(count, intake.awaited(0.0), lags=intake.lags()))
        else:
            intake.confirm({partition: self._log.stable_end(partition) for partition in intake.inputs}, 0.0)
            self._writer.write(intake.task.advance(caught_up=intake.has_no_backlog(0.0)))

    def look_up(self) -> None:
        """Let a lookup of offsets take its next round trip."""
        self._observer.advance({})
        self._lookup = self._lookup or self._observer._look_up(self._log)
        try:
            self._lookup.send(None)
        except StopIteration:
            self._lookup = None

    def warnings(self) -> list[str]:
        for _ in range(2):  # A warning needs two equal observations.
            self._observer.request_if_needed()
        return list(filter(None, [self._health.hold_warning]))

    async def commit(self) -> None:
        for intake in self.running.values():
            self._writer.write(intake.task.flush())
        await self._committer.commit(list(self.running.values()))

    async def restart_outdated_tasks(self) -> None:
        if self._observer.has_outdated_tasks():
            await self.commit()
            for task_id in self.stop():
                self.start(task_id)

    def stop(self) -> list[TaskId]:
        """Drop all that is not committed, and return the tasks."""
        self._writer.end("aborted")
        if self._lookup is not None:
            self._lookup.close()
            self._lookup = None
        for intake in self.running.values():
            self._simulation.dropped += intake.task.dropped
            intake.task.close()
        return list(self.running)


class Simulation:
    """``builds`` has the applications by name, and ``counts`` the partitions of all but their internal topics.

    ``dropped`` counts the dropped records of all tasks, including those whose work was not committed.
    ``step_ms`` is how far the wall clock of the operators advances with each step.
    """

    def __init__(
        self,
        builds: Mapping[str, Callable[[App], None]],
        counts: Mapping[str, int],
        events: Sequence[Event],
        random: Random,
        *,
        step_ms: int = 0,
    ) -> None:
        self.now_ms = 0
        self._step_ms = step_ms
        self.dropped: Counter[str] = Counter()
        self.warnings: list[str] = []
        """Those of all instances at the end."""
        self.backends: dict[tuple[str, str, int], MemoryBackend] = defaultdict(MemoryBackend)
        self._builds = builds
        self._random = random
        self._exactly_once = {name: random.random() < 0.7 for name in builds}
        counts = dict(counts)
        self.stages = []
        for name in builds:
            topology = self.application(name).topology
            counts |= internal_partitions(topology, counts)
            self.stages += stages_of(name, topology.split())
        self.log = Log(counts)
        self._unwritten = deque(events)
        self._unassigned = [
            (stage.group, (stage.number, number))
            for stage in self.stages
            for number in range(max(counts[topic] for topic in stage.inputs))
        ]
        self._speeds = {task: random.choice((0.02, 0.3, 1, 1)) for task in self._unassigned}
        self._instances = [Instance(self, name) for name in builds for _ in range(random.randint(1, 3))]
        self._paused: str | None = None

    @classmethod
    def of_case(cls, case: Case, random: Random) -> Simulation:
        counts = {topic.name: topic.partitions for topic in case.topics} | {OUTPUT: 1}
        return cls({NAME: case.build}, counts, case.events, random)

    def application(self, name: str) -> App:
        app = App(name, "127.0.0.1:1", exactly_once=self._exactly_once[name])
        self._builds[name](app)
        return app

    async def run(
        self, output: str = OUTPUT, *, history: int = 0, may_wait: bool = False
    ) -> list[tuple[bytes | None, bytes | None]]:
        """Return the keys and values of a topic. ``history`` events are written before any task starts.

        Raises ``AssertionError`` if the tasks stop making progress, unless the last records ``may_wait`` for more.
        """
        events, random = len(self._unwritten), self._random
        self._write(max(history, random.choice((events, events, events // 2, 0))))
        try:
            for _ in range(random.choice((1, 5, 12)) * events * len(self._builds)):
                await self._take_random_step()
            self._write(events)
            await self._finish(may_wait=may_wait)
            self.warnings = [warning for instance in self._instances for warning in instance.warnings()]
        finally:
            for instance in self._instances:
                instance.stop()
        return [(entry.key, entry.value) for entry in self.log.records(output)]

    async def _take_random_step(self) -> None:
        random = self._random
        self.now_ms += self._step_ms
        instance = random.choice(self._instances)
        steps = ("task", "look up", "commit", "write", "assign", "stop", "pause")
        (step,) = random.choices(steps, (70, 15 * len(self._builds), 6, 3, 6, 0.25, 0.25))
        await instance.restart_outdated_tasks()
        if step == "task" and instance.running and instance.name != self._paused:
            speeds = [self._speeds[instance.name, task_id] for task_id in instance.running]
            (intake,) = random.choices(list(instance.running.values()), speeds)
            if random.random() < 0.6:
                instance.fetch(intake, random.choice(sorted(intake.inputs)), random.choice((1, 5, 50)))
            else:
                instance.process(intake, random.choice((1, 5, 50)))
        elif step == "look up":
            instance.look_up()
        elif step == "commit":
            await instance.commit()
        elif step == "write":
            self._write(random.choice((1, 3, 30)))
        elif step == "assign":
            own = [task for task in self._unassigned if task[0] == instance.name]
            for task in random.sample(own, min(len(own), random.choice((1, 4, 12)))):
                self._unassigned.remove(task)
                instance.start(task[1])
        elif step == "stop":
            # Without transactions a crash repeats records, which no batch computation does.
            if not self._exactly_once[instance.name] or random.random() < 0.5:
                await instance.commit()
            self._unassigned += [(instance.name, task_id) for task_id in instance.stop()]
            self._instances[self._instances.index(instance)] = Instance(self, instance.name)
        elif step == "pause" and len(self._builds) > 1:
            self._paused = random.choice((instance.name, None))

    async def _finish(self, *, may_wait: bool) -> None:
        """Give every task its turns until all input is committed."""
        while self._unassigned:
            name, task_id = self._unassigned.pop()
            self._random.choice([instance for instance in self._instances if instance.name == name]).start(task_id)
        progress: deque[object] = deque(maxlen=QUIET_ROUNDS)
        quiet_rounds = 0
        for _ in range(FINAL_ROUNDS_MAX):
            self.now_ms += self._step_ms
            before = self._progress()
            for instance in self._instances:
                await instance.restart_outdated_tasks()
                for intake in instance.running.values():
                    for partition in sorted(intake.inputs):
                        instance.fetch(intake, partition, 30)
                    instance.process(intake, 40)
                instance.look_up()
                await instance.commit()
            unfinished = self._unfinished()
            intakes = [intake for instance in self._instances for intake in instance.running.values()]
            is_done = not unfinished and not any(intake.task.has_unfinished_work for intake in intakes)
            quiet_rounds = quiet_rounds + 1 if is_done and before == self._progress() else 0
            if is_done and (
                quiet_rounds > PROBE_ROUNDS or not any(intake.task.holds.holds_any() for intake in intakes)
            ):
                return
            progress.append([(intake.task.processed, intake.lags()) for intake in intakes])
            if may_wait and progress.count(progress[0]) == QUIET_ROUNDS:
                return
        raise AssertionError(f"no progress on {unfinished}")

    def _progress(self) -> list[object]:
        return [dict(offsets) for offsets in self.log.committed.values()]

    def _unfinished(self) -> list[tuple[str, TopicPartition]]:
        unfinished = []
        for stage in self.stages:
            committed = self.log.committed[stage.group]
            for partition, entries in self.log.partitions.items():
                offset = committed[partition].offset if partition in committed else 0
                if partition.topic in stage.inputs and offset < len(entries):
                    unfinished.append((stage.group, partition))
        return unfinished

    def _write(self, count: int) -> None:
        for _ in range(min(count, len(self._unwritten))):
            event = self._unwritten.popleft()
            entry = Entry(NO_TRANSACTION, event.key, event.value, event.time)
            self.log.partitions[event.topic, event.partition].append(entry)
