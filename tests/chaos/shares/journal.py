"""What the consumers of a share group have seen, and the rules for it.

A consumer may see a record that another one has finished meanwhile: its response can wait in a socket or a queue until
the lock has expired. Brokers even confirm its acknowledgement, if the start offset has passed the record. So a delivery
is forbidden only if it was *fetched* after a confirmation, and each delivery has a lower bound for that time.
"""

from __future__ import annotations

import time
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from pathlib import Path
from typing import Literal, NamedTuple

from msgspec import Struct, json

Kind = Literal["received", "accepting", "confirmed"]
"""`accepting` is written before an acknowledgement is sent, and `confirmed` after the broker's answer."""
POLLS_PER_RESPONSE_MAX = 4
"""A client fetches when a poll finds nothing buffered. So a record was fetched after the partition's records of this
many polls ago were received."""


class Job(NamedTuple):
    partition: int
    offset: int
    value: str


class Event(Struct, frozen=True, kw_only=True):
    """Records of one partition. The times are those of the monotonic clock, which all processes share."""

    kind: Kind
    consumer: str
    fetched_after_ns: int
    time_ns: int
    jobs: list[Job]


class Journal:
    """The file of one consumer process. Create it before the client."""

    def __init__(self, path: Path) -> None:
        self._path = path
        started_ns = time.monotonic_ns()
        self._poll_times_ns: dict[int, deque[int]] = defaultdict(lambda: deque([started_ns], POLLS_PER_RESPONSE_MAX))

    def write(self, kind: Kind, jobs: Sequence[Job]) -> None:
        with self._path.open("ab") as file:
            for partition in {job.partition for job in jobs}:
                event = Event(
                    kind=kind,
                    consumer=self._path.stem,
                    fetched_after_ns=self._poll_times_ns[partition][0],
                    time_ns=time.monotonic_ns(),
                    jobs=[job for job in jobs if job.partition == partition],
                )
                file.write(json.encode(event) + b"\n")
                if kind == "received":
                    self._poll_times_ns[partition].append(event.time_ns)


def read_events(path: Path) -> list[Event]:
    """Return the events of a journal, without a last line that is incomplete."""
    return [json.decode(line, type=Event) for line in path.read_bytes().split(b"\n")[:-1]]


def violations(produced: Iterable[Job], events: Iterable[Event]) -> list[str]:
    """Return the broken rules. `produced` has every record of the topic, and the group has no backlog left."""
    histories: dict[Job, dict[Kind, list[Event]]] = defaultdict(lambda: defaultdict(list))
    for event in events:
        for job in event.jobs:
            histories[job][event.kind].append(event)
    expected = set(produced)
    found = [f"{job} was never produced" for job in sorted(histories.keys() - expected)]
    return found + [f"{job} {fault}" for job in sorted(expected) for fault in _faults(histories[job])]


def _faults(history: Mapping[Kind, list[Event]]) -> Iterator[str]:
    deliveries = history["received"]
    confirmations = history["confirmed"]
    if not deliveries:
        yield "was never delivered"
    elif not history["accepting"]:
        yield f"was dropped without an acknowledgement, after deliveries to {_consumers(deliveries)}"
    confirmed_ns = min((event.time_ns for event in confirmations), default=inf)
    if late := [event for event in deliveries if event.fetched_after_ns > confirmed_ns]:
        yield f"was delivered again, to {_consumers(late)}, after its confirmation to {_consumers(confirmations)}"


def _consumers(events: Iterable[Event]) -> str:
    return ", ".join(f"{event.consumer} at {event.time_ns / 1e9:.3f}" for event in events)
