"""Tiered storage: `python bench/tiered.py replay|latency|start`.

`replay` fills a topic on SeaweedFS (see tests/harness/s3_server.py), restarts the broker and reads the topic with
librdkafka. It compares that with downloading the same objects one after the other.

`latency` measures a producer: alone, during such downloads, while a consumer reads a topic from the local disk, and
during replays. The broker and the producer get half of the cores. The S3 server and the consumers, which stand for
other machines, get the other half; the downloads show whether that isolates them. Linux only.

`start` records so many remote segments in `__remote_log_metadata`, and measures the time to the ready line, the time
until the broker has loaded them, and its memory.

For topics without tiering, run `bench/compare.py` on two releases.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from random import Random
from threading import Event

HERE = Path(__file__).resolve().parent
for directory in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

from harness.clusters import OttlaNode  # noqa: E402  # the path above comes first
from harness.processes import wait_until  # noqa: E402
from harness.raw import RawConnection, build_batch  # noqa: E402
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, S3Server, s3_server  # noqa: E402
from loads import NativeClient  # noqa: E402
from ottla.client import ConfigResource  # noqa: E402
from ottla.client.sync import Admin, Producer  # noqa: E402
from ottla.model import TopicIdPartition, Uuid  # noqa: E402
from ottla.model.internal_topics import REMOTE_LOG_METADATA  # noqa: E402
from ottla.tiering.catalog import RESTORED_BY, metadata_partition, start_record, update_record  # noqa: E402
from ottla.tiering.lineage import RemoteSegment  # noqa: E402
from ottla.tiering.remote_log import SegmentState  # noqa: E402
from ottla.wire.tiering_status import PartitionTiers, TieringStatus  # noqa: E402

TOPIC, LOCAL, LIVE = "history", "local", "live"
RECORD_BYTES = 10_000
MEBIBYTE = 1024 * 1024
PROBES_PER_SECOND = 200
START_PARTITIONS = 10


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=("replay", "latency", "start"))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mebibytes", type=int, default=1024, help="replay, latency: the size of the topic")
    parser.add_argument("--seconds", type=float, default=5, help="latency: the length of each measurement")
    parser.add_argument("--segments", type=int, action="append", help="start: default 0, 10,000 and 100,000")
    options = parser.parse_args(arguments)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    with tempfile.TemporaryDirectory(prefix="ottla-tiered-") as scratch:
        {"replay": replay, "latency": latency, "start": start}[options.part](Path(scratch), options)
    return 0


class History:
    """A stopped broker with a topic whose records are all in the bucket."""

    def __init__(self, scratch: Path, server: S3Server, mebibytes: int) -> None:
        settings = {
            "ottla.remote.storage.url": f"s3://{BUCKET}/bench",
            "ottla.remote.storage.endpoint": server.url,
            "rsm.config.access.key.id": ACCESS_KEY,
            "rsm.config.secret.access.key": SECRET_KEY,
        }
        self.node = OttlaNode(scratch / "data", config=settings)
        self._server, self._client, self._count = server, NativeClient(scratch), mebibytes * MEBIBYTE // RECORD_BYTES
        with _running(self.node), Admin(self.node.bootstrap) as admin:
            tiered = {"remote.storage.enable": "true", "segment.bytes": str(128 * MEBIBYTE), "retention.ms": "-1"}
            admin.create_topic(TOPIC, config=tiered)
            self.fill(TOPIC)
            admin.alter_configs({ConfigResource("topic", TOPIC): {"local.retention.bytes": "0"}})
            wait_until(lambda: _tiers(admin)[0].local_bytes == 0, seconds=600, what="the upload", pause=0.2)
            self.mebibytes = _tiers(admin)[0].remote_bytes / MEBIBYTE

    def fill(self, topic: str) -> None:
        self._client.produce(self.node.bootstrap, topic, partitions=1, count=self._count, size=RECORD_BYTES, acks="all")

    def consume(self, topic: str = TOPIC) -> None:
        self._client.consume(self.node.bootstrap, topic, partitions=1, count=self._count)

    def download(self) -> None:
        store = self._server.store("bench")
        for meta in store.list().collect():
            for _ in store.get(meta["path"]).stream():
                pass


def replay(scratch: Path, options: argparse.Namespace) -> None:
    with s3_server() as server:
        history, rounds = History(scratch, server, options.mebibytes), []
        node, mebibytes = history.node, history.mebibytes
        for _ in range(options.rounds):
            download_rate = mebibytes / _timed(history.download)
            with _running(node):
                before, rate, after = node.usage(), mebibytes / _timed(history.consume), node.usage()
            cpu = (after.cpu_seconds - before.cpu_seconds) * 1024 / mebibytes
            rounds.append((download_rate, rate, rate / download_rate, cpu, after.resident_bytes / 1e6))
    _print(("download MiB/s", "cold replay MiB/s", "ratio", "broker CPU s/GiB", "broker MB"), [_medians(rounds)])


def latency(scratch: Path, options: argparse.Namespace) -> None:
    cores = sorted(os.sched_getaffinity(0))
    broker_cores, other_cores = cores[: len(cores) // 2], cores[len(cores) // 2 :]
    # The producer has its own process, so that it does not wait for the interpreter lock.
    with s3_server() as server, ProcessPoolExecutor(1, mp_context=get_context("spawn")) as producer:
        history = History(scratch, server, options.mebibytes)
        node = history.node
        with _running(node):
            with Admin(node.bootstrap) as admin:
                admin.create_topic(LIVE)
                admin.create_topic(LOCAL)
            history.fill(LOCAL)
            history.consume()  # Starts the broker's download threads.
            _pin([node.process.pid, producer.submit(os.getpid).result()], broker_cores)
            _pin([server.pid, os.getpid()], other_cores)

            def p99_during(load: Callable[[], None]) -> float:
                with _repeated(load):
                    return producer.submit(_produce_p99_ms, node.port, options.seconds).result()

            loads = partial(time.sleep, 1), history.download, partial(history.consume, LOCAL), history.consume
            rounds = [[p99_during(load) for load in loads] for _ in range(options.rounds)]
    _print(("produce p99 ms", "during a download", "during a local read", "during a replay"), [_medians(rounds)])


def _pin(processes: Sequence[int], cores: Sequence[int]) -> None:
    for pid in processes:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), cores)


def _produce_p99_ms(port: int, seconds: float) -> float:
    batch, times = build_batch([b"x" * 100]), []
    with RawConnection("127.0.0.1", port) as connection:
        for _ in range(int(seconds * PROBES_PER_SECOND)):
            times.append(_timed(lambda: connection.produce(LIVE, 0, batch)) * 1000)
            time.sleep(1 / PROBES_PER_SECOND)
    return statistics.quantiles(times, n=100)[-1]


@contextmanager
def _repeated(work: Callable[[], None]) -> Iterator[None]:
    stopped = Event()

    def repeat() -> None:
        while not stopped.is_set():
            work()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            stopped.set()
        running.result()


def start(scratch: Path, options: argparse.Namespace) -> None:
    rows = []
    for segments in options.segments or (0, 10_000, 100_000):
        node = OttlaNode(scratch / str(segments), config={"ottla.remote.storage.url": (scratch / "bucket").as_uri()})
        with _running(node), Admin(node.bootstrap) as admin:
            _record_segments(admin, node.bootstrap, segments)
            _wait_loaded(admin, segments)
        rounds = []
        for _ in range(options.rounds):
            began = time.perf_counter()
            with _running(node):
                ready = time.perf_counter() - began
                with Admin(node.bootstrap) as admin:
                    _wait_loaded(admin, segments)
                rounds.append((segments, ready, time.perf_counter() - began, node.usage().resident_bytes / 1e6))
        rows.append(_medians(rounds))
    _print(("remote segments", "ready s", "loaded s", "broker MB"), rows)


def _record_segments(admin: Admin, bootstrap: str, count: int) -> None:
    """Record segments as a restore does. They have no objects, which a start does not read."""
    config = {"remote.storage.enable": "true", "retention.ms": "-1"}
    topic_id = admin.create_topic(TOPIC, partitions=START_PARTITIONS, config=config).topic_id
    wait_until(lambda: len(admin.list_topics()) == 2, seconds=60, what=REMOTE_LOG_METADATA)
    metadata_partitions, rng = len(admin.describe_topics([REMOTE_LOG_METADATA])[0].partitions), Random(0)
    with Producer(bootstrap) as producer:
        for number in range(count):
            partition, offset = TopicIdPartition(topic_id, TOPIC, number % START_PARTITIONS), number // START_PARTITIONS
            segment = RemoteSegment(
                segment_id=Uuid.random(rng),
                start_offset=offset * 10**6,
                next_offset=(offset + 1) * 10**6,
                size=1 << 30,
                max_timestamp=1_700_000_000_000 + number,
                epochs=((0, offset * 10**6),),
            )
            for value in (
                start_record(partition, segment, broker_id=RESTORED_BY, now_ms=0),
                update_record(partition, segment.segment_id, SegmentState.COPY_FINISHED, broker_id=1, now_ms=0),
            ):
                producer.send_soon(
                    REMOTE_LOG_METADATA, value, partition=metadata_partition(partition, metadata_partitions)
                )


def _wait_loaded(admin: Admin, segments: int) -> None:
    def is_loaded() -> bool:
        tiers = _tiers(admin)
        return sum(partition.remote_segments for partition in tiers) == segments and not any(
            partition.is_busy for partition in tiers
        )

    wait_until(is_loaded, seconds=300, what="the remote segments")


def _tiers(admin: Admin) -> list[PartitionTiers]:
    (status,) = admin.describe_tiered_storage().values()
    assert isinstance(status, TieringStatus), status
    return status.partitions


@contextmanager
def _running(node: OttlaNode) -> Iterator[None]:
    node.start()
    try:
        yield
    finally:
        node.stop()


def _timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def _medians(rounds: Sequence[Sequence[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rounds, strict=True)]


def _print(headings: Sequence[str], rows: Sequence[Sequence[float]]) -> None:
    print(f"| {' | '.join(headings)} |\n|{'---|' * len(headings)}")
    for row in rows:
        print(f"| {' | '.join(f'{value:,.2f}'.removesuffix('.00') for value in row)} |")


if __name__ == "__main__":
    sys.exit(main())
