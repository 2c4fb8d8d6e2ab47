"""The client of the workload `store` in events.py: `python bench/event_loads.py BOOTSTRAP TOPIC fill|load`.

It uses only the interface of 0.4.0, so that every release since can run it.
"""

import argparse
import asyncio
import json
import time
from dataclasses import dataclass
from statistics import median
from typing import Any

from ottla.client import EventStore
from ottla.runtime import loop

KEYS = 60
EVENTS_PER_KEY = {"long": 100, "short": 1}
PASSES = 3


@dataclass
class Deposited:
    cents: int
    note: str


@dataclass
class Withdrawn:
    cents: int
    note: str


async def fill(bootstrap: str, topic: str) -> dict[str, float]:
    async def write(key: str, count: int) -> None:
        version: Any = -1
        for number in range(count):
            event = (Withdrawn if number % 2 else Deposited)(number, f"bank transfer with the reference {number:09}")
            version = await store.append(key, [event], expected=version)

    async with EventStore(bootstrap, topic, Deposited | Withdrawn) as store, asyncio.TaskGroup() as group:
        for length, count in EVENTS_PER_KEY.items():
            for number in range(KEYS):
                group.create_task(write(f"{length}-{number}", count))
    return {}


async def load(bootstrap: str, topic: str) -> dict[str, float]:
    """Return the median milliseconds of each kind of load."""
    medians = {}
    for form, events in (("objects", Deposited | Withdrawn), ("bytes", None)):
        async with EventStore[Any](bootstrap, topic, events) as store:
            for length, count in EVENTS_PER_KEY.items():
                seconds = []
                for number in list(range(KEYS)) * PASSES:
                    began = time.perf_counter()
                    history = await store.load(f"{length}-{number}")
                    seconds.append(time.perf_counter() - began)
                    assert len(history.events) == count
                medians[f"{count} as {form}"] = median(seconds) * 1000
    return medians


def main() -> None:
    steps = {"fill": fill, "load": load}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("bootstrap", help="the broker's address")
    parser.add_argument("topic", help="the topic of the events")
    parser.add_argument("step", choices=steps, help="write the events, or measure how long loading them takes")
    arguments = parser.parse_args()
    print(json.dumps(loop.run(steps[arguments.step](arguments.bootstrap, arguments.topic))))


if __name__ == "__main__":
    main()
