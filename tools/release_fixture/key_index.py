"""An event store: a topic with a key index, written by conditional appends.

A clean stop writes the index to files. So the first events are in files in both archives, and the others in further
files or, if the broker is killed, only in the log.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Literal

from ottla.client.sync import Admin, EventStore, Producer
from release_fixture.release import Release, wait_until

TOPIC = "wallets"
PARTITIONS = 2
OWNERS = tuple(f"owner-{number}" for number in range(40))
EVENTS_PER_APPEND = 8
"""With these, a file of the index has more than one block."""
ROUNDS = 2


def write(release: Release) -> None:
    """Append to each key, before and after a restart."""
    with release.started():
        create_topic(release.bootstrap)
        append_round(release.bootstrap, 0)
    if len(index_files(release.directory)) < PARTITIONS:
        raise RuntimeError("a partition has no file of the key index")
    with release.started():
        append_round(release.bootstrap, 1)
        release.kill_if_due()


def create_topic(bootstrap: str) -> None:
    with Admin(bootstrap) as admin:
        admin.create_topic(TOPIC, partitions=PARTITIONS, config={"ottla.key.index": "true"})


def event_store(bootstrap: str, *, compression: Literal["none", "gzip"] = "none") -> EventStore[str]:
    """Return a client for events that are text."""
    return EventStore(bootstrap, TOPIC, serializer=str.encode, deserializer=bytes.decode, compression=compression)


def events_of(owner: str, rounds: Iterable[int]) -> list[str]:
    """Return the events that these rounds append to a key."""
    return [f"{owner}/{number}/{index}" for number in rounds for index in range(EVENTS_PER_APPEND)]


def append_round(bootstrap: str, number: int) -> None:
    """Append to each key, to half of them in compressed batches. The last record of the first key is aborted."""
    with event_store(bootstrap) as plain, event_store(bootstrap, compression="gzip") as compressing:
        for store, owners in ((plain, OWNERS[::2]), (compressing, OWNERS[1::2])):
            for owner in owners:
                store.append(owner, events_of(owner, [number]), expected=store.load(owner).version)
    with Producer(bootstrap, transactional_id="hesitant") as producer:
        producer.begin_transaction()
        producer.send(TOPIC, b"aborted", key=OWNERS[0].encode())
        producer.abort_transaction()
    with Admin(bootstrap) as admin:
        wait_until(lambda: not admin.list_transactions(states=["Ongoing", "PrepareAbort"]), "the abort marker")


def index_files(directory: Path) -> list[Path]:
    """Return the files of the key index in a working directory."""
    return sorted(directory.glob(f"data/{TOPIC}-*/*.keys"))
