"""The worker of shares.py, as a process.

Its handler does nothing, and all settings are the defaults. It answers each line of its input with the number of jobs
so far. At the end of the input it stops, and prints the final number.
"""

import argparse
import asyncio
import sys
import threading
from collections.abc import Callable

from ottla.client import ShareConsumer, ShareRecord, sync

jobs: list[None] = []
"""Threads can append to a list without a lock."""


def answer_until_end(stop: Callable[[], object]) -> None:
    def answer() -> None:
        for _ in sys.stdin:
            print(len(jobs), flush=True)
        stop()

    threading.Thread(target=answer, daemon=True).start()


def in_threads(bootstrap: str, topic: str, group: str) -> None:
    with sync.ShareConsumer(bootstrap, group=group, topics=[topic]) as consumer:
        answer_until_end(consumer.stop)
        consumer.run(lambda _job: jobs.append(None))


async def in_asyncio(bootstrap: str, topic: str, group: str) -> None:
    async def handle(_job: ShareRecord) -> None:
        jobs.append(None)

    loop = asyncio.get_running_loop()
    async with ShareConsumer(bootstrap, group=group, topics=[topic]) as consumer:
        answer_until_end(lambda: loop.call_soon_threadsafe(consumer.stop))
        await consumer.run(handle)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mode", choices=("asyncio", "threads"))
    parser.add_argument("bootstrap")
    parser.add_argument("topic")
    parser.add_argument("group")
    options = parser.parse_args()
    if options.mode == "threads":
        in_threads(options.bootstrap, options.topic, options.group)
    else:
        asyncio.run(in_asyncio(options.bootstrap, options.topic, options.group))
    print(len(jobs))


if __name__ == "__main__":
    main()
