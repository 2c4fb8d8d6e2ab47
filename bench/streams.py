"""Counting records by key exactly once, by Ottla's streams and by quixstreams: one broker, one run, alternating rounds.

    python bench/streams.py [--rounds 3] [--records 500000] [--keys 1000] [--quix PYTHON] [--cluster ottla|apache]

Each program is a process of its own that reads a topic of four partitions, counts its records by key with a changelog,
and writes the counts. Both commit once a second. The rate is that of the committed positions, from the first commit to
the last. quixstreams needs an older confluent-kafka than the other suites: ``--quix`` names the interpreter of an
environment that has it. It writes a count for each record, Ottla one for each key of a batch.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
for place in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

from harness.clusters import make_bench_node  # noqa: E402  # the path above comes first
from harness.processes import end, spawn, usage  # noqa: E402
from ottla.client import Admin, KafkaError, Producer, TopicPartition  # noqa: E402

PARTITIONS = 4
SECONDS = 300
PROGRAMS = {
    "ottla": """
import sys
from ottla.streams import App
name, bootstrap, state = sys.argv[1:]
app = App(name, bootstrap, exactly_once=True, state_dir=state, commit_interval_ms=1000)
counts = app.stream("events", key=str, value=dict).group_by_key().count(name="counts")
counts.to_stream().to("counts", value=int)
app.run()
""",
    "quixstreams": """
import sys
from quixstreams import Application
name, bootstrap, state = sys.argv[1:]
app = Application(bootstrap, consumer_group=name, auto_offset_reset="earliest", state_dir=state, commit_interval=1.0,
                  processing_guarantee="exactly-once", loglevel="WARNING")
events = app.topic("events", key_deserializer="str", value_deserializer="json")
counts = app.topic("counts", key_serializer="str", value_serializer="int")
def count(_, state):
    total = state.get("count", 0) + 1
    state.set("count", total)
    return total
app.dataframe(events).apply(count, stateful=True).to_topic(counts)
app.run()
""",
}


async def fill(bootstrap: str, records: int, keys: int) -> None:
    """Write the topic that is counted."""
    rng = random.Random(1)
    async with Admin(bootstrap) as admin:
        for topic in ("events", "counts"):
            await admin.create_topic(topic, partitions=PARTITIONS)
    async with Producer(bootstrap) as producer:
        pairs = ((b"user%d" % rng.randrange(keys), b'{"number":%d,"text":"a few words"}' % n) for n in range(records))
        await (await producer.send_many("events", pairs))


async def committed(admin: Admin, group: str) -> int:
    """Return the sum of a group's positions."""
    places = [TopicPartition("events", number) for number in range(PARTITIONS)]
    try:
        found = await admin.group_offsets(group)
    except KafkaError:
        return 0
    return sum(found[place].offset for place in places if place in found)


async def rates(admin: Admin, group: str, records: int, process: subprocess.Popen[bytes]) -> tuple[float, float]:
    """Return the records counted in a second, and in a second of the process's CPU time."""
    first: tuple[int, float, float] | None = None
    deadline = time.monotonic() + SECONDS
    while time.monotonic() < deadline and process.poll() is None:
        done = await committed(admin, group)
        now = done, time.monotonic(), usage(process.pid).cpu_seconds
        if first is None and done:
            first = now
        if first is not None and done >= records:
            return tuple((done - first[0]) / max(now[n] - first[n], 1e-3) for n in (1, 2))  # type: ignore[return-value]
        await asyncio.sleep(0.02)
    raise RuntimeError(f"{group} did not count all records")


async def measure(options: argparse.Namespace, bootstrap: str, scratch: Path) -> None:
    """Alternate the programs, and print medians and their ratio."""
    await fill(bootstrap, options.records, options.keys)
    found: dict[str, list[tuple[float, float]]] = {name: [] for name in PROGRAMS}
    async with Admin(bootstrap) as admin:
        for number in range(options.rounds):
            for name, program in list(PROGRAMS.items())[:: -1 if number % 2 else 1]:
                group = f"{name}-{number}"
                python = options.quix if name == "quixstreams" else sys.executable
                command = [python, "-c", program, group, bootstrap, str(scratch / group)]
                process = spawn(command, stderr=scratch / f"{group}.log")
                try:
                    found[name].append(await rates(admin, group, options.records, process))
                except RuntimeError as error:
                    raise SystemExit(f"{error}:\n{(scratch / f'{group}.log').read_text()[-2000:]}") from error
                finally:
                    end(process)
    for name, samples in found.items():
        wall, cpu = (statistics.median(column) for column in zip(*samples, strict=True))
        print(f"{name:12} {wall:10,.0f} records/s {cpu:10,.0f} records/s of CPU time")
    ratios = [ours[1] / theirs[1] for ours, theirs in zip(found["ottla"], found["quixstreams"], strict=True)]
    print(f"ratio of CPU time, median of rounds: {statistics.median(ratios):.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--records", type=int, default=500_000)
    parser.add_argument("--keys", type=int, default=1_000)
    parser.add_argument("--quix", default=sys.executable, help="an interpreter that has quixstreams")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    options = parser.parse_args()
    if subprocess.run([options.quix, "-c", "import quixstreams"], capture_output=True, check=False).returncode:
        parser.error("quixstreams is not installed: make an environment with it, and name its interpreter with --quix")
    with tempfile.TemporaryDirectory() as scratch:
        node = make_bench_node(options.cluster, Path(scratch) / "data")
        node.start()
        try:
            asyncio.run(measure(options, node.bootstrap, Path(scratch)))
        finally:
            node.stop()


if __name__ == "__main__":
    main()
