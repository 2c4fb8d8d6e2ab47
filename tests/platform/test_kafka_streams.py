"""A program and one of Kafka Streams with the same name take turns, and counts go on. Covers: names and records of
internal topics, committed positions (streams/runtime/copartitioning, streams/runtime/writer), and
`ottla streams` for Kafka Streams (cli/streams/assignments)."""

from __future__ import annotations

import asyncio
import random
import subprocess
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from harness import seeds
from harness.clusters import Cluster, java_command
from harness.command import Ottla
from harness.processes import end, spawn
from ottla.client import Admin, Consumer, Producer
from ottla.runtime import loop
from ottla.streams import App
from ottla.streams.worker import Worker

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

SECONDS = 200
PROGRAM = """
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.KeyValueStore;

public class Words {
  public static void main(String[] args) {
    Properties settings = new Properties();
    settings.put("application.id", args[0]);
    settings.put("bootstrap.servers", args[1]);
    settings.put("state.dir", args[2]);
    settings.put("processing.guarantee", "exactly_once_v2");
    settings.put("session.timeout.ms", "6000");
    settings.put("num.stream.threads", "2");
    StreamsBuilder builder = new StreamsBuilder();
    builder.stream(args[0] + "-lines", Consumed.with(Serdes.ByteArray(), Serdes.String()))
        .flatMapValues(line -> Arrays.asList(line.split(" ")))
        .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
        .count(Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("counts").withKeySerde(Serdes.String()))
        .toStream().to(args[0] + "-counts", Produced.with(Serdes.String(), Serdes.Long()));
    KafkaStreams streams = new KafkaStreams(builder.build(), settings);
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
"""


async def count(bootstrap: str, name: str, expected: Counter[str]) -> None:
    """Write lines, and read committed counts until they are those of all lines so far."""
    rng = random.Random(seeds.seed(expected.total()))
    lines = [rng.choices("abcdefgh", k=5) for _ in range(200)]
    expected.update(word for line in lines for word in line)
    async with Producer(bootstrap) as producer:
        await (await producer.send_many(f"{name}-lines", [" ".join(line).encode() for line in lines]))
    found: dict[str, int] = {}
    async with Consumer(
        bootstrap, topics=[f"{name}-counts"], auto_offset_reset="earliest", isolation_level="read_committed"
    ) as consumer:
        while any(found.get(word, 0) < number for word, number in expected.items()):
            for record in await consumer.get_many(10_000, 1.0):
                found[(record.key or b"").decode()] = int.from_bytes(record.value or b"", "big")
    assert found == expected


async def wait_until_empty(bootstrap: str, group: str) -> None:
    async with Admin(bootstrap) as admin:
        while group not in {listing.group_id for listing in await admin.list_groups(states=["Empty"])}:
            await asyncio.sleep(0.1)


def test_counts_go_on_when_programs_take_turns(
    cluster: Cluster, apache_kafka: Path, unique: Callable[[str], str], tmp_path: Path
) -> None:
    name, source = unique("streams"), tmp_path / "Words.java"
    source.write_text(PROGRAM)
    expected: Counter[str] = Counter()

    async def streams(command: str, *options: str) -> Any:
        return await asyncio.to_thread(Ottla(cluster.bootstrap, tmp_path).json, "streams", command, name, *options)

    def active(described: Any) -> list[str]:
        return [task for instance in described["instances"] for task in instance["active_tasks"]]

    async def ours() -> None:
        app = App(name, cluster.bootstrap, exactly_once=True)
        words = app.stream(f"{name}-lines", value=str).flat_map(str.split).group_by(str, key=str, name="words")
        words.count(name="counts").to_stream().to(f"{name}-counts", value=int)
        worker = Worker(app)
        async with asyncio.TaskGroup() as group:
            group.create_task(worker.run())
            await count(cluster.bootstrap, name, expected)
            worker.stop()

    async def theirs() -> None:
        command = java_command(str(source), name, cluster.bootstrap, str(tmp_path / "state"))
        process: subprocess.Popen[bytes] = spawn(command, stderr=tmp_path / "log")
        try:
            await count(cluster.bootstrap, name, expected)
            while (described := await streams("describe"))["state"] != "running" or len(active(described)) < 4:
                await asyncio.sleep(0.1)
            assert (described["library"], len(described["instances"])) == ("kafka-streams", 1)
            assert active(described) == ["0_0", "0_1", "1_0", "1_1"]
        finally:
            end(process)

    async def main() -> None:
        async with Admin(cluster.bootstrap) as admin:
            for topic, partitions in (("lines", 2), ("counts", 1)):
                await admin.create_topic(f"{name}-{topic}", partitions=partitions)
        await ours()
        await theirs()
        await wait_until_empty(cluster.bootstrap, name)  # Kafka Streams does not leave its group; its session expires.
        planned = await streams("reset", "--dry-run")
        assert planned["deleted_topics"] == [f"{name}-counts-changelog", f"{name}-words-repartition"]
        await ours()

    loop.run(asyncio.wait_for(main(), SECONDS))
