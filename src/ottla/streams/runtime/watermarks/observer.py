"""Looks up the offsets of upstream tasks while local tasks wait for their watermarks, and reports their progress."""

import asyncio
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from math import inf
from typing import Final

from ottla.client import Admin, AuthorizationError, KafkaError, TopicPartition
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe, is_retriable
from ottla.streams.event_time.outputs import OutputFlags
from ottla.streams.runtime.health import Health
from ottla.streams.runtime.intake import CONFIRMATION_SECONDS, NO_IDLING, Intake
from ottla.streams.runtime.placement import TaskId
from ottla.streams.runtime.settings import Program, Settings
from ottla.streams.runtime.tasks import AssignedTasks
from ottla.streams.runtime.watermarks.activity import Activity
from ottla.streams.runtime.watermarks.discovery import Discovery
from ottla.streams.runtime.watermarks.probe import Probe
from ottla.streams.runtime.watermarks.stages import stages_of
from ottla.streams.runtime.watermarks.upstream import Lookup, Progress, Upstream
from ottla.streams.task import wall_clock_ms
from ottla.streams.topology import walk

log = get_logger(__name__)


SPACING_SECONDS_MIN: Final = 0.02
"""The shortest time between two lookups."""
REGULAR_SECONDS: Final = CONFIRMATION_SECONDS / 3
"""The longest time between two lookups, and the interval for tasks that close windows on idle input."""
REBALANCE_SECONDS: Final = 10.0
"""How long to wait for the assignment of a new partition before asking for another rebalance."""
STALL_SECONDS: Final = 5.0
"""For how long another application must have committed nothing before the status says that tasks wait for it."""


class Observer:
    """Runs the offset lookups of one worker.

    It calls ``wake`` on progress, so that the worker calls ``advance`` soon.
    """

    def __init__(
        self,
        app: Program,
        settings: Settings,
        tasks: AssignedTasks,
        counts: Mapping[str, int],
        *,
        discovery: Discovery,
        health: Health,
        wake: Callable[[], None],
        clock: Callable[[], int] = wall_clock_ms,
    ) -> None:
        self._app = app
        self._settings = settings
        self._tasks = tasks
        self._health = health
        self._wake = wake
        self._clock = clock
        self.discovery = discovery
        self._activity = Activity(settings.max_task_idle_ms)
        self._parts = app.topology.split()
        self._stages = stages_of(app.name, self._parts)
        self._own_topics = {topic for part in self._parts for topic in part.topics}
        self._counts = {topic: counts[topic] for topic in self._own_topics}
        ordering = tasks.ordering
        self._joined_tables = {
            topic for part in self._parts for topic in ordering.joined_inputs(part) if topic in ordering.table_topics
        }
        self._graph = discovery.graph
        self._upstreams: dict[int, Upstream] = {}
        self._probes: dict[int, Probe] = {}
        self._follow_upstreams()
        self._probed: dict[int, dict[Intake, int]] = {}
        """For each sub-topology, the newest time that its tasks had seen when the current probe began."""
        self._blocked: dict[TaskId, tuple[object, float]] = {}
        """The event times of each task whose results wait for a hold, and since when it has had them."""
        self._last_commits: dict[str, tuple[object, float]] = {}
        """The offsets of each group, and when a lookup has first found them."""
        self._requested = asyncio.Event()
        self._looked_up_at = -inf
        self._next_rebalance_at = -inf
        self._last_offsets: object = None
        self._changed_at = -inf
        """When a lookup has last found other offsets than the one before it."""

    async def find_writers(self, fetched: Iterable[str]) -> None:
        """Find the applications before this one, if records of these topics must not be processed without that."""
        if self._settings.max_task_idle_ms == NO_IDLING:
            return
        topics = set(fetched)
        for intake in self._tasks.running.values():
            # These tasks act on the absence of records too.
            if intake.task.observes_idleness or intake.waits_for is not None or intake.task.holds.awaits_upstream():
                topics.update(intake.task.topology.topics)
        ordering = self._tasks.ordering
        # The tasks that read the inputs before a repartition topic may all run on other instances.
        if ordering.followed and (topics := topics & {*ordering.followed, *ordering.writers}):
            await self.discovery.before_processing(topics)

    def has_outdated_tasks(self) -> bool:
        """Return True if a task has to be started again, because it must sort an input, or no longer."""
        return any(map(self._is_outdated, self._tasks.running.values()))

    def advance(self, counts: Mapping[str, int]) -> None:
        """Advance the watermarks of the running tasks. ``counts`` are the partitions as of the last rebalance."""
        self._add_partitions(counts)
        if self._graph is not self.discovery.graph:
            self._graph = self.discovery.graph
            self._follow_upstreams()
            self._warn_of_coalesced_tables()
        for (part, _), intake in self._tasks.running.items():
            upstream = self._upstreams[part]
            intake.follow(
                upstream.inputs, waits=not upstream.is_trivial and self._settings.max_task_idle_ms != NO_IDLING
            )
            intake.advance_watermark()
            if self._settings.max_task_idle_ms == NO_IDLING:
                intake.task.holds.upstream_time = inf
            else:
                intake.task.holds.follow(self._probes[part].delayed_inputs)
                intake.advance_holds()

    def wants_rebalance(self, counts: Mapping[str, int]) -> bool:
        """Return True now and then while a lookup has found partitions that the last rebalance did not assign."""
        if all(count >= self._counts.get(topic, 0) for topic, count in counts.items()):
            return False
        now = time.monotonic()
        if now < self._next_rebalance_at:
            return False
        self._next_rebalance_at = now + REBALANCE_SECONDS
        return True

    def request_if_needed(self) -> None:
        """Start a lookup if a task waits for other tasks, or must know regularly how far they are."""
        is_due = time.monotonic() - self._looked_up_at >= REGULAR_SECONDS
        for (part, _), intake in self._tasks.running.items():
            observes_upstream = intake.task.observes_idleness and bool(self._upstreams[part].inputs)
            if _is_waiting(intake) or intake.task.holds.awaits_upstream() or (is_due and observes_upstream):
                self._requested.set()
            elif not observes_upstream:
                intake.held_back_by = None
                intake.waits_for = None
        self._report_stalls()
        self._report_blocked_results()
        if any(is_due or intake.is_too_fast for intake in self._busy_writers().values()):
            self._requested.set()

    async def run(self) -> None:
        """Run for as long as the application does. Raises errors that are not retriable."""
        while await self._requested.wait():
            try:
                async with Admin(**self._settings.admin) as admin:
                    while await self._requested.wait():
                        self._requested.clear()
                        await self._look_up(admin)
                        self._health.lookup_failure = None
                        await asyncio.sleep(self._spacing_seconds())
            except (OSError, KafkaError) as error:
                if isinstance(error, AuthorizationError) and self._follows_other_applications():
                    self.discovery.request()  # It leaves out an application whose ACLs have changed.
                elif not is_retriable(error):
                    raise
                log.warning("watermarks wait for the offsets of upstream tasks", app=self._app.name, error=error)
                self._health.record(error)
                self._health.lookup_failure = describe(error)
                await asyncio.sleep(REGULAR_SECONDS)
                self._requested.set()

    def _spacing_seconds(self) -> float:
        """Return a tenth of the commit interval, or of the time for which the upstream tasks have not committed."""
        waited_seconds = max(self._app.commit_interval_ms / 1000, time.monotonic() - self._changed_at)
        return min(max(SPACING_SECONDS_MIN, waited_seconds / 10), REGULAR_SECONDS)

    def _add_partitions(self, counts: Mapping[str, int]) -> None:
        """Take partition counts. Those of the application's own topics may be outdated, and never decrease."""
        changed = {
            topic: count
            for topic, count in counts.items()
            if count > (known := self._counts.get(topic, 0)) or (count < known and topic not in self._own_topics)
        }
        if changed:
            self._counts |= changed
            self._follow_upstreams()

    def _follow_upstreams(self) -> None:
        ordering = self._tasks.ordering
        self._upstreams = {stage.number: Upstream(stage, self._graph, ordering, self._counts) for stage in self._stages}
        awaiting = {part.number for part in self._parts if any(node.awaits_advances for node in walk(part.sources))}
        self._probes = {
            stage.number: Probe(stage, self._graph, self._counts, awaits_advances=stage.number in awaiting)
            for stage in self._stages
        }

    def _follows_other_applications(self) -> bool:
        return any(stage.group != self._app.name for stage in self._graph.ancestors(*self._stages))

    def _is_outdated(self, intake: Intake) -> bool:
        return intake.task.ordering.inputs != self._tasks.ordering.inputs_of(intake.task.topology)

    def _readers(self) -> list[tuple[Upstream, Intake]]:
        """Return the running tasks whose inputs other tasks write."""
        upstreams = self._upstreams
        return [
            (upstreams[part], intake) for (part, _), intake in self._tasks.running.items() if upstreams[part].inputs
        ]

    def _busy_writers(self) -> dict[TaskId, Intake]:
        """Return the running tasks that write ordered topics and have a backlog."""
        if self._settings.max_task_idle_ms == NO_IDLING:
            return {}
        return {
            task_id: intake
            for task_id, intake in self._tasks.running.items()
            if intake.task.ordering.outputs and (intake.is_too_fast or intake.has_backlog())
        }

    async def _look_up(self, admin: Admin) -> None:
        readers = [
            (upstream, intake)
            for upstream, intake in self._readers()
            if intake.task.observes_idleness or _is_waiting(intake)
        ]
        writers = self._busy_writers()
        upstreams = {upstream for upstream, _ in readers}
        for upstream in self._upstreams.values():
            if any(upstream.is_written_by(part) for part, _ in writers):
                upstreams.add(upstream)
        probes = self._needed_probes()
        if not upstreams and not probes:
            return
        followed = self._upstreams
        known_until = {partition: end for _, intake in readers for partition, end in intake.known_ends().items()}
        lookup = await self._read_offsets(admin, [*upstreams, *probes.values()], known_until)
        self.discovery.observe(lookup.committed)
        if self._graph is not self.discovery.graph or followed is not self._upstreams:
            self._requested.set()  # A topic has gained partitions meanwhile, or another writer.
            self._wake()
            return
        for upstream in upstreams:
            self._choose_sorted_inputs(upstream, lookup)
        self._warn_of_abandoned({group for upstream in upstreams for group in upstream.abandoned_backlogs(lookup)})
        progress = {upstream: upstream.observe(lookup) for upstream in upstreams}
        for upstream, intake in readers:
            if not self._is_outdated(intake):
                self._report(intake, upstream, progress[upstream])
        for part, probe in probes.items():
            self._report_probe(part, probe, lookup, {intake for _, intake in readers})
        for task_id, intake in writers.items():
            # The slowest writer of any topic always goes on, so tasks cannot wait for each other.
            is_needed = any(task_id in upstream.slowest for upstream in upstreams)
            intake.is_too_fast = not is_needed and any(task_id in upstream.too_fast for upstream in upstreams)
        self._wake()

    def _needed_probes(self) -> dict[int, Probe]:
        """Return the probes for the next lookup, by sub-topology."""
        waiting: dict[int, dict[Intake, int]] = {}
        for (part, _), intake in self._tasks.running.items():
            if intake.task.holds.awaits_upstream():
                waiting.setdefault(part, {})[intake] = intake.task.holds.newest_time()
        self._probed |= {part: times for part, times in waiting.items() if not self._probes[part].is_running}
        return {part: self._probes[part] for part in waiting}

    def _report_probe(self, part: int, probe: Probe, lookup: Lookup, reported: Collection[Intake]) -> None:
        """``reported`` are the tasks that have the status of their watermark, which comes first."""
        result = probe.observe(lookup)
        is_foreign = probe.behind is not None and probe.behind.stage.group != self._app.name
        for intake, newest_time in self._probed[part].items():
            if result is not None:
                intake.report_probe(result, newest_time)
            if intake not in reported or intake.held_back_by is None:
                # A hold does not keep a task from processing, so it must not explain a lag.
                cause = (probe.behind or probe.holder) if intake.is_caught_up() else None
                intake.held_back_by = None if cause is None else probe.place_of(cause)
                intake.waits_for = cause.stage.group if cause is not None and is_foreign else None
        if result is not None:
            del self._probed[part]

    async def _read_offsets(
        self, admin: Admin, upstreams: Collection[Upstream | Probe], known_until: Mapping[TopicPartition, int]
    ) -> Lookup:
        self._looked_up_at = began_at = time.monotonic()
        # A new partition can have a backlog long before the consumer's metadata shows it.
        topics = await admin.find_topics({topic for upstream in upstreams for topic in upstream.topics()})
        counts = {name: len(topic.partitions) for name, topic in topics.items()}
        self._add_partitions(counts)
        wanted: dict[str, set[TopicPartition]] = {}
        for upstream in upstreams:
            for group, partitions in upstream.partitions_by_group().items():
                wanted.setdefault(group, set()).update(place for place in partitions if place.topic in topics)
        committed = {
            group: _results(await admin.group_offsets(group, partitions)) if partitions else {}
            for group, partitions in wanted.items()
        }
        ends = await self._end_offsets(admin, counts)
        if (committed, ends) != self._last_offsets:
            self._last_offsets = committed, ends
            self._changed_at = began_at
        for group, offsets in committed.items():
            if group not in self._last_commits or self._last_commits[group][0] != offsets:
                self._last_commits[group] = offsets, began_at
        source_ends = {place: end for place, end in ends.items() if not self._graph.writers_of(place.topic)}
        return Lookup(
            began_at=began_at,
            known_until=known_until,
            committed=committed,
            ends=ends,
            active=self._activity.observe(source_ends, began_at),
            wall_clock_ms=self._clock(),
            abandoned=self.discovery.abandoned(),
        )

    async def _end_offsets(self, admin: Admin, counts: Mapping[str, int]) -> dict[TopicPartition, int]:
        """Return end offsets: high watermarks for topics between tasks, and otherwise what a consumer can read."""
        partitions = [TopicPartition(topic, number) for topic, count in counts.items() for number in range(count)]
        reads_committed = self._settings.consumer.get("isolation_level") == "read_committed"
        # The isolation level of another application is not known. It can always reach the last stable offset.
        stable = [
            partition
            for partition in partitions
            if not self._graph.writers_of(partition.topic)
            and (reads_committed or partition.topic not in self._own_topics)
        ]
        listed = await admin.list_offsets(dict.fromkeys(set(partitions).difference(stable), "latest"))
        if stable:
            listed |= await admin.list_offsets(dict.fromkeys(stable, "latest"), read_committed=True)
        return {partition: end.offset for partition, end in _results(listed).items()}

    def _choose_sorted_inputs(self, upstream: Upstream, lookup: Lookup) -> None:
        """Sort the inputs whose partitions have several writers. They stay sorted when these writers are gone."""
        if self._settings.max_task_idle_ms == NO_IDLING:
            return
        ordering = self._tasks.ordering
        for topic, flags in upstream.interleaved_inputs(lookup).items():
            if topic not in ordering.table_topics or OutputFlags.UNSTAMPED not in flags:
                ordering.sorted_inputs.add(topic)
                continue
            # Sorting could swap two changes of a row, and leave the table with the wrong one.
            if not any(intake.has_cursor(topic) for intake in self._tasks.running.values()):
                ordering.sorted_inputs.discard(topic)
            if topic in self._joined_tables:
                self._health.warn_of_upstream(f"unsorted {topic}", _unsorted_table_warning(topic), self._app.name)

    def _warn_of_coalesced_tables(self) -> None:
        for topic in self._joined_tables:
            subject = f"coalesced {topic}"
            groups = [writer.group for writer in self._graph.writers_of(topic) if topic in writer.coalesced]
            if groups:
                self._health.warn_of_upstream(subject, _coalesced_table_warning(topic, groups[0]), self._app.name)
            else:
                self._health.upstream_warnings.pop(subject, None)

    def _warn_of_abandoned(self, groups: Collection[str]) -> None:
        for group in groups:
            self._health.warn_of_upstream(f"abandoned {group}", _abandoned_warning(group), self._app.name)

    def _report(self, intake: Intake, upstream: Upstream, progress: Progress) -> None:
        intake.held_back_by = upstream.held_back_by
        intake.waits_for = upstream.waits_for
        intake.report(progress)
        # An upstream task that keeps up needs a commit interval to cover a lookup, which may be one interval old
        # already.
        seconds = CONFIRMATION_SECONDS + 2 * self._app.commit_interval_ms / 1000
        intake.upstream_idle_until = progress.caught_up_at + seconds

    def _report_stalls(self) -> None:
        awaited = {intake.waits_for for intake in self._tasks.running.values() if intake.waits_for is not None}
        for group in self._last_commits.keys() - awaited:
            del self._last_commits[group]  # An application that had nothing to do was not stalled.
        limit = time.monotonic() - STALL_SECONDS
        stalled = tuple(sorted(group for group, (_, since) in self._last_commits.items() if since < limit))
        for group in set(stalled).difference(self._health.stalled_by):
            # A service removes the groups of its own applications, so the advice is not for them.
            is_known = self.discovery.is_known(group)
            log.warning(_stall(group) if is_known else stall_warning(group), app=self._app.name)
        self._health.stalled_by = stalled

    def _report_blocked_results(self) -> None:
        """Warn while results wait for a hold that does not move."""
        now = time.monotonic()
        previous = self._blocked
        self._blocked = {}
        warning = None
        for task_id, intake in self._tasks.running.items():
            holds = intake.task.holds
            if not holds.is_blocked:
                continue
            event_times = holds.event_times()
            known, since = previous.get(task_id, (None, now))
            self._blocked[task_id] = event_times, since if known == event_times else now
            if known == event_times and now - since >= STALL_SECONDS:
                warning = warning or self._blocked_warning(task_id, holds.blocked_by)
        self._health.warn_of_hold(warning, self._app.name)

    def _blocked_warning(self, task_id: TaskId, store: str | None) -> str | None:
        part, partition = task_id
        if store is not None:
            return _hold_warning(f"the store {store} in partition {partition}")
        probe = self._probes[part]
        if probe.holder is None or probe.behind is not None:
            return None  # The results wait for a backlog.
        if probe.holder.stage.group == self._app.name:
            return _hold_warning(f"the task for partition {probe.holder.partition} of {probe.holder.stage.inputs[0]}")
        return _hold_warning(f"task {probe.holder.partition} of {probe.holder.stage.group}")


def _hold_warning(holder: str) -> str:
    return (
        f"results wait for delayed records in {holder}, which gets no newer input. To release them without new input, "
        "set idle (IDLE in SQL) on the outer join, suppression, final window or OVER that delays them"
    )


def stall_warning(group: str) -> str:
    return f"{_stall(group)}. If it is stopped permanently, run `ottla group delete {group}`"


def _stall(group: str) -> str:
    return f"results wait for application {group}, which has a backlog and makes no progress"


def _abandoned_warning(group: str) -> str:
    return (
        f"results have not waited for application {group}, which had a backlog and was stopped for longer than "
        "upstream.timeout.ms: its later records can be late, or meet newer rows in a join"
    )


def _coalesced_table_warning(topic: str, group: str) -> str:
    return (
        f"application {group} merges the updates of table topic {topic} during a backlog, so a join can meet the wrong "
        'rows. Write it with to_stream(emit="update"), or in SQL with statestore.cache.max.bytes=0'
    )


def _unsorted_table_warning(topic: str) -> str:
    return (
        f"table topic {topic} has changes without an order time, so it is read in the order of arrival: a join with "
        "its history can take the wrong rows. Compute the table again, into a new topic"
    )


def _is_waiting(intake: Intake) -> bool:
    return intake.task.watermark.waits and not intake.is_caught_up()


def _results[T](results: Mapping[TopicPartition, T | KafkaError]) -> dict[TopicPartition, T]:
    """Return the results of a request for several partitions, or raise the first error."""
    successes = {}
    for partition, result in results.items():
        if isinstance(result, KafkaError):
            raise result
        successes[partition] = result
    return successes
