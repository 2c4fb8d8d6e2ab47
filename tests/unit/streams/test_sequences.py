"""No entry overwrites another after a task's offsets have lost their metadata. Covers: streams/stores/sequences."""

from collections.abc import Sequence

from ottla.streams import App
from ottla.streams.batch import Output
from ottla.streams.local import LocalRun

Event = tuple[str, bytes, int]
"""A topic, a value and a timestamp."""


def results(app: App, before: Sequence[Event], after: Sequence[Event]) -> list[bytes | None]:
    outputs: list[Output] = []
    run = LocalRun(app.topology, 1, outputs.append)
    for events in (before, after):
        for topic, value, timestamp in events:
            run.send(topic, b"key", value, timestamp)
        for task in list(run.tasks):
            run.start_task(task.topology, task.partition, dict(task.stores), {})
    return [value for output in outputs for value in output.values]


def test_a_join_of_streams_keeps_records_with_equal_keys_and_times() -> None:
    app = App("app", "")
    app.stream("left").join(app.stream("right"), bytes.__add__, within=10, grace=0, name="join", value=bytes).to("out")
    before = [("left", b"a", 5), ("left", b"b", 5), ("left", b"old", 4)]
    assert results(app, before, [("left", b"c", 5), ("right", b"!", 6)]) == [b"old!", b"a!", b"b!", b"c!"]


def test_the_buffer_of_a_join_with_a_table_keeps_them() -> None:
    app = App("app", "")
    table = app.table("rows", name="rows", history=100)
    app.stream("events").left_join(table, lambda event, _: event, grace=10, name="join", value=bytes).to("out")
    assert results(app, [("events", b"a", 5)], [("events", b"b", 5), ("events", b"c", 50)]) == [b"a", b"b"]
