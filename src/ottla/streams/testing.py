"""Runs a streams application synchronously and without a broker, like Kafka Streams' TopologyTestDriver."""

import asyncio
import weakref
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import groupby, repeat
from typing import TYPE_CHECKING, Any, Self, cast

from ottla.formats.framing import Part
from ottla.formats.serdes import Serde, serde_of, unchecked
from ottla.streams import durations
from ottla.streams.batch import Headers, HeaderSerde, Output, Record, partition_keys
from ottla.streams.local import LocalRun
from ottla.streams.operators.stateless import batch_of, check_record
from ottla.streams.queries.in_memory import LocalPartitions
from ottla.streams.queries.router import Router
from ottla.streams.queries.views import Stores
from ottla.streams.stores import ChangelogRecord, MemoryBackend, Store
from ottla.streams.task import Task, refuse
from ottla.streams.topology import DynamicSink, Source, walk
from ottla.streams.values.stored import stored

if TYPE_CHECKING:
    from ottla.streams.app import App

Serialized = Record[bytes | None, bytes | None]


class TestDriver:
    """Runs all tasks of an application, with state in memory and a wall clock that only ``advance`` moves.

    ::

        driver = TestDriver(app)
        driver.send("lines", "tea and tea")
        assert dict(driver.read("counts", key=str, value=int)) == {"tea": 2, "and": 1}

    Each call is committed when it returns, and rolled back if it raises.
    """

    __test__ = False  # pytest collects classes by their name

    def __init__(self, app: "App", *, partitions: int = 1, wall_clock_ms: int = 0) -> None:
        self._topology = topology = app.topology
        self._wall_clock_ms = wall_clock_ms
        self._timestamp = 0
        self._batch: list[tuple[str, Serialized]] | None = None
        self._uncommitted: list[Output] = []
        self._written: dict[str, list[Serialized]] = defaultdict(list)
        self._changelogs: dict[tuple[str, int], list[ChangelogRecord]] = defaultdict(list)
        self._processor_metadata: dict[tuple[int, int], dict[str, int]] = defaultdict(dict)
        self._topics = {sink.topic for sink in topology.sinks()} | {
            *filter(None, [app.dead_letter_topic, app.late_topic])
        }
        changelogs = {topology.changelog(store.name) for part in topology.split() for store in part.stores}
        self._internal_topics = changelogs | topology.repartition_topics()
        self._topics |= changelogs
        self._global_topics = {part.topics[0] for part in topology.global_parts}
        self._writes_any_topic = any(isinstance(node, DynamicSink) for node in walk(topology.sources))
        self._loop = _EventLoop()
        self._run = LocalRun(
            topology,
            partitions,
            lambda _: None,
            tap=self._uncommitted.append,
            failed=(lambda _: None) if app.skip_errors else refuse,
            dead_letter_topic=app.dead_letter_topic,
            on_dropped=app.on_dropped,
            late_topic=app.late_topic,
            clock=lambda: self._wall_clock_ms,
            wait=self._loop.wait,
        )
        self.query = Stores(Router(topology, LocalPartitions(self._run)))
        """Returns a store for interactive queries, as ``Instance.store`` does."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Close the application's processors, and the event loop of its asynchronous functions."""
        with closing(self._loop):
            for task in self._run.tasks:
                task.close()

    def send(
        self,
        topic: str,
        value: Any,
        *,
        key: Any = None,
        timestamp_ms: durations.Timestamp | None = None,
        headers: Mapping[str, bytes | None] | Iterable[tuple[str, bytes | None]] = (),
    ) -> None:
        """Send a record through the whole topology. Its timestamp defaults to 1 ms after the previous one."""
        source = self._source_of(topic)
        # A test may send what a Python producer would refuse.
        key = None if key is None else unchecked(source.key).serialize(key)
        value = None if value is None else unchecked(source.value).serialize(value)
        self.send_bytes(topic, value, key=key, timestamp_ms=timestamp_ms, headers=headers)

    def send_bytes(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        timestamp_ms: durations.Timestamp | None = None,
        headers: Mapping[str, bytes | None] | Iterable[tuple[str, bytes | None]] = (),
    ) -> None:
        """Like ``send``, for a record that is already serialized, or that cannot be deserialized."""
        self._source_of(topic)
        self._timestamp = self._timestamp + 1 if timestamp_ms is None else durations.timestamp_ms(timestamp_ms)
        record = topic, check_record(Record(key, value, self._timestamp, cast("Headers", headers)))
        if self._batch is None:
            self._process([record], in_batches=False)
        else:
            self._batch.append(record)

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Process the records that are sent in this block together, as a worker processes a backlog.

        Several inputs are merged in timestamp order, and ``emit="coalesced"`` sends one update per key.
        """
        records: list[tuple[str, Serialized]] = []
        self._batch = records
        try:
            yield
        finally:
            self._batch = None
        self._process(records, in_batches=True)

    def advance(self, duration: durations.Duration) -> None:
        """Move the wall clock forward, which fires wall-clock timers and closes idle windows."""
        self._wall_clock_ms += durations.duration_ms(duration, "duration")
        with self._transaction():
            self._run.run(lambda task: task.advance(caught_up=True), self._run.tasks)

    def restart(self) -> None:
        """Replace all tasks by new ones whose stores are restored from their changelogs, as after a crash."""
        for task in list(self._run.tasks):
            stores = {name: Store(store.spec, MemoryBackend()) for name, store in task.stores.items()}
            for name, store in stores.items():
                changelog = self._changelogs[name, task.partition]
                store.restore(changelog, len(changelog))
            self._restart(task, stores)

    def read(self, topic: str, *, key: Any = bytes, value: Any = bytes) -> list[tuple[Any, Any]]:
        """Return the records written to a topic since the last call, as keys and values of these types."""
        return [(record.key, record.value) for record in self.read_records(topic, key=key, value=value)]

    def read_records(self, topic: str, *, key: Any = bytes, value: Any = bytes) -> list[Record[Any, Any]]:
        """Like ``read``, with timestamps and headers. Repartition and changelog topics can be read too."""
        if topic not in self._topics and not self._writes_any_topic:
            topics = ", ".join(sorted(self._topics))
            raise ValueError(f"the application does not write {topic!r}; it writes {topics}")
        key_serde = serde_of(key)
        value_serde = stored(serde_of(value)) if topic in self._internal_topics else serde_of(value)
        return [
            Record(
                _read(key_serde, "key", record.key, record.headers),
                _read(value_serde, "value", record.value, record.headers),
                record.timestamp,
                record.headers,
            )
            for record in self._written.pop(topic, [])
        ]

    def store(self, name: str) -> dict[Any, Any]:
        """Return all keys and values of a store."""
        return dict(self._run.items(name))

    def _source_of(self, topic: str) -> Source:
        """Return the source of a topic. The first record for one that matches a pattern creates it."""
        if topic not in self._run.sources and self._run.add_input(topic):
            for task in list(self._run.tasks):
                self._restart(task, dict(task.stores))
        if topic not in self._run.sources:
            topics = ", ".join(sorted(self._run.sources))
            raise ValueError(f"the application does not read {topic!r}; it reads {topics}")
        return self._run.sources[topic]

    def _process(self, records: list[tuple[str, Serialized]], *, in_batches: bool) -> None:
        with self._transaction():
            tasks: list[Task] = []
            for topic, run in groupby(records, key=lambda record: record[0]):
                tasks += self._run.enqueue(_as_columns(topic, [record for _, record in run], self._run.sources))
                if topic in self._global_topics:  # They are not merged by timestamp, but applied as they arrive.
                    self._run.run(Task.process, dict.fromkeys(tasks), in_batches=in_batches)
                    tasks = []
            if in_batches:
                self._run.run_backlog()
            else:
                self._run.run(Task.process, dict.fromkeys(tasks))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        try:
            yield
            self._run.run(Task.flush, self._run.tasks)
        except Exception:
            for task in list(self._run.tasks):
                for store in task.stores.values():
                    store.rollback()
                self._restart(task, dict(task.stores))
            for store in self._run.global_stores.values():
                store.rollback()
            self._run.start_global_tasks()
            raise
        else:
            self._commit()
        finally:
            self._uncommitted.clear()

    def _commit(self) -> None:
        for output in self._uncommitted:
            columns = output.keys, output.values, output.timestamps, output.headers or repeat(())
            self._written[output.topic] += map(Record, *columns)
        for store in self._run.global_stores.values():
            store.commit(0)
        for task in self._run.tasks:
            self._processor_metadata[task.topology.number, task.partition] = dict(task.processor_metadata)
            for name, store in task.stores.items():
                changes, changelog = store.changes(), self._changelogs[name, task.partition]
                changelog += changes
                self._written[self._topology.changelog(name)] += [Record(*change) for change in changes]
                store.commit(len(changelog))

    def _restart(self, task: Task, stores: dict[str, Store]) -> None:
        self._run.start_task(
            task.topology, task.partition, stores, self._processor_metadata[task.topology.number, task.partition]
        )


def _read(serde: Serde, part: Part, data: bytes | None, headers: Headers) -> Any:
    if data is None:
        return None
    if isinstance(serde, HeaderSerde) and serde.deserialize_record is not None:
        return serde.deserialize_record(part, data, headers)
    return serde.deserialize(data)


def _as_columns(topic: str, records: list[Serialized], sources: Mapping[str, Source]) -> Output:
    batch = batch_of(records)
    keys = batch.keys
    return Output(topic, keys, batch.values, batch.timestamps, batch.headers, partition_keys(sources[topic].key, keys))


class _EventLoop:
    """The one event loop of a driver's asynchronous functions, whose connections and locks are bound to it.

    It runs only during a call, and on another thread: the test's own may have a running event loop.
    """

    def __init__(self) -> None:
        self._runner = asyncio.Runner(loop_factory=self._create)

    def wait(self, function: Callable[[], Awaitable[Any]]) -> Any:
        async def call() -> Any:
            return await function()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(self._runner.run, call()).result()

    def close(self) -> None:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(self._runner.close).result()

    def _create(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.new_event_loop()
        weakref.finalize(self, loop.close)  # A driver need not be used in a ``with`` block.
        return loop
