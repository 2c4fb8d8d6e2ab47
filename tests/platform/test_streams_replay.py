"""The state of open windows survives in the changelog while an application processes records that are weeks old.
Covers: streams/event_time/replay_guard."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from harness import clusters
from harness.streams import read_values, run, running
from ottla.client import Admin, NewTopic, Producer, TopicPartition
from ottla.streams import App, Tumbling

HOUR_MS = 3_600_000


def test_an_open_window_of_old_records_is_restored(cluster_kind: str, tmp_path: Path) -> None:
    config = {
        "log.retention.check.interval.ms": "100",
        "log.initial.task.delay.ms": "0",
        "log.cleaner.backoff.ms": "100",
    }
    node = clusters.make_node(cluster_kind, tmp_path / "data", config=config)
    start_ms = (time.time_ns() // 1_000_000 // HOUR_MS - 24 * 30) * HOUR_MS

    def application() -> App:
        app = App("replay", node.bootstrap)
        counts = app.stream("in").group_by_key().window(Tumbling(HOUR_MS)).count(name="counts")
        counts.to_stream(emit="update").map(str, value=str).to("out")
        return app

    async def write(topic: str) -> None:
        async with Producer(node.bootstrap) as producer:
            await producer.send(topic, b"", key=b"a", timestamp_ms=start_ms)

    async def wait_for_expiry(admin: Admin, topic: str) -> None:
        """Write an old record to a topic like the changelog, and wait until the broker has deleted it."""
        await admin.create_topics([NewTopic(topic, 1, config={"cleanup.policy": "compact,delete"})])
        await write(topic)
        partition = TopicPartition(topic, 0)
        while (await admin.list_offsets({partition: "earliest"}))[partition].offset == 0:
            await asyncio.sleep(0.1)

    async def main() -> None:
        async with Admin(node.bootstrap) as admin:
            await admin.create_topics([NewTopic(name, 1, config={"retention.ms": "-1"}) for name in ("in", "out")])
            await write("in")
            async with running(application()):
                await read_values(node.bootstrap, "out", 1)
            for topic in ("first-pass", "second-pass"):
                await wait_for_expiry(admin, topic)
            await write("in")
            async with running(application()):
                assert await read_values(node.bootstrap, "out", 2) == [b"1", b"2"]

    node.start()
    try:
        run(main())
    finally:
        node.stop()
