"""Appends to two keys at once, and people whose keys are erased while writers append to them.

A writer appends to a person only after it has loaded events. So if that key is in any file at the end, either a replica
has kept it, or an append with a version from before the erasure has succeeded.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from random import Random

import msgspec

from chaos.accounts.writers import THINK_SECONDS_MAX, load_account
from harness.accounts import NO_RECORD, Append, Journal, Outcome, next_entries
from ottla import client
from ottla.client import ConflictError, OutcomeUnknownError
from ottla.client.sync import EventStore

JOINT_ACCOUNTS = [b"joint-%d" % number for number in range(8)]
PEOPLE_AT_ONCE = 4


class People:
    """Only one thread erases."""

    def __init__(self, store: EventStore[bytes]) -> None:
        self.erased: list[bytes] = []
        self.violations: list[str] = []
        self._store = store
        self._keys = (b"person-%d@example.org" % number for number in itertools.count())
        self.present = [self._sign_up() for _ in range(PEOPLE_AT_ONCE)]

    def erase_one(self) -> None:
        self._erase(self.present[0])
        self.present = [*self.present[1:], self._sign_up()]

    def erase_all(self) -> None:
        for person in self.present:
            self._erase(person)

    def _sign_up(self) -> bytes:
        person = next(self._keys)
        self._store.append(person, [client.NewEvent(b"signed up as " + person, id="first")], expected=NO_RECORD)
        return person

    def _erase(self, person: bytes) -> None:
        self._store.erase(person)
        self.erased.append(person)
        if self._store.load(person).events:
            self.violations.append(f"not-erased: {person!r} has events after its erasure")


class PairWriter:
    """Appends to two joint accounts, or to one and a person, in a thread of its own."""

    def __init__(self, name: str, store: EventStore[bytes], people: People, journal: Journal, seed: int) -> None:
        self._name = name
        self._store = store
        self._people = people
        self._journal = journal
        self._rng = Random(f"{name} {seed}")
        self.acknowledged = 0

    def run(self, _accounts: Iterator[bytes], stopping: threading.Event) -> None:
        for number in itertools.count():
            extra = self._of_a_person() if self._rng.random() < 0.5 else []
            accounts = self._rng.sample(JOINT_ACCOUNTS, 2 - len(extra))
            planned = {
                account: next_entries(
                    f"{self._name}/{number}/{index}", load_account(self._store, self._journal, account), 2, self._rng
                )
                for index, account in enumerate(accounts)
            }
            if stopping.wait(self._rng.uniform(0, THINK_SECONDS_MAX)):
                return
            appends = [
                client.Append(account, list(map(msgspec.json.encode, entries)), expected=entries[0].expected)
                for account, entries in planned.items()
            ]
            outcome, versions = self._append([*appends, *extra])
            for index, (account, entries) in enumerate(planned.items()):
                append = Append(
                    client="two keys",
                    entries=entries,
                    outcome=outcome,
                    ended_ns=time.monotonic_ns(),
                    last_offset=versions[index],
                    conflict_has_winner=False,
                    partner=None if extra else f"{self._name}/{number}/{1 - index}",
                )
                self._journal.appends[account].append(append)

    def _of_a_person(self) -> list[client.Append[bytes]]:
        person = self._rng.choice(self._people.present)
        history = self._store.load(person)
        return [client.Append(person, [b"paid by " + person], expected=history.version)] if history.events else []

    def _append(self, appends: list[client.Append[bytes]]) -> tuple[Outcome, list[int]]:
        with suppress(OutcomeUnknownError):
            try:
                versions = self._store.append_many(appends)
            except ConflictError:
                return "conflict", [NO_RECORD] * 2
            self.acknowledged += 1
            return "acknowledged", list(versions)
        return "unknown", [NO_RECORD] * 2
