"""A work queue: any number of workers share the jobs of one partition, and a job that fails is tried again.

usage: python work_queue.py submit FILE...
       python work_queue.py work [COUNT]
"""

import asyncio
import gzip
import os
import signal
import sys
from pathlib import Path

from ottla.client import Producer, RejectRecord, ShareConsumer, ShareRecord
from ottla.formats import STRING

BOOTSTRAP = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")
TOPIC = "files-to-compress"


async def submit(names: list[str]) -> None:
    async with Producer(BOOTSTRAP, value_serializer=STRING) as producer:
        for name in names:
            await producer.send(TOPIC, name)


def compress(name: str) -> None:
    """Write NAME.gz. A job can be delivered twice, so doing it again must be harmless."""
    try:
        content = Path(name).read_bytes()
    except FileNotFoundError as error:
        # Another attempt would not help. After any other exception, such as a full disk, the job comes back.
        raise RejectRecord(f"{name} does not exist") from error
    Path(f"{name}.gz").write_bytes(gzip.compress(content, mtime=0))


async def work(count: int | None = None) -> None:
    """Compress four files at a time, until `count` are done or the process is stopped."""
    done = 0

    async def handle(job: ShareRecord[bytes, str]) -> None:
        nonlocal done
        if job.value is None:
            raise RejectRecord("the job names no file")
        await asyncio.to_thread(compress, job.value)
        print(f"compressed {job.value}", flush=True)
        done += 1
        if done == count:
            consumer.stop()

    async with ShareConsumer(
        BOOTSTRAP,
        group="compressors",
        topics=[TOPIC],
        # Without this, a new group skips the jobs that were submitted before its first worker started.
        group_config={"share.auto.offset.reset": "earliest"},
        value_deserializer=STRING,
    ) as consumer:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
        await consumer.run(handle, concurrency=4)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["submit", *names] if names:
            asyncio.run(submit(names))
        case ["work"]:
            asyncio.run(work())
        case ["work", count] if count.isdecimal():
            asyncio.run(work(int(count)))
        case _:
            sys.exit(__doc__)
