"""The writers of the race. All load with `EventStore`; they append with it or with confluent-kafka."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterator, Sequence
from random import Random
from typing import Protocol

import confluent_kafka
import msgspec

from harness.accounts import EXPECTED_OFFSET, NO_RECORD, Append, Entry, Journal, Outcome, Stored, next_entries
from harness.key_histories import SECONDS
from harness.processes import wait_until
from ottla.client import ConflictError, OutcomeUnknownError
from ottla.client.sync import EventStore

TOPIC = "chaos-accounts"
THINK_SECONDS_MAX = 0.6
"""The pause between a load and its append. It paces the writers, and lets others overtake."""


class Client(Protocol):
    name: str
    entries_max: int
    conflict_is_certain: bool

    def append(self, account: bytes, entries: Sequence[Entry]) -> tuple[Outcome, int]:
        """Return the outcome, and the offset of the last entry if it was acknowledged."""


class StoreClient:
    name = "EventStore"
    entries_max = 3
    conflict_is_certain = True

    def __init__(self, store: EventStore[bytes]) -> None:
        self._store = store

    def append(self, account: bytes, entries: Sequence[Entry]) -> tuple[Outcome, int]:
        values = [msgspec.json.encode(entry) for entry in entries]
        try:
            return "acknowledged", self._store.append(account, values, expected=entries[0].expected)
        except ConflictError:
            return "conflict", NO_RECORD
        except OutcomeUnknownError:
            return "unknown", NO_RECORD


class ConfluentClient:
    """A producer that writers may share. One's conflict then bumps the epoch, in which another's append is resent."""

    entries_max = 1
    """librdkafka does not promise that several records share a batch."""

    def __init__(self, bootstrap: str, codec: str, *, idempotent: bool) -> None:
        self.name = "confluent-kafka" if idempotent else "confluent-kafka without idempotence"
        # `retries=0` is no substitute: a failover then gives conflicts for written records too.
        self.conflict_is_certain = idempotent
        config = {
            "bootstrap.servers": bootstrap,
            "partitioner": "murmur2_random",
            "enable.idempotence": idempotent,
            "batch.num.messages": 1,  # A conflict rejects its whole batch.
            "compression.type": codec,
            "reconnect.backoff.max.ms": 200,
            "retry.backoff.max.ms": 200,
            "log_level": 0,
        }
        self._producer = confluent_kafka.Producer(config)

    def append(self, account: bytes, entries: Sequence[Entry]) -> tuple[Outcome, int]:
        (entry,) = entries
        reports = []
        self._producer.produce(
            TOPIC,
            msgspec.json.encode(entry),
            account,
            headers={EXPECTED_OFFSET: str(entry.expected)},
            on_delivery=lambda error, message: reports.append((error, message.offset())),
        )

        def is_answered() -> bool:
            self._producer.poll(0.05)
            return bool(reports)

        wait_until(is_answered, seconds=SECONDS, what=f"an answer to {self.name}", pause=0)
        ((error, offset),) = reports
        if error is None:
            return "acknowledged", offset
        if error.code() == confluent_kafka.KafkaError.INVALID_RECORD:
            return "conflict", NO_RECORD
        return "unknown", NO_RECORD

    def close(self) -> None:
        self._producer.purge()
        self._producer.close()


def load_account(store: EventStore[bytes], journal: Journal, account: bytes) -> list[Stored]:
    began_ns = time.monotonic_ns()
    loaded = store.load(account)
    history = [Stored.decode(offset, value) for offset, value in zip(loaded.offsets, loaded.events, strict=True)]
    journal.note_load(account, began_ns, history)
    return history


class Writer:
    """Loads, decides and appends in a thread of its own."""

    def __init__(self, name: str, client: Client, store: EventStore[bytes], journal: Journal, seed: int) -> None:
        self._name = name
        self._client = client
        self._store = store
        self._journal = journal
        self._rng = Random(f"{name} {seed}")
        self.acknowledged = 0

    def run(self, accounts: Iterator[bytes], stopping: threading.Event) -> None:
        for number in itertools.count():
            account = next(accounts)
            history = load_account(self._store, self._journal, account)
            if stopping.wait(self._rng.uniform(0, THINK_SECONDS_MAX)):
                return
            count = self._rng.randint(1, self._client.entries_max)
            if self._append(account, next_entries(f"{self._name}/{number}", history, count, self._rng)):
                self.acknowledged += 1
                load_account(self._store, self._journal, account)  # It must have the append.

    def _append(self, account: bytes, entries: Sequence[Entry]) -> bool:
        """Return True if the append was acknowledged."""
        outcome, last_offset = self._client.append(account, entries)
        append = Append(
            client=self._client.name,
            entries=entries,
            outcome=outcome,
            ended_ns=time.monotonic_ns(),
            last_offset=last_offset,
            conflict_is_certain=self._client.conflict_is_certain,
        )
        self._journal.appends[account].append(append)
        return outcome == "acknowledged"
