"""Runs a streams program synchronously and without a broker, like Kafka Streams' TopologyTestDriver."""

from collections import defaultdict
from typing import TYPE_CHECKING, Any

from ottla.formats.serdes import serde_of
from ottla.streams.local import LocalRun
from ottla.streams.task import Output, RecordError

if TYPE_CHECKING:
    from ottla.streams.app import App


class TestDriver:
    """Runs all tasks of a program, with state in memory.

    ::

        driver = TestDriver(app)
        driver.send("lines", "tea and tea")
        assert dict(driver.read("counts", key=str, value=int)) == {"tea": 2, "and": 1}
    """

    __test__ = False  # pytest collects classes by their name

    def __init__(self, app: "App", *, partitions: int = 1) -> None:
        self._written: dict[str, list[tuple[bytes | None, bytes | None]]] = defaultdict(list)
        self._run = LocalRun(app.topology, partitions, self._take, failed=_skip if app.skip_errors else None)
        self._topics = sorted({sink.topic for sink in app.topology.sinks() if not sink.repartition})
        self._now = 0

    def send(self, topic: str, value: Any, *, key: Any = None, timestamp_ms: int | None = None) -> None:
        """Send a record through the whole topology. Its timestamp defaults to 1 ms after the previous one."""
        source = self._run.sources.get(topic)
        if source is None:
            raise ValueError(f"the program does not read {topic!r}; it reads {', '.join(sorted(self._run.sources))}")
        self._now = self._now + 1 if timestamp_ms is None else timestamp_ms
        written = None if value is None else source.value.serialize(value)
        self._run.send(topic, None if key is None else source.key.serialize(key), written, self._now)

    def read(self, topic: str, *, key: Any = bytes, value: Any = bytes) -> list[tuple[Any, Any]]:
        """Return the records written to a topic since the last call, as keys and values of these types."""
        if topic not in self._topics:
            raise ValueError(f"the program does not write {topic!r}; it writes {', '.join(self._topics)}")
        read_key, read_value = serde_of(key).deserialize, serde_of(value).deserialize
        records = self._written.pop(topic, [])
        return [
            (None if one is None else read_key(one), None if other is None else read_value(other))
            for one, other in records
        ]

    def store(self, name: str) -> dict[Any, Any]:
        """Return all keys and values of a store."""
        return dict(self._run.items(name))

    def _take(self, output: Output) -> None:
        self._written[output.topic] += zip(output.keys, output.values, strict=True)


def _skip(_: RecordError) -> None:
    return
