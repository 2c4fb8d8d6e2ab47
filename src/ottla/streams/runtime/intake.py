"""Flow control between the consumer and one running task: when the task may process, and when its inputs are paused.

A task with several inputs processes their records in timestamp order. When the queue of one input is empty, its next
record may be the oldest, so the task idles by the rule of Kafka Streams (KIP-695, ``max.task.idle.ms``): while the
consumer lags on that input, and for the idle time after it has caught up.

Lag is measured from the consumer's position, which moves past transaction markers and aborted records, to the last
stable offset under ``read_committed``. So markers, open transactions and empty partitions never stall a task.
"""

from collections import deque
from collections.abc import Callable, Collection, Mapping
from math import inf
from typing import Any, Final, Protocol

from ottla.client import BytesColumn, RecordBatch, TopicPartition
from ottla.streams.batch import Input, Packed
from ottla.streams.event_time.reorder import is_cursor_key
from ottla.streams.event_time.watermark import WatermarkBound
from ottla.streams.runtime.watermarks.probe import ProbeResult
from ottla.streams.runtime.watermarks.upstream import Progress
from ottla.streams.task import Task

QUEUED_RECORDS_MAX: Final = 25_000
QUEUED_BYTES_MAX: Final = 16 * 1024 * 1024
"""An input is paused when its queue exceeds one of these limits, and resumed below half of both."""
NO_IDLING: Final = -1
"""The ``max.task.idle.ms`` with which a task processes whatever is queued."""
CONFIRMATION_SECONDS: Final = 3.0
"""For how long end offsets from the brokers count as proof that a task has no backlog."""
PROGRESS_REPORTS_MAX: Final = 1000
"""How many reports about upstream tasks wait for their records to be fetched. Losing one only delays the watermark."""


class Fetching(Protocol):
    """The part of a consumer that an intake uses."""

    def position(self, place: TopicPartition) -> int: ...
    def lag(self, place: TopicPartition) -> int: ...
    def pause(self, *places: TopicPartition) -> None: ...
    def resume(self, *places: TopicPartition) -> None: ...


class Intake:
    """The input partitions of one task whose state is restored. They are paused until the first ``resume``."""

    def __init__(self, task: Task, inputs: Collection[TopicPartition], consumer: Fetching, max_idle_ms: int) -> None:
        self.task = task
        # A task that writes an ordered topic idles even with one input: its records are merged with others downstream.
        self.synchronizes = (len(task.topology.topics) > 1 or bool(task.ordering.outputs)) and max_idle_ms != NO_IDLING
        """Whether the task idles for its inputs."""
        self.inputs = set(inputs)
        self._consumer = consumer
        self._max_idle_ms = max_idle_ms
        self._paused = set(inputs)
        self._ends: dict[TopicPartition, int] = {}
        """End offsets at the last resume. The consumer's lag is unknown or stale until its next fetch."""
        self._idle_since: dict[TopicPartition, float] = {}
        self._confirmed_ends: Mapping[TopicPartition, int] = {}
        self._confirmed_until = -inf
        self._has_lapsed = False
        """Whether there was a gap between confirmations that ``has_no_backlog`` has not reported yet."""
        self._progress: deque[Progress] = deque(maxlen=PROGRESS_REPORTS_MAX)
        self._fetch_until: Mapping[TopicPartition, int] = {}
        """The end offsets that belong to the task's watermark bounds."""
        self._release: tuple[int, ProbeResult] | None = None
        """The next event time for the held operators, and the probe whose offsets the task must reach first."""
        self._has_upstream = bool(task.ordering.inputs)
        self.upstream_idle_until = -inf
        """Until when the upstream tasks are known to have no backlog."""
        self.held_back_by: TopicPartition | None = None
        """The upstream partition whose backlog limits the watermark."""
        self.waits_for: str | None = None
        """The group that has this backlog, if it is another application's."""
        self.is_too_fast = False
        """Whether the task waits for slower tasks that write the same ordered topic."""

    def add(self, place: TopicPartition) -> None:
        """Add a paused input: one of the task's topics has gained the task's partition."""
        self.inputs.add(place)
        self._paused.add(place)

    def follow(self, topics: Collection[str], *, waits: bool) -> None:
        """Set the inputs that other tasks write, and whether the task waits for its watermark."""
        task = self.task
        has_unsorted_input = waits and not task.ordering.inputs.issuperset(topics)
        if (waits, has_unsorted_input) != (task.watermark.waits, task.watermark.has_unsorted_input):
            task.is_held_back = False
        task.watermark.waits = waits
        task.watermark.has_unsorted_input = has_unsorted_input
        self._has_upstream = bool(topics)
        if not topics:
            self._fetch_until = {}

    def awaited(self, now: float) -> set[str]:
        """Return the topics without whose next record the task must not process any other."""
        if not self.synchronizes:
            return set()
        return {place.topic for place in self.inputs if self._is_awaited(place, now)}

    def is_ready(self, now: float) -> bool:
        """Return True if the task can process a record."""
        return not self.is_too_fast and self.task.can_process(self.awaited(now))

    def needs_turns(self) -> bool:
        """Return True if the worker must not sleep, because the task may have work to do without a new record."""
        holds = self.task.holds
        return self.task.observes_idleness or self._holds_work() or holds.is_blocked or holds.awaits_upstream()

    def has_backlog(self) -> bool:
        """Return True if there are records to fetch or to process. Those that wait for the watermark do not count."""
        return self.lags() or self.task.can_process()

    def known_ends(self) -> dict[TopicPartition, int]:
        """Return for each input an offset below which all records exist already."""
        consumer = self._consumer
        return {place: consumer.position(place) + max(0, consumer.lag(place)) for place in self.inputs}

    def report(self, progress: Progress) -> None:
        """Take the progress of the upstream tasks. It takes effect in ``advance_watermark``."""
        self._progress.append(progress)

    def report_probe(self, result: ProbeResult, newest_time: int) -> None:
        """Take the result of a probe that began when the task had seen this time."""
        # The earlier result stays, or a task that always lags would never reach one.
        if self._release is None:
            self._release = newest_time, result

    def advance_holds(self) -> None:
        """Let the held operators advance if the task has processed the records that other tasks have released."""
        if self._release is None:
            return
        time, result = self._release
        positions = self.positions()
        if all(positions.get(place, 0) >= result.ends.get(place, 0) for place in self.inputs):
            self.task.holds.release(time, result.hold)
            self._release = None

    def advance_watermark(self) -> None:
        """Give the task the watermark bounds for which all records have been fetched."""
        ordered = [place for place in self.inputs if place.topic in self.task.ordering.inputs]
        while self._progress:
            progress = self._progress[0]
            if any(self._consumer.position(place) < progress.fetch_until.get(place, 0) for place in ordered):
                return
            self._progress.popleft()
            self._fetch_until = progress.fetch_until
            bounds = [
                WatermarkBound(time=time, known_until={place.topic: ends.get(place, 0) for place in self.inputs})
                for time, ends in progress.known_until.items()
            ]
            self.task.accept(bounds)

    def is_caught_up(self) -> bool:
        """Return True if the task has processed all records of its inputs, as of the last fetch."""
        return not self.lags() and not self._holds_work()

    def lags(self) -> bool:
        """Return True if an input has records that are not queued yet."""
        return any(map(self._lags, self.inputs))

    def has_no_backlog(self, now: float) -> bool:
        """Like ``is_caught_up``, but a task that observes idleness must also have reached recent end offsets.

        After an outage it returns False once, even if the worker has spent all of it waiting for a commit.
        """
        if not self.task.observes_idleness:
            return self.is_caught_up()
        position, ends = self._consumer.position, self._confirmed_ends
        reached = all(position(partition) >= ends.get(partition, inf) for partition in self.inputs)
        has_lapsed, self._has_lapsed = self._has_lapsed, False
        is_confirmed = now < self._confirmed_until and (now < self.upstream_idle_until or not self._has_upstream)
        return reached and not has_lapsed and is_confirmed and self.is_caught_up()

    def confirm(self, ends: Mapping[TopicPartition, int], asked_at: float) -> None:
        """Record end offsets that were requested from the brokers at the time ``asked_at``."""
        self._has_lapsed |= -inf < self._confirmed_until < asked_at
        self._confirmed_ends, self._confirmed_until = ends, asked_at + CONFIRMATION_SECONDS

    def starving(self) -> list[TopicPartition]:
        """Return the inputs whose next records the task may need before it can go on."""
        return [place for place in self.inputs if not self.task.has_next(place.topic) or self._is_held_back(place)]

    def awaits_fetch(self) -> bool:
        """Return True if a fetch is known to bring records that the task needs."""
        # The records of an ordered input are of no use until upstream tasks let the watermark advance.
        return any(self._lags(place) for place in self.starving() if place.topic not in self.task.ordering.inputs)

    def pause_full(self, denied: Collection[TopicPartition] = ()) -> None:
        """Pause the inputs whose queues are full, and those for which the process has no memory."""
        for place in self.inputs:
            if place not in self._paused and (place in denied or self._fill(place) > 1):
                self._paused.add(place)
                self._consumer.pause(place)

    def resumable(self, denied: Collection[TopicPartition] = ()) -> list[TopicPartition]:
        """Return the paused inputs whose queues have room."""
        return [place for place in self._paused if place not in denied and self._fill(place) < 0.5]

    def resume(self, place: TopicPartition, ends: Mapping[TopicPartition, int]) -> None:
        """Fetch an input again. ``ends`` must have been looked up while it was paused."""
        self._ends[place] = ends[place]
        self._paused.remove(place)
        self._consumer.resume(place)

    def positions(self) -> dict[TopicPartition, int]:
        """Return the offsets to commit, of the inputs for which they are known.

        With an empty queue that is the consumer's position, which is past trailing markers and aborted records. An
        input that has not moved is included too: the wall clock changes the processor metadata, which is committed with
        an offset.
        """
        task = self.task
        positions = {}
        for place in self.inputs:
            position = task.next_offset(place.topic)
            if position is None:
                position = max(self._consumer.position(place), task.positions.get(place.topic, -1))
            if position >= 0:
                positions[place] = position
        return positions

    def has_cursor(self, topic: str) -> bool:
        """Return True if the task has processed records of a topic beyond the offset that it can commit."""
        return any(
            is_cursor_key(name)
            for place, position in self.positions().items()
            if place.topic == topic
            for name in self.task.metadata_for(topic, position)
        )

    def _holds_work(self) -> bool:
        return self.task.has_unfinished_work or any(self.task.queued(place.topic) for place in self.inputs)

    def _is_awaited(self, place: TopicPartition, now: float) -> bool:
        # For an ordered input, the watermark decides that.
        if place.topic not in self.task.ordering.inputs and (self._lags(place) or self._lacks_committed(place)):
            self._idle_since.pop(place, None)
            return True
        if self.task.has_next(place.topic):
            # The idle time begins when this queue runs empty.
            self._idle_since.pop(place, None)
            return self._max_idle_ms > 0
        return now - self._idle_since.setdefault(place, now) < self._max_idle_ms / 1000

    def _lags(self, place: TopicPartition) -> bool:
        consumer = self._consumer
        return place in self._paused or consumer.position(place) < self._ends[place] or consumer.lag(place) > 0

    def _lacks_committed(self, place: TopicPartition) -> bool:
        """Return True if the watermark counts on records that the last fetch did not know of."""
        return place in self._fetch_until and self._consumer.position(place) < self._fetch_until[place]

    def _is_held_back(self, place: TopicPartition) -> bool:
        return place.topic in self.task.ordering.inputs and self.task.is_held_back

    def _fill(self, place: TopicPartition) -> float:
        """Return how full the queue of an input is; 1 is the limit."""
        task = self.task
        if self._is_held_back(place):
            return 0.0  # The records that it waits for lie further on.
        return max(task.queued(place.topic) / QUEUED_RECORDS_MAX, task.queued_bytes(place.topic) / QUEUED_BYTES_MAX)


def input_of(batch: RecordBatch, *, packed: bool = False) -> Input:
    """Return a batch as a task takes it."""
    take: Callable[[BytesColumn], Any] = Packed.of if packed else BytesColumn.to_list
    timestamps: Any = batch.timestamps if packed else batch.timestamps.tolist()
    offsets: Any = batch.offsets if packed else batch.offsets.tolist()
    headers = batch.headers
    columns = take(batch.keys), take(batch.values), timestamps, offsets
    return Input(batch.topic, *columns, batch.next_offset, headers if any(headers) else None)
